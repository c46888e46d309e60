//! Tests of orders against a mock CA with injected faults.

use crate::mock_ca::{Endpoint, InjectedFault, MockCa, http_date};
use crate::world::World;
use jaco_model::WallMs;
use jaco_state::State;
use serde_json::json;

const DOMAIN: &str = "shop.example.test";
const SECOND: u64 = 1_000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Timing tolerance for a busy machine.
const SLACK: u64 = 20 * SECOND;

fn problem(status: u16, kind: &'static str) -> InjectedFault {
    InjectedFault::Problem(status, kind, Vec::new())
}

fn limited(retry_after: String) -> InjectedFault {
    InjectedFault::Problem(429, "rateLimited", vec![("Retry-After", retry_after)])
}

fn has_failed(state: &State) -> bool {
    state.certificates.get(DOMAIN).is_some_and(|stored| stored.failure.is_some())
}

/// Returns the intervals between consecutive orders.
fn gaps(world: &World) -> Vec<u64> {
    world.times("new-order").windows(2).map(|pair| pair[1] - pair[0]).collect()
}

fn assert_about(waits: &[u64], expected: &[u64]) {
    assert_eq!(waits.len(), expected.len(), "{waits:?}");
    for (wait, expected) in waits.iter().zip(expected) {
        assert!((*expected..expected + SLACK).contains(wait), "{waits:?} instead of {expected:?}");
    }
}

#[test]
fn a_healthy_ca_gets_one_order() {
    let ca = MockCa::start();
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(false);
    assert_eq!((ca.count(Endpoint::NewOrder), ca.n_issued()), (1, 1));
    world.assert_idle();
    assert_eq!(ca.orders().len(), 1);
}

#[test]
fn a_busy_ca_is_retried_with_backoff() {
    for kind in Endpoint::ALL {
        let ca = MockCa::start();
        ca.fail(kind, 3, InjectedFault::Plain(503));
        let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
        let begin = world.now().wall.0;
        world.run(false);
        assert_eq!((ca.orders().len(), ca.n_issued()), (1, 1), "{kind:?}");
        // Back-offs of 5, 10 and 20 seconds, if each fault failed one call.
        let took = world.now().wall.0 - begin;
        assert!((35 * SECOND..2 * MINUTE).contains(&took), "{kind:?}: {took} ms");
    }
}

#[test]
fn connection_resets_cause_no_second_order() {
    for kind in Endpoint::ALL {
        let ca = MockCa::start();
        ca.fail(kind, 2, InjectedFault::Reset);
        let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
        world.run(false);
        assert_eq!((ca.orders().len(), ca.n_issued()), (1, 1), "{kind:?}");
    }
}

#[test]
fn lost_responses_cause_no_second_certificate() {
    // If a new-order response is lost, the client cannot tell whether the order exists.
    for kind in Endpoint::ALL.into_iter().filter(|kind| *kind != Endpoint::NewOrder) {
        let ca = MockCa::start();
        ca.fail(kind, 1, InjectedFault::ResetAfter);
        let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
        world.run(false);
        assert_eq!(ca.orders().len(), 1, "{kind:?}");
        assert_eq!(world.audited(), ["certificate_issued"], "{kind:?}");
    }
}

#[test]
fn a_bad_nonce_is_replaced_immediately() {
    for kind in [
        Endpoint::Account,
        Endpoint::NewOrder,
        Endpoint::Order,
        Endpoint::Challenge,
        Endpoint::Finalize,
    ] {
        let ca = MockCa::start();
        ca.fail(kind, 2, problem(400, "badNonce"));
        let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
        let begin = world.now().wall.0;
        world.run(false);
        let took = world.now().wall.0 - begin;
        assert!(took < SLACK, "{kind:?}: {took} ms");
        assert_eq!(ca.orders().len(), 1, "{kind:?}");
    }
}

#[test]
fn the_retry_after_of_a_rate_limit_is_honoured() {
    let at = http_date;
    for (retry_after, wait) in [
        (Box::new(|_| "7200".to_owned()) as Box<dyn Fn(u64) -> String>, 2 * HOUR),
        (Box::new(move |now| at(now + 3 * HOUR)), 3 * HOUR),
        (Box::new(|_| (30 * 86_400).to_string()), 7 * DAY),
    ] {
        let ca = MockCa::start();
        ca.fail(Endpoint::NewOrder, 1, limited(retry_after(ca.now())));
        let mut world = World::with_mock_ca(&ca, &[DOMAIN, "other.example.test"]);
        world.run(false);
        // Both orders were already in flight. After them, no request is sent until the hold ends.
        let first = world.calls()[0].0.0;
        let is_early = |at: u64| (first + SLACK..first + wait - SLACK).contains(&at);
        let early: Vec<_> =
            world.calls().iter().filter(|(at, call)| *call != "advice" && is_early(at.0)).collect();
        assert_eq!(early, Vec::<&(WallMs, &str)>::new());
        let orders = world.times("new-order");
        assert_eq!(orders.len(), 3, "{orders:?}");
        assert!(orders[2] < first + wait + SLACK, "{wait}: {orders:?}");
        assert_eq!(ca.n_issued(), 2);
    }
}

#[test]
fn a_rate_limit_without_retry_after_lasts_an_hour() {
    let ca = MockCa::start();
    ca.fail(Endpoint::NewOrder, 1, problem(429, "rateLimited"));
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(false);
    assert_about(&gaps(&world), &[HOUR]);
}

