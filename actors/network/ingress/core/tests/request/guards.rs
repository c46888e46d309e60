//! Route guards apply to every spelling of a path, however the service interprets it.

use crate::support::{guarded, route};
use jaco_ingress_core::request::MatchError;
use jaco_ingress_core::{Route, VirtualHost};
use jaco_model::DeploymentName;
use jaco_model::spec::TlsMode;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn vhost(routes: impl IntoIterator<Item = Route>) -> VirtualHost {
    VirtualHost {
        domain: "a.test".to_owned(),
        owner: DeploymentName::new("shop"),
        tls: TlsMode::Off,
        certificate: None,
        routes: routes.into_iter().map(Arc::new).collect(),
    }
}

fn exact(mut route: Route) -> Route {
    Arc::make_mut(&mut route.spec.options).matches_exactly = true;
    route
}

/// Model of a file server with configurable path handling.
#[derive(Clone, Copy, Debug)]
struct Service {
    decodes: bool,
    merges: bool,
    cuts: bool,
    takes_backslashes: bool,
    ignores_case: bool,
}

impl Service {
    /// Returns the file served for `path`.
    fn open<'f>(self, files: &'f BTreeSet<String>, path: &str) -> Option<&'f String> {
        let mut text = String::new();
        let mut letters = path.chars();
        while let Some(letter) = letters.next() {
            let code = letters.as_str().get(..2).and_then(|code| u8::from_str_radix(code, 16).ok());
            let escaped = if letter == '%' { code.map(char::from) } else { None };
            match escaped {
                // Every server decodes unreserved characters.
                Some(real) if self.decodes || real.is_ascii_alphanumeric() || real == '.' => {
                    text.push(real);
                    letters.nth(1);
                }
                _ => text.push(letter),
            }
        }
        let is_border = |letter: char| letter == '/' || (self.takes_backslashes && letter == '\\');
        let mut names: Vec<&str> = Vec::new();
        for name in text.split(is_border).skip(1) {
            let name = if self.cuts { name.split(';').next().unwrap_or_default() } else { name };
            match name {
                "" if self.merges => {}
                "." => {}
                ".." => drop(names.pop()?),
                name => names.push(name),
            }
        }
        let wanted = format!("/{}", names.join("/"));
        let is_wanted = |file: &&String| {
            if self.ignores_case { file.eq_ignore_ascii_case(&wanted) } else { **file == wanted }
        };
        files.iter().find(is_wanted)
    }

    /// Returns the route that is meant to protect `file` on this server.
    fn owner<'s>(self, vhost: &'s VirtualHost, file: &str) -> Option<&'s Arc<Route>> {
        let cased = |path: &str| if self.ignores_case { path.to_lowercase() } else { path.into() };
        let file = cased(file);
        let leads = |route: &&Arc<Route>| {
            let rest = file.strip_prefix(&cased(&route.spec.path));
            let is_prefix = !route.spec.options.matches_exactly;
            rest.is_some_and(|rest| rest.is_empty() || (is_prefix && rest.starts_with('/')))
        };
        vhost.routes.iter().filter(leads).max_by_key(|route| route.spec.path.len())
    }
}

fn service() -> impl Strategy<Value = Service> {
    any::<(bool, bool, bool, bool, bool)>().prop_map(
        |(decodes, merges, cuts, takes_backslashes, ignores_case)| Service {
            decodes,
            merges,
            cuts,
            takes_backslashes,
            ignores_case,
        },
    )
}

fn plain() -> impl Strategy<Value = String> {
    prop::collection::vec("[ab]{1,2}|Ba", 1..4)
        .prop_map(|names| names.iter().map(|name| format!("/{name}")).collect())
}

