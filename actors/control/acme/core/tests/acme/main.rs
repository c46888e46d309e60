//! Tests of the ACME core against a mock CA, in virtual time.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod dns01;
mod limits;
mod name_checks;
mod rekey;
mod renewal;
mod wildcard;
mod world;

use jaco_acme_core::{Call, CallFailure, CallResponse, PeerProgress, Settings};
use jaco_model::NodeId;
use jaco_model::entity::CaKind;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use world::{DAY, HOUR, World};

const DIRECTORY: &str = "https://ca.example/dir";

fn n_orders(world: &World) -> usize {
    world.orders.len()
}

/// Generates the indexes of steps or calls at which a fault is injected.
fn fault_indexes() -> impl Strategy<Value = BTreeSet<usize>> {
    prop::collection::btree_set(0_usize..16, 0..12)
}

proptest! {
    /// Leaders crash after any step or during any call, and proposal results get lost.
    #[test]
    fn any_leaders_make_one_order_and_one_certificate(
        crash_after_steps in fault_indexes(),
        lost_results in fault_indexes(),
        crash_during_calls in fault_indexes(),
    ) {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.crash_after_steps = crash_after_steps;
        world.lost_results = lost_results;
        world.crash_during_calls = crash_during_calls;
        world.run_for(HOUR);
        prop_assert_eq!(n_orders(&world), 1);
        prop_assert_eq!(world.audited("certificate_issued"), 1);
        prop_assert!(world.issued().is_some());
    }
}

#[test]
fn a_staging_certificate_comes_first_and_is_not_served() {
    let mut world = World::new(Settings::PRODUCTION, &["n1"]);
    world.run_for(HOUR);
    let directories: Vec<String> = world.ordered_at();
    assert_eq!(directories, [Settings::STAGING, Settings::PRODUCTION]);
    assert_eq!(world.issued().map(|issued| issued.environment), Some(CaKind::Production));
    world.run_for(58 * DAY);
    assert_eq!(n_orders(&world), 2, "too early");
    world.run_for(4 * DAY);
    assert_eq!(world.ordered_at().last().map(String::as_str), Some(Settings::PRODUCTION));
    assert_eq!((n_orders(&world), world.audited("certificate_renewed")), (3, 1));
}

#[test]
fn validation_starts_when_every_live_node_has_the_token() {
    let validated = |world: &World| {
        let mut calls = world.calls.iter();
        calls.find(|(_, call)| matches!(call, Call::StartValidation { .. })).map(|(at, _)| *at)
    };
    let progress =
        |applied, up| BTreeMap::from([(NodeId::from("n2"), PeerProgress { applied, up })]);
    let mut world = World::new(DIRECTORY, &["n1", "n2"]);
    world.progress(progress(0, true));
    world.run_for(30_000);
    assert_eq!(validated(&world), None, "a living node cannot answer yet");
    world.progress(progress(u64::MAX, true));
    world.run_for(1_000);
    assert!(validated(&world).is_some());

    let mut world = World::new(DIRECTORY, &["n1", "n2"]);
    world.progress(progress(0, false));
    world.run_for(9_000);
    assert_eq!(validated(&world), None, "a dead node has ten seconds");
    // A new leader restarts the timeout.
    world.run_for(12_000);
    assert!(validated(&world).is_some());
}

#[test]
fn validation_waits_for_the_proxy_of_the_leader() {
    let is_validated = |world: &World| {
        world.calls.iter().any(|(_, call)| matches!(call, Call::StartValidation { .. }))
    };
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.proxy_index = 0;
    world.run_for(30_000);
    assert!(!is_validated(&world));
    world.proxy_index = world.state.applied_index;
    world.run_for(1_000);
    assert!(is_validated(&world));
}

#[test]
fn a_rate_limit_puts_the_account_on_hold() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, n| match call {
        Call::NewOrder { .. } if n == 0 => Some(Err(CallFailure::Problem {
            kind: "rateLimited".to_owned(),
            detail: "too many".to_owned(),
            status: 429,
            retry_after: Some(Duration::from_hours(5)),
        })),
        _ => None,
    };
    world.run_for(5 * HOUR - 10_000);
    assert_eq!(n_orders(&world), 1, "asked again too early");
    assert_eq!(world.audited("certificate_failed"), 1);
    world.run_for(20_000);
    assert_eq!((n_orders(&world), world.issued().is_some()), (2, true));
}

#[test]
fn failed_validations_are_tried_at_growing_intervals() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => {
            let detail = "no response".to_owned();
            Some(Ok(CallResponse::Invalid { kind: "unauthorized".to_owned(), detail }))
        }
        _ => None,
    };
    world.run_for(3 * DAY);
    let times = world.order_times();
    let gaps: Vec<u64> =
        times.array_windows().map(|[earlier, later]| (later - earlier) / 60_000).collect();
    assert_eq!(gaps[..4], [15, 30, 60, 60], "{gaps:?}");
    assert_eq!(gaps.last(), Some(&360), "{gaps:?}");
}

#[test]
fn an_order_times_out_after_an_hour() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => {
            let detail = "connection refused".to_owned();
            Some(Err(CallFailure::Transport { detail, retry_after: None }))
        }
        _ => None,
    };
    world.run_for(HOUR + 60_000);
    assert_eq!((n_orders(&world), world.audited("certificate_failed")), (1, 1));
    let n_polls = world.calls.iter().filter(|(_, call)| matches!(call, Call::Poll { .. })).count();
    assert!((12..=20).contains(&n_polls), "{n_polls} polls in an hour");
}
