//! Tests of the key changes, new orders and revocations after a rekey.

use crate::world::{DAY, DOMAIN, HOUR, Outcome, PROVIDER, WILDCARD, World, deployment};
use crate::{DIRECTORY, fault_indexes};
use jaco_acme_core::{Call, CallFailure, CallResponse, Settings};
use jaco_model::spec::{Challenge, SecretText};
use jaco_reports::is_rekeying;
use proptest::prelude::*;
use std::collections::BTreeSet;

const MINUTE: u64 = 60_000;

/// Returns a world that has got its certificate and was then rekeyed. Calls and steps count from there.
fn rekeyed() -> World {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.run_for(HOUR);
    world.calls.clear();
    world.n_steps = 0;
    rekey(&mut world);
    world
}

fn rekey(world: &mut World) {
    world.command(jaco_fixtures::rekey("new", &["n1"])).unwrap();
}

fn credentials(world: &World) -> SecretText {
    world.state.acme_accounts.values().next().unwrap().credentials.clone()
}

/// Returns the keys that the CA was asked to give to an account.
fn next_keys(world: &World) -> BTreeSet<&str> {
    let keys = world.calls.iter().filter_map(|(_, call)| match call {
        Call::ChangeKey { next_key, .. } => Some(next_key.reveal()),
        _ => None,
    });
    keys.collect()
}

fn warnings(world: &World) -> String {
    world.state.last_rekey().unwrap().warnings.iter().map(ToString::to_string).collect()
}

fn silence() -> Outcome {
    Err(CallFailure::Transport { detail: "no answer".to_owned(), retry_after: None })
}

fn refusal() -> Outcome {
    Ok(CallResponse::Invalid { kind: "unauthorized".to_owned(), detail: "no".to_owned() })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_leaders_change_the_key_once_then_order_and_then_revoke(
        crash_after_steps in fault_indexes(),
        lost_results in fault_indexes(),
        crash_during_calls in fault_indexes(),
    ) {
        let mut world = rekeyed();
        world.crash_after_steps = crash_after_steps;
        world.lost_results = lost_results;
        world.crash_during_calls = crash_during_calls;
        world.run_for(MINUTE);
        let stored = credentials(&world);
        prop_assert_eq!(next_keys(&world), BTreeSet::from([stored.reveal()]));
        for (_, call) in &world.calls {
            if let Call::NewOrder { account, .. } = call {
                prop_assert_eq!(&account.credentials, &stored);
            }
        }
        prop_assert_eq!(world.audited("certificate_renewed"), 1);
        prop_assert_eq!(world.audited("certificate_revoked"), 1);
        prop_assert!(!is_rekeying(&world.state));
    }
}

#[test]
fn the_old_certificate_is_served_while_its_orders_fail() {
    let mut world = rekeyed();
    let old = world.issued().cloned();
    world.override_response = |call, _| matches!(call, Call::Poll { .. }).then(refusal);
    world.run_for(3 * HOUR);
    assert_eq!((world.issued().cloned(), world.audited("certificate_revoked")), (old, 0));
    world.override_response = |_, _| None;
    world.run_for(2 * HOUR);
    assert!(!is_rekeying(&world.state));
}

#[test]
fn an_order_in_progress_is_dropped_with_its_key() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| matches!(call, Call::Finalize { .. }).then(silence);
    world.run_for(MINUTE);
    let Some((_, Call::Finalize { key, .. })) = world.calls.pop() else { panic!("no key yet") };
    rekey(&mut world);
    world.override_response = |_, _| None;
    world.run_for(MINUTE);
    assert_ne!(world.issued().unwrap().key, key);
}

#[test]
fn a_certificate_without_a_route_is_revoked_at_once() {
    let mut world = rekeyed();
    world.command(deployment(&[])).unwrap();
    world.run_for(MINUTE);
    assert_eq!((world.issued(), world.orders.len()), (None, 1));
    assert_eq!(world.audited("certificate_revoked"), 1);
}

#[test]
fn a_name_that_a_wildcard_serves_needs_no_successor() {
    let name = format!("b.{DOMAIN}");
    let routes =
        [(name.as_str(), Challenge::Http), (WILDCARD, Challenge::Dns(PROVIDER.to_owned()))];
    let mut world = World::with(DIRECTORY, &["n1"], &routes[..1]);
    world.run_for(HOUR);
    world.command(deployment(&routes)).unwrap();
    world.run_for(HOUR);
    rekey(&mut world);
    world.run_for(MINUTE);
    assert_eq!(
        (world.audited("certificate_renewed"), world.audited("certificate_revoked")),
        (1, 2)
    );
}

#[test]
fn repeated_rekeys_stay_within_the_rate_limits() {
    let mut world = World::new(Settings::PRODUCTION, &["n1"]);
    for _ in 0..6 {
        world.run_for(HOUR);
        rekey(&mut world);
    }
    assert_eq!(
        (world.audited("certificate_renewed"), world.audited("certificate_revoked")),
        (3, 3)
    );
    world.run_for(7 * DAY);
    assert!(!is_rekeying(&world.state));
}

#[test]
fn a_next_key_that_a_second_rekey_finds_is_replaced_too() {
    let mut world = rekeyed();
    world.override_response = |call, _| matches!(call, Call::ChangeKey { .. }).then(silence);
    world.run_for(MINUTE);
    let exposed = SecretText::new(*next_keys(&world).first().unwrap());
    rekey(&mut world);
    world.override_response = |_, _| None;
    world.run_for(HOUR);
    assert!(next_keys(&world).len() == 2 && credentials(&world) != exposed);
    assert_eq!(world.audited("certificate_revoked"), 1);
}

#[test]
fn an_account_whose_key_change_keeps_failing_is_given_up() {
    let mut world = rekeyed();
    world.override_response = |call, _| matches!(call, Call::ChangeKey { .. }).then(silence);
    world.run_for(DAY);
    assert_eq!(world.orders.len(), 1);
    world.run_for(DAY + HOUR);
    assert!(warnings(&world).contains("somebody else may hold it (no answer)"));
    assert!(!is_rekeying(&world.state));
}

#[test]
fn a_revocation_is_retried_until_it_is_refused_or_the_certificate_expires() {
    for is_refused in [true, false] {
        let mut world = rekeyed();
        world.override_response = |call, _| matches!(call, Call::Revoke { .. }).then(silence);
        world.run_for(HOUR);
        let exposed = world.state.exposed_certificates.values().next().unwrap();
        assert!((10..30).contains(&exposed.failure.as_ref().unwrap().attempts));
        if is_refused {
            world.override_response = |call, _| matches!(call, Call::Revoke { .. }).then(refusal);
        } else {
            world.now += 90 * DAY;
        }
        world.run_for(HOUR);
        assert_eq!((is_rekeying(&world.state), world.audited("certificate_revoked")), (false, 0));
        assert_eq!(warnings(&world).contains("refuses to revoke"), is_refused);
    }
}
