//! Tests of the first node of a deployment's data, without the top-level keys.

use crate::world::{World, shop, specs};
use jaco_model::command::Command;
use jaco_model::entity::Desired;
use jaco_model::spec::DeploymentSpec;
use jaco_scheduler::Preview;
use proptest::prelude::*;
use std::collections::BTreeSet;

const DB: &str = "db image=postgres:17 volume=data";
const WEB: &str = "web image=shop volume=uploads";

/// Builds a revision. Its volume `uploads` is shared.
fn revision(services: &[&str]) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    services.iter().for_each(|service| specs::add(&mut spec, service));
    if let Some(uploads) = spec.volumes.get_mut("uploads") {
        uploads.shared = true;
    }
    spec
}

fn deploy(world: &mut World, services: &[&str]) {
    world.apply(revision(services)).unwrap();
    world.converge();
    let waiting = world.state.replicas.values().find(|replica| replica.waiting.is_some());
    assert!(waiting.is_none(), "{waiting:?}");
}

/// Returns three nodes that run these services.
fn deployed(services: &[&str]) -> World {
    let mut world = World::new(3);
    deploy(&mut world, services);
    world
}

/// Returns the hosts of the active instances of these services.
fn hosts(world: &World, services: &[&str]) -> BTreeSet<String> {
    let own = world.state.instances.values().filter(|instance| {
        instance.desired == Desired::Run && services.contains(&instance.service.as_str())
    });
    own.map(|instance| world.node_name(&instance.node)).collect()
}

fn only(host: &str) -> BTreeSet<String> {
    BTreeSet::from([host.to_owned()])
}

#[test]
fn each_kind_of_data_starts_on_one_node_and_services_without_data_spread() {
    let world = deployed(&[
        DB,
        "cache image=redis:8",
        "files image=files bind=/srv/files",
        "front image=nginx replicas=3",
        "queue image=queue anonymous=/queue",
        "web image=shop replicas=2 volume=uploads",
        "worker image=shop volume=uploads",
    ]);
    assert_eq!(hosts(&world, &["cache", "db", "files", "queue", "web", "worker"]).len(), 1);
    assert_eq!(hosts(&world, &["front"]).len(), 3);
}

#[test]
fn a_service_that_waits_for_a_dependency_counts_from_the_first_pass() {
    let world = deployed(&[DB, &format!("{WEB} after=db:healthy")]);
    assert_eq!(hosts(&world, &["db", "web"]).len(), 1);

    for host in ["a", "b", "c"] {
        let world = deployed(&[DB, &format!("{WEB} after=db:healthy hosts={host}")]);
        assert_eq!(hosts(&world, &["db", "web"]), only(host));
    }
}

#[test]
fn the_node_has_room_for_all() {
    for roomy in ["a", "b", "c"] {
        let mut world = World::new(3);
        world.change_node(roomy, |node| node.facts.capacity.cpu_milli = 8_000);
        let web = format!("{WEB} replicas=2 cpu=1500 after=db:healthy");
        deploy(&mut world, &[&format!("{DB} cpu=3000"), &web]);
        assert_eq!(hosts(&world, &["db", "web"]), only(roomy));
    }
}

#[test]
fn data_that_does_not_fit_together_spreads() {
    let obstacles = [("cpu=3000", "cpu=3000"), ("port=80", "port=80"), ("hosts=a", "hosts=b")];
    for (of_db, of_web) in obstacles {
        let (db, web) = (format!("{DB} {of_db}"), format!("{WEB} {of_web}"));
        let world = deployed(&[&db, &web, "wiki image=wiki volume=pages"]);
        assert_eq!(hosts(&world, &["db", "web", "wiki"]).len(), 3, "{of_db}");
    }
}

#[test]
fn a_later_service_joins_the_data_if_it_fits_there() {
    let db = format!("{DB} cpu=3000");
    let mut world = deployed(&[&db]);
    deploy(&mut world, &[&db, WEB]);
    assert_eq!(hosts(&world, &["db", "web"]).len(), 1);

    deploy(&mut world, &[&db, WEB, "wiki image=wiki volume=pages cpu=3000"]);
    assert_eq!(hosts(&world, &["db", "wiki"]).len(), 2);
}

