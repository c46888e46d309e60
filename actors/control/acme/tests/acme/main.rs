//! Tests of the ACME core and driver together, against Pebble (a real CA) and mocks on loopback.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod account_binding;
mod address_records;
mod cloud_providers;
mod faults;
mod hooks;
mod knot;
mod mock_ca;
mod node;
mod orders;
mod pebble;
mod preflight;
mod rekey;
mod renewal;
mod rfc2136;
mod world;

use jaco_traces::Tracer;
use pebble::Pebble;
use std::time::Duration;
use world::World;

const DOMAIN: &str = "shop.example.test";

#[test]
fn a_domain_gets_one_certificate_of_one_order() {
    let pebble = Pebble::start();
    Tracer::new(0.0, 1).install();
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run(false);
    // This tracer has no exporter, so a flush fails once it holds a span.
    assert!(Tracer::installed().unwrap().flush(Duration::ZERO).is_err(), "no step has a span");
    pebble.verify(&world.chain(DOMAIN), DOMAIN);
    assert_eq!(world.n_orders(), 1, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued"]);
    world.assert_idle();
    assert_eq!(world.n_orders(), 1, "no second order");
}

#[test]
fn leader_crashes_after_every_step_yield_one_order_and_certificate() {
    let pebble = Pebble::start();
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.run(true);
    pebble.verify(&world.chain(DOMAIN), DOMAIN);
    assert!(world.n_leaders() >= 6, "{} leaders", world.n_leaders());
    assert_eq!(world.n_orders(), 1, "new-order requests");
    assert_eq!(world.audited(), ["certificate_issued"]);
}

#[test]
fn many_domains_are_ordered_each_once() {
    let pebble = Pebble::start();
    let domains: Vec<String> = (0..15).map(|n| format!("d{n}.example.test")).collect();
    let domains: Vec<&str> = domains.iter().map(String::as_str).collect();
    let mut world = World::new(&pebble, &domains);
    world.run(false);
    for domain in &domains {
        pebble.verify(&world.chain(domain), domain);
    }
    assert_eq!(world.n_orders(), 15, "new-order requests");
    assert!(world.max_concurrent_orders() <= 10, "{} at a time", world.max_concurrent_orders());
}

#[test]
fn a_domain_that_points_elsewhere_fails_with_the_cas_error() {
    let pebble = Pebble::start();
    let mut world = World::new(&pebble, &[DOMAIN]);
    world.fail_challenges();
    world.run_until(false, |state| {
        state.certificates.get(DOMAIN).is_some_and(|stored| stored.failure.is_some())
    });
    let rows = jaco_reports::certificates(&world.state());
    assert_eq!((rows.len(), rows[0].state), (1, "backoff"));
    let detail = rows[0].last_error.clone().unwrap_or_default();
    assert!(detail.contains("unauthorized"), "{detail}");
    assert_eq!(world.audited(), ["certificate_failed"]);
}
