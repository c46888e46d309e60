//! An automatic rollback admits nobody whom the failed revision has refused.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::spec::{
    BasicAuth, DeploymentSpec, Maintenance, PortMode, PortSpec, RateKey, RateLimit, RouteOptions,
    RouteSpec, RouteTarget, TlsMode, UpstreamProtocol,
};
use jaco_model::{ErrorCode, Fault, Millis, level};
use jaco_queries::rollback_guard_warnings;
use jaco_reports::rollback_warnings;
use jaco_state::{State, route_for};
use proptest::prelude::*;

/// Builds `shop` from items that are separated by commas. A route is `DOMAIN[/PATH] SERVICE [OPTION…]`,
/// and a port of `web` is `port [ADDRESS:]PUBLISHED:TARGET [OPTION…]`.
fn spec(items: &str) -> DeploymentSpec {
    let services = vec![fixture::service("web", 1), fixture::service("api", 1)];
    let mut spec = fixture::apply_request("shop", services).spec;
    for item in items.split(", ").filter(|item| !item.is_empty()) {
        let words = Vec::from_iter(item.split(' '));
        if words[0] == "port" {
            spec.services.get_mut("web").expect("a service").ports.push(port(&words[1..]));
        } else {
            spec.routes.push(route(&words));
        }
    }
    spec.routes.sort_by_key(|route| (route.domain.clone(), route.path.clone()));
    spec
}

fn port(words: &[&str]) -> PortSpec {
    let parts = Vec::from_iter(words[0].rsplit(':'));
    let mut port = fixtures::port(parts[0].parse().expect("a port"), parts[1].parse().ok());
    port.host_ip = parts.get(2).map(|address| address.parse().expect("an address"));
    port.options.is_private = words.contains(&"private");
    if words.contains(&"host") {
        port.mode = PortMode::Host;
    }
    port
}

fn route(words: &[&str]) -> RouteSpec {
    let (domain, path) = words[0].split_at(words[0].find('/').unwrap_or(words[0].len()));
    let tls = if words.contains(&"https") { TlsMode::Auto } else { TlsMode::Off };
    let mut route = fixtures::route(domain, path, tls);
    if words[1] == "403" {
        route.options.maintenance =
            Some(Maintenance { status: 403, retry_after: Millis(0), body: None, allow: vec![] });
    } else {
        let protocol = UpstreamProtocol::Http;
        route.target =
            Some(RouteTarget { service: words[1].into(), port: 80, protocol, verify: false });
    }
    for word in &words[2..] {
        set(&mut route.options, word);
    }
    route
}

fn set(options: &mut RouteOptions, word: &str) {
    let (key, value) = word.split_once('=').unwrap_or((word, ""));
    let items = value.split('+');
    match key {
        "allow" => options.ip_allow = items.map(|net| net.parse().expect("a block")).collect(),
        "deny" => options.ip_deny = items.map(|net| net.parse().expect("a block")).collect(),
        "methods" => options.methods = items.map(str::to_owned).collect(),
        "users" => {
            let users = items.filter_map(|user| user.split_once(':'));
            let users = users.map(|(name, hash)| (name.to_owned(), hash.to_owned())).collect();
            options.basic_auth = Some(BasicAuth { users, ..BasicAuth::default() });
        }
        "rate" => {
            let (requests, seconds) = value.split_once('/').expect("requests/seconds");
            let requests = requests.parse().expect("a number");
            let per = Millis::secs(seconds.parse().expect("a number"));
            options.rate_limit = Some(RateLimit { requests, per, burst: 1, key: RateKey::Ip });
        }
        "asks" => {
            let mut auth = fixtures::forward_auth("shop", value);
            auth.deployment = None;
            options.forward_auth = Some(Box::new(auth));
        }
        "limit" => options.body_limit = value.parse().ok(),
        "exact" => options.matches_exactly = true,
        "characters" => options.matches_characters = true,
        "strip" => options.strip_path = true,
        "refuse" => options.tls_pending_refuse = true,
        _ => assert_eq!(key, "https"),
    }
}

fn after_failure(feature_level: u32, earlier: DeploymentSpec, failed: DeploymentSpec) -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, feature_level);
    for (spec, user) in [(earlier, "ann"), (failed, "bob")] {
        let mut request = fixtures::apply_request(spec);
        user.clone_into(&mut request.documents.compose);
        harness.run(Command::Apply(Box::new(request))).expect("the spec is valid");
    }
    let cause = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails");
    harness.run(fixture::rollback(Some(1), Some(cause))).expect("nothing refuses it");
    harness
}

fn current(state: &State) -> &DeploymentSpec {
    &state.current(&"shop".into()).expect("it was applied").spec
}