#[test]
fn new_data_joins_the_volume_of_a_deleted_deployment() {
    for host in ["a", "b", "c"] {
        let mut world = deployed(&[&format!("{WEB} hosts={host}")]);
        world.send(Command::Delete { deployment: shop(), volumes: false, purge: false }).unwrap();
        world.converge();
        deploy(&mut world, &[DB, WEB]);
        assert_eq!(hosts(&world, &["db", "web"]), only(host));
    }
}

#[test]
fn a_cordoned_node_with_data_makes_no_service_wait() {
    let db = format!("{DB} hosts=a");
    let mut world = deployed(&[&db]);
    world.change_node("a", |node| node.schedulable = false);
    deploy(&mut world, &[&db, WEB]);
    assert_eq!(hosts(&world, &["db", "web"]).len(), 2);
}

#[test]
fn the_owner_of_a_namespace_starts_on_the_node_of_the_data() {
    let world = deployed(&[DB, "vpn image=vpn", &format!("{WEB} joins=vpn after=vpn")]);
    assert_eq!(hosts(&world, &["db", "vpn", "web"]).len(), 1);
}

/// The node of the other data is the fullest, so the number of instances alone would not spread them.
#[test]
fn services_of_one_repository_spread_whatever_their_tags() {
    let world = deployed(&[
        DB,
        "files image=files volume=files",
        "kv1 image=etcd:3.5 volume=one after=db:healthy",
        "kv2 image=docker.io/library/etcd:3.6 volume=two after=db:healthy",
        "kv3 image=etcd@sha256:0123 volume=three after=kv2:healthy",
        WEB,
    ]);
    assert_eq!(hosts(&world, &["kv1", "kv2", "kv3"]).len(), 3);
    assert_eq!(hosts(&world, &["db", "files", "web"]).len(), 1);
}

#[test]
fn replicas_with_data_of_their_own_and_global_services_spread() {
    let world = deployed(&[
        "kv image=etcd replicas=3 volume=own per_replica",
        "agent image=agent global volume=spool",
        DB,
        WEB,
    ]);
    assert_eq!(hosts(&world, &["kv"]).len(), 3);
    assert_eq!(hosts(&world, &["agent"]).len(), 3);
    assert_eq!(hosts(&world, &["db", "web"]).len(), 1);
}

#[test]
fn a_plan_names_the_node_that_the_apply_chooses() {
    let services = [DB, &format!("{WEB} after=db:healthy")];
    let request = crate::world::apply_request(revision(&services));
    let preview = Preview { request, without_nodes: Default::default() };
    let plan = jaco_scheduler::preview(&World::new(3).state, &preview).unwrap();
    let planned = BTreeSet::from_iter(plan.changes.into_iter().filter_map(|change| change.host));
    assert_eq!(planned.len(), 1);
    assert_eq!(planned, hosts(&deployed(&services), &["db", "web"]));
}

proptest! {
    /// Each service has a reservation in millicores, and may wait for the one before it.
    #[test]
    fn data_is_on_one_node_exactly_if_it_fits_there(
        services in prop::collection::vec((0..2_000_u64, any::<bool>()), 2..6),
    ) {
        let names = Vec::from_iter((0..services.len()).map(|index| format!("s{index}")));
        let mut lines = Vec::new();
        for (index, (cpu_milli, waits)) in services.iter().enumerate() {
            let name = &names[index];
            let mut line = format!("{name} image={name} volume={name} cpu={cpu_milli}");
            if *waits && index > 0 {
                line += &format!(" after={}:healthy", names[index - 1]);
            }
            lines.push(line);
        }
        let world = deployed(&Vec::from_iter(lines.iter().map(String::as_str)));

        let n_hosts = hosts(&world, &Vec::from_iter(names.iter().map(String::as_str))).len();
        let fits = services.iter().map(|(cpu_milli, _)| cpu_milli).sum::<u64>() <= 4_000;
        prop_assert_eq!(n_hosts, if fits { 1 } else { services.len().min(3) });
    }
}
