//! Tests of preflight, clock skew, back-off and rate limits, which avoid needless CA requests.

use crate::world::{DAY, HOUR, Outcome, START, World, deployment};
use jaco_acme_core::{
    AcmeCore, CaaRecord, CaaRequest, Call, CallFailure, CallResponse, Effect, Input, NameCheck,
    Settings, caa_permits, is_skewed,
};
use jaco_kit_core::{Core, Mono, Now, OpId, Restart, Wall};
use jaco_model::WallMs;
use jaco_model::command::Command;
use jaco_model::spec::{Challenge, SecretText};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const DIRECTORY: &str = "https://ca.example/dir";

fn problem(kind: &str, status: u16, retry_after: Option<u64>) -> CallFailure {
    CallFailure::Problem {
        kind: kind.to_owned(),
        detail: format!("it says {kind}"),
        status,
        retry_after: retry_after.map(Duration::from_secs),
    }
}

fn times(world: &World, predicate: fn(&Call) -> bool) -> Vec<u64> {
    world.calls.iter().filter(|(_, call)| predicate(call)).map(|(at, _)| *at).collect()
}

#[test]
fn a_domain_that_cannot_be_validated_is_not_ordered() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Preflight { .. } => Some(Ok(CallResponse::Invalid {
            kind: String::new(),
            detail: "a.example has no address".to_owned(),
        })),
        Call::CheckName { .. } => Some(Ok(CallResponse::NameChecked(NameCheck::Blocked {
            detail: "a.example has no address".to_owned(),
        }))),
        _ => None,
    };
    world.run_for(2 * HOUR);
    let checks = times(&world, |call| matches!(call, Call::Preflight { .. }));
    assert_eq!((checks.len(), world.orders.len()), (1, 0));
    let row = jaco_reports::certificates(&world.state).remove(0);
    assert_eq!(row.state, "preflight_failed");
    assert_eq!(row.last_error.as_deref(), Some("a.example has no address"));
    assert!(world.state.acme_directories.values().all(|stored| stored.orders.is_empty()));
    world.override_response = |_, _| None;
    world.run_for(HOUR);
    assert!(world.issued().is_some());
}

#[test]
fn clock_skew_suspends_orders() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::NewOrder { .. } | Call::Clock { .. } => {
            Some(Err(CallFailure::Clock { ca_time: WallMs(START + DAY) }))
        }
        _ => None,
    };
    world.run_for(HOUR / 2);
    world.run_for(HOUR / 2);
    assert_eq!(times(&world, |call| matches!(call, Call::NewOrder { .. })).len(), 1);
    let checks = times(&world, |call| matches!(call, Call::Clock { .. }));
    assert!((4..=6).contains(&checks.len()), "every ten minutes: {checks:?}");
    assert_eq!(world.audited("clock_skew"), 1);
    let standing = world.state.acme_directories.values().next().unwrap().clone();
    assert_eq!(standing.clock.map(|clock| clock.authority), Some(WallMs(START + DAY)));
    world.override_response = |_, _| None;
    world.run_for(HOUR);
    assert!(world.issued().is_some());
    assert_eq!(world.audited("clock_skew_over"), 1);
}

#[test]
fn ten_minutes_of_skew_are_tolerated() {
    let at = |minutes: u64| WallMs(START + minutes * 60_000);
    assert!(!is_skewed(at(0), at(10)) && !is_skewed(at(10), at(0)));
    assert!(is_skewed(at(0), at(11)) && is_skewed(at(11), at(0)));
}

#[test]
fn bad_nonces_do_not_fail_an_order() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => Some(Err(problem("badNonce", 400, None))),
        _ => None,
    };
    world.run_for(10 * 60_000);
    assert_eq!(world.audited("certificate_failed"), 0);
    let polls = times(&world, |call| matches!(call, Call::Poll { .. })).len();
    assert!((30..=50).contains(&polls), "{polls} polls");
    world.override_response = |_, _| None;
    world.run_for(60_000);
    assert_eq!((world.orders.len(), world.issued().is_some()), (1, true));
}

#[test]
fn a_rejected_signature_fails_an_order_only_if_it_lasts() {
    for (lasts_ms, is_issued) in [(20_000, true), (300_000, false)] {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.override_response = |call, _| match call {
            Call::NewOrder { .. } => Some(Err(CallFailure::Problem {
                kind: "malformed".to_owned(),
                detail: "Unable to validate JWS :: JWS verification error".to_owned(),
                status: 400,
                retry_after: None,
            })),
            _ => None,
        };
        world.run_for(lasts_ms);
        world.override_response = |_, _| None;
        world.run_for(120_000);
        assert_eq!(world.issued().is_some(), is_issued, "{lasts_ms}");
    }
}