/// Generates paths that lenient servers interpret differently from the proxy.
fn spelled() -> impl Strategy<Value = String> {
    let piece = prop_oneof![
        4 => "/[abAB]{1,2}",
        1 => "%2[fF][ab]{1,2}",
        1 => "\\\\[ab]",
        1 => "%5c[ab]",
        1 => "/%6[12]",
        1 => "[ab]?;[ab/]{0,2}",
        1 => "%3b[ab]?",
        2 => prop::sample::select(vec![
            "/", "/.", "/..", "/..;", "/..%2f", "%2f..%2f", "/%2e%2e", "\\..\\", "..%5c", "/;/",
        ]).prop_map(str::to_owned),
    ];
    prop::collection::vec(piece, 1..7).prop_map(|pieces| format!("/{}", pieces.concat()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn no_spelling_bypasses_a_guard(
        routes in prop::collection::btree_map(prop_oneof![1 => Just(String::new()), 4 => plain()],
            any::<(bool, bool)>(), 1..6),
        files in prop::collection::btree_set(plain(), 1..8),
        sent in prop::collection::vec(prop_oneof![4 => spelled(), 1 => plain()], 8),
        services in prop::collection::vec(service(), 8),
    ) {
        // Routes that differ only in case imply a case-sensitive service, so keep one of each.
        let routes: BTreeMap<String, (String, (bool, bool))> = routes
            .into_iter()
            .map(|(path, kind)| (path.to_lowercase(), (path, kind)))
            .collect();
        let vhost = vhost(routes.into_values().map(|(path, (is_guarded, is_exact))| {
            let route = if is_guarded { guarded("a.test", &path) } else { route("a.test", &path) };
            if is_exact && !path.is_empty() { exact(route) } else { route }
        }));
        for (sent, service) in sent.iter().flat_map(|sent| services.iter().map(move |s| (sent, s))) {
            let Some(file) = service.open(&files, sent) else { continue };
            let Some(owner) = service.owner(&vhost, file) else { continue };
            let Ok(found) = vhost.find(sent) else { continue };
            let mut asked = found.guards.iter().chain([&found.route]);
            let holds = !owner.has_guards() || asked.any(|route| Arc::ptr_eq(route, owner));
            prop_assert!(holds, "{sent} gives {file} by {service:?}: {found:#?}");
        }
    }
}

#[test]
fn only_alternative_spellings_add_guards() {
    let vhost = vhost([
        route("a.test", ""),
        guarded("a.test", "/admin"),
        route("a.test", "/admin/public"),
        guarded("a.test", "/Files"),
        route("a.test", "/hook"),
        guarded("a.test", "/käse"),
    ]);
    for (sent, chosen, others) in [
        ("/x", "", &[][..]),
        ("/admin/x", "/admin", &[]),
        ("/%61dmin/x", "/admin", &[]),
        ("//admin/x", "", &["/admin"]),
        ("/.//admin/x", "", &["/admin"]),
        ("/admin%2fx", "", &["/admin"]),
        ("/%2Fadmin/x", "", &["/admin"]),
        ("/hook/..%2fadmin/x", "/hook", &["/admin"]),
        ("/hook/..;/admin/x", "/hook", &["/admin"]),
        ("/admin/..%2fhook", "/admin", &[]),
        ("/admin/../hook", "/hook", &["/admin"]),
        ("/admin;v=1/x", "", &["/admin"]),
        ("/\\admin/x", "", &["/admin"]),
        ("/ADMIN/x", "", &["/admin"]),
        ("/admin/public/x", "/admin/public", &[]),
        ("/admin//public/x", "/admin", &[]),
        ("/files/x", "", &["/Files"]),
        ("/Files/X", "/Files", &[]),
        ("/k%c3%a4se/x", "/k%C3%A4se", &[]),
        ("/k%C3%A4se/x", "/k%C3%A4se", &[]),
        ("/hook/a%2fb", "/hook", &[]),
        ("/hook/caf%C3%A9%20au%20lait", "/hook", &[]),
    ] {
        let found = vhost.find(sent).expect(sent);
        let guards: Vec<_> = found.guards.iter().map(|route| &*route.spec.path).collect();
        assert_eq!((&*found.route.spec.path, &*guards), (chosen, others), "{sent}");
    }
}

#[test]
fn an_exact_route_takes_one_path_and_guards_its_spellings() {
    let mut stripping = route("a.test", "/app");
    Arc::make_mut(&mut stripping.spec.options).strip_path = true;
    let vhost = vhost([
        stripping,
        exact(guarded("a.test", "/app/")),
        exact(guarded("a.test", "/feed")),
        exact(route("a.test", "/feed/")),
        route("a.test", ""),
        exact(guarded("a.test", "/")),
        guarded("a.test", "/admin"),
        exact(route("a.test", "/admin/Ping")),
        exact(guarded("a.test", "/metrics")),
        exact(guarded("a.test", "/status/")),
    ]);
    for (sent, chosen, others) in [
        ("/", "/", &[][..]),
        ("/x", "", &[]),
        ("//x", "", &[]),
        ("//", "", &["/"]),
        ("/metrics", "/metrics", &[]),
        ("/%6detrics", "/metrics", &[]),
        ("/metrics/x", "", &[]),
        ("/metrics2", "", &[]),
        ("/metrics/", "", &["/metrics"]),
        ("/METRICS", "", &["/metrics"]),
        ("//metrics;x", "", &["/metrics"]),
        ("/status", "", &["/status/"]),
        ("/app", "/app", &["/app/"]),
        ("/app/x", "/app", &[]),
        ("/feed/", "/feed/", &[]),
        ("/feed/.", "/feed/", &["/feed"]),
        ("/admin/Ping", "/admin/Ping", &[]),
        ("/admin/Ping/x", "/admin", &[]),
        ("//admin/Ping/", "", &["/admin"]),
        ("/admin/x/../Ping", "/admin/Ping", &["/admin"]),
    ] {
        let found = vhost.find(sent).expect(sent);
        let guards: Vec<_> = found.guards.iter().map(|route| &*route.spec.path).collect();
        assert_eq!((&*found.route.spec.path, &*guards), (chosen, others), "{sent}");
    }
}

#[test]
fn a_path_that_may_escape_the_root_is_rejected() {
    let open = vhost([route("a.test", ""), route("a.test", "/a")]);
    let closed = vhost([guarded("a.test", ""), route("a.test", "/a")]);
    for sent in ["/..%2fx", "/a/..;/..;/x", "/a//../../x", "/a/..%5c..%5cx", "/x%00", "x"] {
        assert_eq!(open.find(sent), Err(MatchError::BadPath), "{sent}");
        assert_eq!(closed.find(sent), Err(MatchError::BadPath), "{sent}");
    }
    assert!(open.find("/a..b/x%2f..%2fy").is_ok());
    let mut stripped = route("a.test", "/a");
    let options = Arc::make_mut(&mut stripped.spec.options);
    options.strip_path = true;
    let stripped = vhost([stripped]);
    assert!(stripped.find("/a/b/..%2fx").is_ok());
    assert_eq!(
        stripped.find("/a/..%2fa/x"),
        Err(MatchError::BadPath),
        "the service sees /..%2fa/x"
    );
}

#[test]
fn long_paths_have_few_meanings() {
    let vhost = vhost([route("a.test", ""), guarded("a.test", "/admin")]);
    let long = "%2Fx".repeat(1_000);
    assert_eq!(vhost.find(&format!("/a/%2e%3B%5C{long}")), Err(MatchError::BadPath));
    for path in ["/a/%2e%3B%5C", &format!("/a{long}"), &format!("/a;b=1{long}")] {
        assert!(vhost.find(path).is_ok(), "{path}");
    }
}
