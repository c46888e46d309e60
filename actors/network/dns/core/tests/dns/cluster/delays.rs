//! Tests of the names of a database during a planned stop.

use super::{Cluster, WEB, service};
use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono};
use jaco_model::command::{Command, Step};
use jaco_model::entity::InstanceState;
use jaco_model::level;
use std::sync::Arc;

const VPN: &str = "10.81.0.3";

/// Returns a cluster whose `db` with this image is ready, and the answer for its name.
fn serving(image: &str) -> (Cluster, String) {
    let mut cluster = Cluster::new();
    for id in ["n1", "n2"] {
        let node = Arc::make_mut(cluster.state.nodes.get_mut(id).unwrap());
        node.facts.version = level::first_version(level::FLOOR);
    }
    cluster.command(Command::raise_level(level::FLOOR));
    let mut db = service("db", &["_default"], Some("sql"));
    db.container.image = image.to_owned();
    let mut vpn = service("vpn", &["_default"], None);
    vpn.container.security.cap_add.push("NET_ADMIN".to_owned());
    let services = [db, vpn, service("web", &["_default"], None)];
    cluster.apply("webshop", &[("_default", None)], &services);
    for (name, address) in [("web", WEB), ("vpn", VPN), ("db", "10.81.0.4")] {
        let replica = format!("webshop-{name}-0");
        cluster.place(&replica, "n1");
        cluster.report(&replica, InstanceState::Running, &[("_default", address)]);
    }
    cluster.deliver_state();
    let answer = cluster.resolve(WEB, "db A");
    assert!(!is_empty(&answer) && !answer.contains("10.81.0.4 "), "{answer}");
    (cluster, answer)
}

/// Leaves the slot of `db` without an instance.
fn stop_database(cluster: &mut Cluster) {
    let instance = "webshop-db-0.g1".parse().unwrap();
    cluster.command(fixtures::schedule(vec![Step::Retire { instance }]));
    cluster.report("webshop-db-0", InstanceState::Stopped, &[]);
    cluster.deliver_state();
}

fn is_empty(answer: &str) -> bool {
    answer.starts_with("NOERROR | SOA")
}

#[test]
fn a_database_without_an_instance_keeps_its_slot_address_for_thirty_seconds() {
    let (mut cluster, slot_address) = serving("postgres:17");
    stop_database(&mut cluster);
    let end = cluster.now + 30_000;
    assert_eq!(cluster.core.deadline(), Some(Mono(end)));
    cluster.wake_at(end - 1);
    cluster.deliver_state();
    for question in ["db A", "sql A", "db.webshop A"] {
        assert_eq!(cluster.resolve(WEB, question), slot_address, "{question}");
    }
    assert!(is_empty(&cluster.resolve(WEB, "tasks.db A")));
    assert!(is_empty(&cluster.resolve(VPN, "db A")), "it cannot use slot addresses");
    cluster.wake_at(end);
    assert!(is_empty(&cluster.resolve(WEB, "db A")));
    assert_eq!(cluster.deliver_state(), 0, "the same stop begins no other delay");
}

#[test]
fn another_service_without_an_instance_has_no_address() {
    let (mut cluster, _) = serving("shop:1");
    stop_database(&mut cluster);
    assert!(is_empty(&cluster.resolve(WEB, "db A")));
}