#[test]
fn a_rejected_account_is_recorded_in_the_state() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::NewAccount { .. } => Some(Err(problem("invalidContact", 400, None))),
        _ => None,
    };
    world.run_for(HOUR);
    assert_eq!(times(&world, |call| matches!(call, Call::NewAccount { .. })).len(), 3);
    let row = jaco_reports::certificates(&world.state).remove(0);
    assert_eq!((row.state, row.last_error.as_deref()), ("backoff", Some("it says invalidContact")));
    assert!(row.next_attempt.is_some_and(|at| at.0 > START + HOUR));
    world.override_response = |_, _| None;
    world.run_for(HOUR);
    let row = jaco_reports::certificates(&world.state).remove(0);
    assert_eq!((row.state, row.last_error), ("issued", None));
}

/// Each `run_for` starts a new leader.
#[test]
fn retry_after_survives_leader_changes() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => Some(Err(problem("serverInternal", 503, Some(1_800)))),
        _ => None,
    };
    world.run_for(60_000);
    world.override_response = |_, _| None;
    let waited = |world: &World| times(world, |call| matches!(call, Call::Poll { .. })).len();
    for _ in 0..27 {
        world.run_for(60_000);
        assert_eq!(waited(&world), 1);
    }
    world.run_for(3 * 60_000);
    assert_eq!((world.orders.len(), world.issued().is_some()), (1, true));
}

#[test]
fn retry_after_beyond_the_order_timeout_fails_the_order() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, n| match call {
        Call::Poll { .. } if n == 1 => Some(Err(problem("serverInternal", 503, Some(5 * 3600)))),
        _ => None,
    };
    world.run_for(5 * HOUR - 10_000);
    assert_eq!(world.orders.len(), 1, "asked again too early");
    world.run_for(20_000);
    assert_eq!((world.orders.len(), world.issued().is_some()), (2, true));
}

#[test]
fn fifty_domains_stay_inside_the_budget() {
    let names: Vec<String> = (0..50).map(|n| format!("n{n}.example.com")).collect();
    let routes: Vec<_> = names.iter().map(|name| (name.as_str(), Challenge::Http)).collect();
    let mut world = World::with(Settings::PRODUCTION, &["n1"], &routes);
    world.settings.skip_staging = true;
    world.run_for(HOUR);
    let n_issued = |world: &World| {
        world.state.certificates.values().filter(|stored| stored.issued.is_some()).count()
    };
    assert_eq!((world.orders.len(), n_issued(&world)), (40, 40));
    world.run_for(7 * DAY);
    assert_eq!((world.orders.len(), n_issued(&world)), (50, 50));
}

/// A restarted core ignores the results of its predecessor's calls.
#[test]
fn restarted_cores_do_not_reuse_operation_ids() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.settings.enabled = false;
    world.run_for(1_000);
    let now = Now { mono: Mono(5_000), wall: Wall(START + 5_000) };
    let start_core = |epoch: u32| {
        let settings = Settings { enabled: true, ..world.settings.clone() };
        let mut core = AcmeCore::new(settings);
        core.resume(now, epoch);
        core.step(now, Input::StateChanged(Arc::new(world.state.clone())));
        let effects = core.step(now, Input::Leadership(Some(9)));
        let ops: BTreeSet<OpId> = effects
            .iter()
            .map(|effect| match effect {
                Effect::Call { op, .. } | Effect::Propose { op, .. } => *op,
            })
            .collect();
        (core, ops)
    };
    let (_, before) = start_core(0);
    let (mut core, after) = start_core(1);
    assert!(!before.is_empty() && before.is_disjoint(&after));
    let credentials = SecretText::new("of another");
    for op in before {
        let answer =
            CallResponse::Account { url: "account".to_owned(), credentials: credentials.clone() };
        let effects = core.step(now, Input::CallFinished { op, result: Ok(answer) });
        assert_eq!(effects, Vec::new());
    }
}

/// Returns the domains that get a certificate while `a.example.com` backs off after a rejection.
fn issued_beside(answer: fn(&Call, usize) -> Option<Outcome>) -> Vec<String> {
    let routes =
        ["a.example.com", "b.example.com", "myexample.com"].map(|name| (name, Challenge::Http));
    let mut world = World::with(DIRECTORY, &["n1"], &routes[..1]);
    world.override_response = answer;
    world.run_for(60_000);
    world.override_response = |_, _| None;
    world.command(deployment(&routes)).unwrap();
    let mut issued_after = |millis| {
        world.run_for(millis);
        let issued = world.state.certificates.values().filter(|stored| stored.issued.is_some());
        issued.map(|stored| stored.domain.clone()).collect::<Vec<_>>()
    };
    let early = issued_after(HOUR / 2);
    assert_eq!(issued_after(HOUR).len(), 3);
    early
}

