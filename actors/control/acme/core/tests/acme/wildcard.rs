//! Tests of domains covered by a wildcard certificate, which get their own only when needed.

use crate::world::{DAY, HOUR, PROVIDER, START, WILDCARD, World};
use jaco_acme_core::{Call, CallFailure};
use jaco_ingress_core::{Effect, IngressCore, Input, Settings, Table};
use jaco_kit_core::{Core, Now};
use jaco_model::NodeId;
use jaco_model::entity::Certificate;
use jaco_model::spec::Challenge;
use std::sync::Arc;
use std::time::Duration;

const DIRECTORY: &str = "https://ca.example/dir";
const NAME: &str = "b.a.example";

fn world() -> World {
    let routes = [
        (WILDCARD, Challenge::Dns(PROVIDER.to_owned())),
        (NAME, Challenge::Http),
        ("deep.b.a.example", Challenge::Http),
    ];
    World::with(DIRECTORY, &["n1"], &routes)
}

fn ordered(world: &World, name: &str) -> usize {
    world.orders.iter().filter(|(domain, _)| domain == name).count()
}

fn table(world: &World) -> Arc<Table> {
    let retry = Duration::from_secs(5);
    let me = NodeId::from("n1");
    let mut core = IngressCore::new(Settings { me, http: Vec::new(), https: Vec::new(), retry });
    let state = Arc::new(world.state.clone());
    let effects = core.step(Now::default(), Input::StateChanged(state));
    let served = effects.into_iter().find_map(|effect| match effect {
        Effect::Serve(table) => Some(table),
        _ => None,
    });
    served.unwrap()
}

#[test]
fn the_wildcards_certificate_serves_names_and_none_is_ordered_for_them() {
    let mut world = world();
    world.run_for(HOUR);
    assert_eq!((ordered(&world, WILDCARD), ordered(&world, NAME)), (1, 0));
    assert_eq!(ordered(&world, "deep.b.a.example"), 1, "two labels below it");
    let table = table(&world);
    let certificate =
        |domain| table.virtual_hosts.get(domain).unwrap().certificate.clone().unwrap();
    assert!(certificate(NAME) == certificate(WILDCARD));
    assert!(certificate("deep.b.a.example") != certificate(WILDCARD));
    world.run_for(200 * DAY);
    assert_eq!(ordered(&world, NAME), 0, "the wildcard is renewed");
}

#[test]
fn names_get_their_own_before_a_wildcard_ends_that_is_not_renewed() {
    let mut world = world();
    world.run_for(HOUR);
    world.override_response = |call, _| match call {
        Call::Publish(_) => Some(Err(CallFailure::Provider { detail: "no zone".to_owned() })),
        _ => None,
    };
    world.run_for(80 * DAY);
    assert_eq!(ordered(&world, NAME), 0, "too early");
    world.run_for(4 * DAY);
    let issued = world.state.certificates[NAME].issued.clone().unwrap();
    let left = START + HOUR + 90 * DAY - issued.issued_at.0;
    assert!(left > 6 * DAY, "{} days before the end", left / DAY);
    let served = table(&world).virtual_hosts.get(NAME).unwrap().certificate.clone().unwrap();
    assert_eq!(served.key_pem, issued.key.reveal());
}

#[test]
fn names_do_not_wait_for_a_failing_wildcard() {
    let mut world = world();
    world.override_response = |call, _| match call {
        Call::Publish(_) => Some(Err(CallFailure::Provider { detail: "no zone".to_owned() })),
        _ => None,
    };
    world.run_for(HOUR);
    assert_eq!(ordered(&world, NAME), 1);
    assert!(world.state.certificates[NAME].issued.is_some());
}

/// A domain may still have its own certificate from before the wildcard was added.
#[test]
fn a_certificate_of_its_own_is_served_while_it_ends_later() {
    let mut world = world();
    world.run_for(HOUR);
    let stored = world.state.certificates[WILDCARD].issued.clone().unwrap();
    let mut own = stored.clone();
    own.chain = "own".to_owned();
    for (days, is_own) in [(1, true), (-1, false)] {
        own.not_after.0 = stored.not_after.0.wrapping_add_signed(days * DAY as i64);
        let issued = Some(own.clone());
        let certificate = Certificate { domain: NAME.to_owned(), issued, ..Certificate::default() };
        world.state.certificates.insert(NAME.to_owned(), Arc::new(certificate));
        let served = table(&world).virtual_hosts.get(NAME).unwrap().certificate.clone().unwrap();
        assert_eq!(served.chain_pem == "own", is_own, "{days}");
    }
}