#[test]
fn failed_orders_are_retried_with_backoff() {
    let ca = MockCa::start();
    ca.fail(Endpoint::Challenge, 40, InjectedFault::Invalid("the file is not there"));
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    let is_reported = |state: &State| {
        let stored = state.certificates.get(DOMAIN).and_then(|stored| stored.failure.as_ref());
        stored.is_some_and(|failure| failure.detail.contains("the file is not there"))
    };
    world.run_until(false, is_reported);
    world.run_until(false, |state| {
        let stored = state.certificates.get(DOMAIN).and_then(|stored| stored.failure.as_ref());
        stored.is_some_and(|failure| failure.attempts >= 5)
    });
    let gaps = gaps(&world);
    assert_about(&gaps[..4], &[15 * MINUTE, 30 * MINUTE, HOUR, HOUR]);
    ca.clear_faults();
    world.run(false);
    assert!(!has_failed(&world.state()), "success clears the failures");
}

#[test]
fn a_lost_account_is_recreated_once() {
    let ca = MockCa::start();
    ca.fail(Endpoint::NewOrder, 1, problem(400, "accountDoesNotExist"));
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(false);
    assert_eq!((ca.count(Endpoint::Account), ca.n_issued()), (2, 1));
}

#[test]
fn a_lost_order_is_recreated() {
    let ca = MockCa::start();
    ca.fail(Endpoint::Order, 1, problem(404, "malformed"));
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(false);
    assert_eq!((ca.orders().len(), ca.n_issued()), (2, 1));
}

#[test]
fn a_certificate_for_another_key_is_rejected() {
    let ca = MockCa::start();
    ca.fail(Endpoint::Finalize, 1, InjectedFault::WrongKey);
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run_until(false, has_failed);
    assert!(world.state().certificates[DOMAIN].issued.is_none());
    let detail = world.state().certificates[DOMAIN].failure.clone().unwrap().detail;
    assert!(detail.contains("another key"), "{detail}");
    world.run(false);
    assert_eq!(ca.orders().len(), 2);
}

#[test]
fn leader_crashes_with_a_faulty_ca_yield_one_certificate() {
    let ca = MockCa::start();
    for kind in Endpoint::ALL {
        ca.fail(kind, 1, InjectedFault::Reset);
        ca.fail(kind, 1, InjectedFault::Plain(500));
    }
    let mut world = World::with_mock_ca(&ca, &[DOMAIN]);
    world.run(true);
    assert_eq!(ca.orders().len(), 1);
    assert_eq!(world.audited(), ["certificate_issued"]);
}

fn renewed(ca: &MockCa, body: impl Fn(u64) -> String + Send + Sync + 'static) -> u64 {
    ca.set_renewal_info(body);
    let mut world = World::with_mock_ca(ca, &[DOMAIN]);
    world.run(false);
    let begin = world.now().wall.0;
    world.run_until(false, |state| {
        state.audit().any(|event| event.kind.as_str() == "certificate_renewed")
    });
    world.now().wall.0 - begin
}

/// Builds an ARI response with a window in days from `now`.
fn window(now: u64, start: i64, end: i64) -> String {
    let at = |days: i64| {
        let millis = i64::try_from(now).unwrap() + days * i64::try_from(DAY).unwrap();
        WallMs(u64::try_from(millis).unwrap()).to_string()
    };
    json!({ "suggestedWindow": { "start": at(start), "end": at(end) } }).to_string()
}

#[test]
fn a_past_window_renews_at_the_earliest_time() {
    let ca = MockCa::start();
    let wait = renewed(&ca, |now| window(now, -20, -10));
    assert!(wait < 7 * HOUR, "{wait} ms");
    let orders = ca.orders();
    assert!(orders[0].get("replaces").is_none() && orders[1]["replaces"].is_string(), "{orders:?}");
}

#[test]
fn a_late_ari_window_is_overridden_before_expiry() {
    let ca = MockCa::start();
    let begin = ca.now();
    let wait = renewed(&ca, move |_| window(begin, 3_000, 3_010));
    // The latest renewal is 4.5 days (5 % of 90) before expiry.
    assert!((85 * DAY..88 * DAY).contains(&wait), "{} days", wait / DAY);
}

#[test]
fn invalid_ari_falls_back_to_the_default_renewal_time() {
    for body in ["", "{}", "null", "<html>", r#"{"suggestedWindow":{"start":"x","end":7}}"#] {
        let ca = MockCa::start();
        let wait = renewed(&ca, move |_| body.to_owned());
        assert!((57 * DAY..63 * DAY).contains(&wait), "{body}: {} days", wait / DAY);
    }
    let ca = MockCa::start();
    let wait = renewed(&ca, |now| window(now, 10, 5));
    assert!((57 * DAY..63 * DAY).contains(&wait), "reversed: {} days", wait / DAY);
}

#[test]
fn already_replaced_is_retried_without_replaces() {
    let ca = MockCa::start();
    ca.reject_replacements();
    let wait = renewed(&ca, |now| window(now, -20, -10));
    assert!(wait < 7 * HOUR, "{wait} ms");
    let orders = ca.orders();
    assert_eq!(orders.len(), 2);
    assert!(orders[1].get("replaces").is_none(), "{orders:?}");
}
