//! Tests of DNS-01: records propagate before validation and are removed afterwards.

use crate::fault_indexes;
use crate::world::{HOUR, World};
use jaco_acme_core::{AcmeCore, Call, CallFailure, CallResponse, Effect, Input};
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::level;
use jaco_model::spec::SecretText;
use proptest::prelude::*;
use std::sync::Arc;

fn count(world: &World, predicate: fn(&Call) -> bool) -> usize {
    world.calls.iter().filter(|(_, call)| predicate(call)).count()
}

proptest! {
    #[test]
    fn any_leaders_leave_one_certificate_and_no_record(
        crash_after_steps in fault_indexes(),
        lost_results in fault_indexes(),
        crash_during_calls in fault_indexes(),
    ) {
        let mut world = World::with_dns01();
        world.crash_after_steps = crash_after_steps;
        world.lost_results = lost_results;
        world.crash_during_calls = crash_during_calls;
        world.run_for(HOUR);
        prop_assert_eq!(world.orders.len(), 1);
        prop_assert_eq!(world.audited("certificate_issued"), 1);
        prop_assert!(world.records.is_empty(), "left behind: {:?}", world.records);
        prop_assert!(world.state.challenge_tokens.is_empty());
        let mut calls = world.calls.iter().map(|(_, call)| call);
        let validated = calls.position(|call| matches!(call, Call::StartValidation { .. }));
        let seen = world.calls.iter().position(|(_, call)| matches!(call, Call::Propagated(_)));
        prop_assert!(seen < validated, "validation started before the record had propagated");
    }
}

#[test]
fn a_record_that_does_not_propagate_fails_the_order() {
    let mut world = World::with_dns01();
    world.override_response = |call, n| match call {
        Call::Propagated(_) if n == 1 => {
            let detail = "ns1.example has nothing".to_owned();
            Some(Ok(CallResponse::Waiting { retry_after: None, detail }))
        }
        _ => None,
    };
    world.run_for(HOUR);
    let n_validations = count(&world, |call| matches!(call, Call::StartValidation { .. }));
    assert_eq!((world.orders.len(), n_validations), (2, 1), "only the second order was validated");
    assert_eq!(world.audited("certificate_failed"), 1);
    assert!(world.records.is_empty() && world.issued().is_some());
    let failed =
        world.state.audit().find(|event| event.kind.as_str() == "certificate_failed").unwrap();
    assert!(failed.payload["detail"].contains("ns1.example has nothing"), "{:?}", failed.payload);
}

#[test]
fn a_failing_provider_is_retried_and_then_reported() {
    let mut world = World::with_dns01();
    world.override_response = |call, _| match call {
        Call::Publish(_) => {
            Some(Err(CallFailure::Provider { detail: "the hook ended with 3".to_owned() }))
        }
        _ => None,
    };
    world.run_for(10 * 60_000);
    let failure = world.stored().unwrap().failure.clone().unwrap();
    assert_eq!((failure.class.as_str(), failure.attempts), ("dns", 1));
    assert_eq!(failure.detail, "the hook ended with 3");
    assert_eq!(count(&world, |call| matches!(call, Call::Publish(_))), 6);
}

#[test]
fn an_unknown_provider_is_reported_and_nothing_is_ordered() {
    let mut world = World::with_dns01();
    world.settings.providers.clear();
    world.run_for(HOUR);
    assert!(world.orders.is_empty());
    let failure = world.stored().unwrap().failure.clone().unwrap();
    assert!(failure.detail.contains("zone"), "{}", failure.detail);
}

/// A deployment's provider overrides a configured one of the same name, and every call carries its
/// secret.
#[test]
fn calls_carry_the_deployments_provider_and_secret() {
    let mut world = World::with_deployment_provider();
    world.settings.providers.clear();
    world.run_for(HOUR);
    assert_eq!((world.orders.len(), world.audited("certificate_issued")), (1, 1));
    assert!(world.records.is_empty(), "left behind: {:?}", world.records);
    let mut records = 0;
    for (_, call) in &world.calls {
        let (Call::Publish(record) | Call::Propagated(record) | Call::Unpublish(record)) = call
        else {
            continue;
        };
        let (provider, secret) = record.own.as_deref().unwrap();
        assert_eq!(provider.method.secret(), Some("credentials"));
        assert_eq!(secret.as_ref().map(SecretText::reveal), Some("hush"));
        assert!(!format!("{call:?}").contains("hush"));
        records += 1;
    }
    assert_eq!(records, 3, "published, seen and removed");
}

#[test]
fn a_provider_of_another_deployment_is_not_found() {
    let mut world = World::with_deployment_provider();
    let name = |name: &str| jaco_queries::deployment_dns_provider(&world.state, name).is_some();
    assert!(name("shop/zone"));
    for other in ["zone", "shop/other", "other/zone", "shop", "/zone", ""] {
        assert!(!name(other), "{other}");
    }
    world.state = jaco_state::State::default();
    assert!(jaco_queries::deployment_dns_provider(&world.state, "shop/zone").is_none());
}

/// If the CA reuses the token of a failed order, the record must stay.
#[test]
fn a_record_is_not_removed_under_an_order_that_needs_it() {
    let mut world = World::with_dns01();
    world.override_response = |call, n| match call {
        Call::Challenge { .. } => Some(Ok(CallResponse::Challenge {
            url: "challenge".to_owned(),
            token: "the-same".to_owned(),
            key_authorisation: String::new(),
            record: Some("digest".to_owned()),
        })),
        Call::Poll { .. } if n == 1 => {
            let kind = "dns".to_owned();
            let detail = "SERVFAIL".to_owned();
            Some(Ok(CallResponse::Invalid { kind, detail }))
        }
        _ => None,
    };
    world.run_for(HOUR);
    assert!(world.issued().is_some() && world.records.is_empty());
}

#[test]
fn nothing_is_ordered_until_the_driver_has_the_settings_of_the_cluster() {
    let mut world = World::with_dns01();
    let cluster = Arc::make_mut(world.state.cluster.as_mut().unwrap());
    cluster.feature_level = level::FLOOR;
    cluster.settings.insert("acme_ca".to_owned(), "https://private.example".to_owned());
    let now = Now { mono: Mono(0), wall: Wall(world.state.cluster_time().0) };
    let mut core = AcmeCore::new(world.settings.clone());
    core.step(now, Input::Leadership(Some(1)));
    assert!(core.step(now, Input::StateChanged(Arc::new(world.state.clone()))).is_empty());
    world.settings.directory = "https://private.example".to_owned();
    let configured = Input::Configured(world.state.acme_settings(), Box::new(world.settings));
    let effects = core.step(now, configured);
    let [Effect::Call { call: Call::NewAccount { directory, .. }, .. }] = effects.as_slice() else {
        panic!("{effects:?}");
    };
    assert_eq!(directory, "https://private.example");
}