fn limited(call: &Call, detail: &str) -> Option<Outcome> {
    let kind = "rateLimited".to_owned();
    let detail = detail.to_owned();
    let rejection = CallFailure::Problem { kind, detail, status: 429, retry_after: None };
    matches!(call, Call::NewOrder { .. }).then_some(Err(rejection))
}

#[test]
fn a_rate_limit_holds_only_its_scope() {
    const SET: &str = "too many certificates (5) already issued for this exact set of identifiers";
    const FAILED: &str = "too many failed authorizations (5) for \"a.example.com\"";
    const DOMAIN: &str = "too many certificates (50) already issued for \"example.com\"";
    const ORDERS: &str = "too many new orders (300) from this account";
    assert_eq!(issued_beside(|call, _| limited(call, SET)), ["b.example.com", "myexample.com"]);
    assert_eq!(issued_beside(|call, _| limited(call, FAILED)), ["b.example.com", "myexample.com"]);
    assert_eq!(issued_beside(|call, _| limited(call, DOMAIN)), ["myexample.com"]);
    assert!(issued_beside(|call, _| limited(call, ORDERS)).is_empty());
}

#[test]
fn a_busy_ca_does_not_fail_the_order() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Finalize { .. } => Some(Err(problem("rateLimited", 503, Some(5)))),
        _ => None,
    };
    world.run_for(20_000);
    world.override_response = |_, _| None;
    world.run_for(20_000);
    assert_eq!((world.orders.len(), world.issued().is_some()), (1, true));
}

#[test]
fn a_domain_that_caa_binds_to_the_production_account_skips_staging() {
    let mut world = World::new(Settings::PRODUCTION, &["n1"]);
    world.override_response = |call, _| {
        let (Call::Preflight { directory, .. } | Call::CheckName { directory, .. }) = call else {
            return None;
        };
        let account_at = |directory: &str| directory.replace("directory", "acme/acct/7");
        let value = format!("letsencrypt.org;accounturi={}", account_at(Settings::PRODUCTION));
        let record = CaaRecord { critical: false, tag: "issue".to_owned(), value: value.into() };
        let own = account_at(directory);
        let request = CaaRequest {
            is_wildcard: false,
            identities: &[],
            account: Some(&own),
            method: "http-01",
        };
        let detail = caa_permits(&[record], &request).err()?;
        Some(Ok(match call {
            Call::Preflight { .. } => CallResponse::Invalid { kind: "caa".to_owned(), detail },
            _ => CallResponse::NameChecked(NameCheck::Blocked { detail }),
        }))
    };
    world.run_for(10_000);
    assert_eq!(world.ordered_at(), [Settings::PRODUCTION]);
    assert!(world.issued().is_some());
}

#[test]
fn the_key_of_a_binding_makes_one_account() {
    for (has_binding, n_accounts) in [(true, 1), (false, 2)] {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.settings.has_binding = has_binding;
        let Command::Apply(mut blog) = deployment(&[("b.example", Challenge::Http)]) else {
            unreachable!()
        };
        blog.spec.name = "blog".into();
        blog.spec.acme_email = Some("blog@example".to_owned());
        world.command(Command::Apply(blog)).unwrap();
        world.run_for(60_000);
        assert_eq!(world.state.acme_accounts.len(), n_accounts);
        assert_eq!(world.audited("certificate_issued"), 2);
    }
}

#[test]
fn exceeding_the_weekly_budget_warns_with_a_date() {
    let warnings = |count: usize, other: &str| {
        let names: Vec<String> = (0..count).map(|n| format!("n{n}.example.com")).collect();
        let names = names.iter().map(String::as_str).chain([other]);
        let routes: Vec<_> = names.map(|name| (name, Challenge::Http)).collect();
        let Command::Apply(request) = deployment(&routes) else { unreachable!() };
        jaco_state::budget_warnings(&Default::default(), &request.spec, WallMs(START))
    };
    assert!(warnings(40, "example.org").is_empty());
    assert!(warnings(200, "*.example.com").is_empty());
    assert!(warnings(200, "example.org")[0].message.contains("not before 2026-01-29"));
}