#[track_caller]
fn check(cases: &[(&str, &str, &str)]) {
    for (earlier, failed, wanted) in cases {
        let state = after_failure(level::NEWEST, spec(earlier), spec(failed)).state;
        let restored = current(&state);
        let wanted = spec(wanted);
        assert_eq!(restored.routes, wanted.routes, "{earlier} → {failed}");
        assert_eq!(
            restored.services["web"].ports, wanted.services["web"].ports,
            "{earlier} → {failed}"
        );
    }
}

#[test]
fn each_rule_of_a_route_keeps_its_stricter_form() {
    let all = "users=ann:1 allow=10.0.0.0/8 deny=10.9.0.0/16 methods=GET rate=5/1 asks=api";
    for (earlier, failed, wanted) in [
        ("limit=1", &*format!("{all} limit=2"), &*format!("{all} limit=1")),
        (all, "limit=2", all),
        ("users=ann:1+bob:1", "users=ann:2+eve:1", "users=ann:2"),
        ("users=ann:1", "users=bob:1", "users=bob:1"),
        ("allow=10.0.0.0/8+192.0.2.0/24", "allow=10.1.0.0/16+::/0", "allow=10.1.0.0/16"),
        ("allow=10.0.0.0/8", "allow=0.0.0.0/0", "allow=10.0.0.0/8"),
        ("allow=10.0.0.0/8", "allow=192.0.2.0/24", "allow=192.0.2.0/24"),
        ("deny=10.0.0.0/8", "deny=10.1.0.0/16+::/0", "deny=10.0.0.0/8+::/0"),
        ("methods=GET+POST", "methods=GET+PUT", "methods=GET"),
        ("rate=2/1", "rate=60/60", "rate=60/60"),
        ("rate=2/1", "rate=600/60", "rate=2/1"),
        ("asks=api", "asks=web", "asks=api"),
        ("limit=1", "users=ann:1 https refuse", "users=ann:1 https refuse limit=1"),
    ] {
        let [earlier, failed, wanted] =
            [earlier, failed, wanted].map(|options| format!("a.test web {options}"));
        check(&[(&earlier, &failed, &wanted)]);
    }
}

#[test]
fn a_rule_stays_with_its_requests_when_the_routes_are_divided_differently() {
    let admin = "a.test web, a.test/admin web users=ann:1";
    let webhook = "a.test web users=ann:1, a.test/hook web";
    check(&[
        ("a.test web", admin, admin),
        ("a.test web", "a.test web, a.test/admin api users=ann:1", admin),
        ("a.test web", "a.test web, a.test/.git 403", "a.test web, a.test/.git 403"),
        ("a.test web", webhook, webhook),
        (
            "*.test/x web",
            "a.test web users=ann:1",
            "*.test/x web users=ann:1, a.test/x web users=ann:1",
        ),
        ("a.test web", "a.test web, a.test/new api, b.test api users=ann:1", "a.test web"),
        ("a.test web", "b.test web users=ann:1", "a.test web users=ann:1"),
        ("a.test web", "b.test web", "a.test web"),
        (
            "a.test web, a.test/x web",
            "a.test web users=ann:1",
            "a.test web users=ann:1, a.test/x web users=ann:1",
        ),
        ("a.test web, a.test/admin web exact", admin, admin),
        (
            "a.test/app web strip",
            "a.test/app web strip, a.test/app/admin web users=ann:1",
            "a.test/app web strip, a.test/app/admin 403 users=ann:1",
        ),
        (
            "*.test web",
            "*.test web, a.test web, a.test/admin web users=ann:1",
            "*.test web, a.test web, a.test/admin web users=ann:1",
        ),
    ]);
}

#[test]
fn a_port_stays_as_closed_as_the_failed_revision_has_made_it() {
    check(&[
        ("port 81:80", "port 127.0.0.1:81:80", "port 127.0.0.1:81:80"),
        ("port 81:80", "port 127.0.0.1:82:80", "port 127.0.0.1:81:80"),
        ("port 81:80 host", "port 127.0.0.1:81:80 host", "port 127.0.0.1:81:80 host"),
        ("port 0.0.0.0:81:80", "port 81:80 private", "port 81:80 private"),
        ("port 81:80 private", "port 0.0.0.0:81:80", "port 81:80 private"),
        ("port 10.0.0.1:81:80", "port 127.0.0.1:81:80", "port 10.0.0.1::80"),
        ("port 81:80, port 22:22", "port 81:80", "port 81:80, port :22"),
        ("port 81:80", "a.test web users=ann:1", "port :80"),
        // These are other ways in, or mistakes, and no rules.
        ("port 81:80", "a.test web", "port 81:80"),
        ("port 81:80", "port 92:91", "port 81:80"),
        ("port 10.0.0.1:81:80", "port 10.0.0.2:81:80", "port 10.0.0.1:81:80"),
        ("port 81:80 host", "port 10.9.9.9:81:80 host", "port 81:80 host"),
    ]);
}

