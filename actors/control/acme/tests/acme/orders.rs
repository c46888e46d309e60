//! Tests of orders against Pebble: wildcards, lost responses, bad nonces, ARI and preflight.

use crate::hooks::name_server_hook;
use crate::knot::{KEY, Knot, ZONE};
use crate::node::Providers;
use crate::pebble::Pebble;
use crate::rfc2136::{has_propagated, publisher, rfc2136_provider};
use crate::world::World;
use jaco_lab::PebbleOptions;
use jaco_model::command::AcmeChange;
use jaco_model::spec::{Challenge, DnsProvider, SecretText, TsigAlgorithm};
use std::collections::BTreeMap;

const DOMAIN: &str = "shop.example.test";
const WILDCARD: &str = "*.shop.example.test";

#[test]
fn a_wildcard_is_validated_by_dns_despite_leader_crashes() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    let dir = tempfile::tempdir().unwrap();
    let providers =
        BTreeMap::from([("hook".to_owned(), (name_server_hook(dir.path(), pebble.names()), None))]);
    let by_hook = || Challenge::Dns("hook".to_owned());
    let mut world = World::with(&pebble, &[(WILDCARD, by_hook())], providers);
    world.run(true);
    pebble.verify(&world.chain(WILDCARD), "any.shop.example.test");
    assert_eq!(world.n_orders(), 1, "new-order requests");
    // The record is removed after issuance.
    world.run_until(true, |state| state.challenge_tokens.is_empty());
}

/// Orders a domain and its wildcard through RFC 2136 updates. Pebble queries the same server.
fn prove_by_updates(make: impl FnOnce(&Pebble, &[(&str, Challenge)], Providers) -> World) {
    let knot = Knot::start("hmac-sha256");
    let names = Some(knot.server());
    let pebble = Pebble::start_with(PebbleOptions { names, sleep: 2, ..PebbleOptions::default() });
    let resolvers = vec![knot.server()];
    let provider =
        DnsProvider { resolvers, ..rfc2136_provider(knot.server(), TsigAlgorithm::HmacSha256) };
    let publisher = publisher(&knot, &provider, KEY);
    let key = Some(SecretText::new(KEY));
    let by_updates = || Challenge::Dns("zone".to_owned());
    let wildcard = format!("*.{ZONE}");
    let routes = [(ZONE, by_updates()), (wildcard.as_str(), by_updates())];
    let mut world = make(&pebble, &routes, Providers::from([("zone".to_owned(), (provider, key))]));
    world.run(false);
    pebble.verify(&world.chain(ZONE), ZONE);
    pebble.verify(&world.chain(&wildcard), &format!("any.{ZONE}"));
    assert_eq!(world.n_orders(), 2, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued", "certificate_issued"]);
    world.run_until(false, |state| state.challenge_tokens.is_empty());
    let records = world.changes().iter().filter_map(|change| match change {
        AcmeChange::Challenge { record, .. } => record.as_ref(),
        _ => None,
    });
    let records: Vec<&String> = records.collect();
    assert_eq!(records.len(), 2, "both use DNS-01");
    for record in records {
        let name = format!("_acme-challenge.{ZONE}");
        assert!(!has_propagated(&publisher, &name, record), "{record} is removed");
    }
}

#[test]
fn a_domain_and_its_wildcard_are_validated_through_rfc2136() {
    prove_by_updates(World::with);
}

#[test]
fn a_deployment_can_use_its_own_dns_provider() {
    prove_by_updates(|pebble, routes, own| World::with_deployment_providers(pebble, routes, &own));
}

#[test]
fn an_order_whose_url_was_lost_is_recovered() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.crash_during(&["new-order"]);
    world.run(false);
    pebble.verify(&world.chain(DOMAIN), DOMAIN);
    assert_eq!((world.n_orders(), world.n_leaders()), (1, 2), "orders and leaders");
    assert_eq!(world.audited(), ["certificate_issued"]);
}

#[test]
fn nine_of_ten_nonces_may_be_rejected() {
    let pebble = Pebble::start_with(PebbleOptions { bad_nonces: 90, ..PebbleOptions::default() });
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run(false);
    pebble.verify(&world.chain(DOMAIN), DOMAIN);
    assert_eq!(world.n_orders(), 1, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued"], "no attempt was lost");
}

#[test]
fn the_cas_renewal_window_is_stored() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run_until(false, |state| {
        let advice = state.certificates.get(DOMAIN).and_then(|stored| stored.ari.as_ref());
        advice.is_some_and(|advice| advice.window.is_some() && advice.id.contains('.'))
    });
    let state = world.state();
    let window = state.certificates[DOMAIN].ari.as_ref().unwrap().window.clone().unwrap();
    assert!(window.start <= window.chosen_at && window.chosen_at < window.end, "{window:?}");
}

#[test]
fn a_domain_without_an_address_is_not_ordered() {
    let pebble = Pebble::start_with(PebbleOptions::default());
    pebble.names().post("set-default-ipv4", &serde_json::json!({ "ip": "" })).unwrap();
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run_until(false, |state| {
        state.certificates.get(DOMAIN).is_some_and(|stored| stored.failure.is_some())
    });
    let row = jaco_reports::certificate(&world.state(), DOMAIN);
    assert_eq!((row.state, world.n_orders()), ("preflight_failed", 0));
    assert!(row.last_error.unwrap_or_default().contains("does not resolve"));
}