#[test]
fn the_warnings_name_what_was_kept_and_a_route_that_has_lost_its_auth_service() {
    let mut earlier = spec("a.test web, port 81:80");
    earlier.services.remove("api");
    let failed = spec("a.test web asks=api, port 127.0.0.1:81:80");
    let state = after_failure(level::NEWEST, earlier, failed).state;
    let warnings = rollback_warnings(&state, &"shop".into(), &|_| true);
    let wanted = [
        "the rollback keeps the failed revision's forward_auth of a.test and restriction of port 81 of web",
        "the route a.test gets 503: the rollback has removed its auth service api",
    ];
    assert_eq!(Vec::from_iter(warnings.iter().map(|warning| &warning.message)), wanted);
}

#[test]
fn only_a_named_rollback_returns_to_the_revision_without_the_rule() {
    let mut harness =
        after_failure(level::NEWEST, spec("a.test web"), spec("a.test web users=ann:1"));
    let refused = harness.run(fixture::rollback(None, None)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::NoPreviousRevision);
    harness.run(fixture::rollback(Some(1), None)).unwrap();
    assert_eq!(*current(&harness.state), spec("a.test web"));
}

#[test]
fn the_log_of_an_earlier_level_replays_as_it_was_written() {
    let failed = spec("a.test web users=ann:1");
    let harness = after_failure(level::STRICT_ROLLBACKS - 1, spec("a.test web"), failed);
    assert_eq!(*current(&harness.state), spec("a.test web"));
}

/// Generates routes to one service. Any two lists of users or addresses have an entry in common.
fn routes() -> impl Strategy<Value = String> {
    let addresses =
        ["a.test", "a.test/x", "a.test/x/", "a.test/x/y", "*.test", "*.test/x", "b.test/z"];
    let options = [
        "",
        " exact",
        " characters users=ann:1",
        " users=ann:1+bob:1",
        " exact allow=10.0.0.0/8",
        " allow=10.1.0.0/16+192.0.2.0/24",
        " deny=10.1.2.0/24",
    ];
    let select = |all: &[&'static str]| proptest::sample::select(all.to_vec());
    proptest::collection::btree_map(select(&addresses), select(&options), 0..5).prop_map(|routes| {
        let line = |(address, options): (&str, &str)| {
            // A route without a path matches every path.
            let matches_all = !address.contains('/');
            let options = if matches_all { options.replace(" exact", "") } else { options.into() };
            format!("{address} web{options}")
        };
        Vec::from_iter(routes.into_iter().map(line)).join(", ")
    })
}

/// Returns `None` if no route takes the request.
fn admits(spec: &DeploymentSpec, [host, path, client, user]: [&str; 4]) -> Option<bool> {
    let options = &route_for(spec, host, path)?.options;
    let client: std::net::IpAddr = client.parse().expect("an address");
    let is_allowed =
        options.ip_allow.is_empty() || options.ip_allow.iter().any(|net| net.contains(&client));
    let is_denied = options.ip_deny.iter().any(|net| net.contains(&client));
    let is_known = options.basic_auth.as_ref().is_none_or(|auth| auth.users.contains_key(user));
    Some(is_allowed && !is_denied && is_known)
}

fn requests() -> Vec<[&'static str; 4]> {
    let mut requests = Vec::new();
    for host in ["a.test", "b.test", "c.test"] {
        for path in ["/", "/x", "/xx", "/x/", "/x/y", "/x/yy", "/x/y/1", "/z", "/zz", "/z/1"] {
            for client in ["10.1.2.3", "10.1.9.9", "10.2.0.1", "192.0.2.1", "203.0.113.1"] {
                requests.extend(["", "ann", "bob"].map(|user| [host, path, client, user]));
            }
        }
    }
    requests
}

proptest! {
    #[test]
    fn a_request_that_either_revision_refuses_stays_refused(earlier in routes(), failed in routes()) {
        let [earlier, failed] = [earlier, failed].map(|items| spec(&items));
        let restored = State::default().with_stricter_access(&earlier, &failed);
        for request in requests() {
            let was_refused = [&earlier, &failed].iter().any(|spec| admits(spec, request) == Some(false));
            prop_assert!(!was_refused || admits(&restored, request) != Some(true), "{request:?}");
        }
    }

    #[test]
    fn a_failure_that_has_left_the_routes_alone_restores_them_without_a_warning(items in routes()) {
        let state = State::default();
        let same = spec(&items);
        prop_assert_eq!(&state.with_stricter_access(&same, &same), &same);
        prop_assert!(rollback_guard_warnings(&state, &same, &same).is_empty());
    }
}
