//! Property tests that the users of the model of data agree with each other.

use crate::manifests::{Service, any_services, compile, compose};
use crate::world::{World, data, shop};
use jaco_fixtures::data as fixtures;
use jaco_model::command::{DataChange, NewRestore};
use jaco_model::entity::{Desired, RestoreOptions};
use jaco_model::spec::{Capture, DeploymentSpec, ServiceMode};
use jaco_model::view::ProblemKind;
use jaco_model::{NodeId, WallMs};
use jaco_state::{DataGroup, State};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

const HOSTS: [&str; 3] = ["a", "b", "c"];
const WEEK_MS: u64 = 7 * 86_400_000;

fn cluster() -> World {
    let mut world = World::with_ipam(HOSTS.len(), None);
    world.send(fixtures::change(DataChange::StoreTarget(fixtures::target("offsite")))).unwrap();
    world
}

/// Compiles the services without the keys of backups, which `validate` could refuse.
fn without_backups(services: &[Service]) -> DeploymentSpec {
    let mut plain = services.to_vec();
    for service in plain.iter_mut().filter(|service| !service.keys.starts_with("on_node_loss")) {
        service.keys = "";
    }
    compile(&compose(&plain)).spec.unwrap()
}

/// Builds the spec that the services would have if `validate` refused nothing.
fn unchecked(services: &[Service]) -> DeploymentSpec {
    let mut spec = without_backups(services);
    for (service, Service { keys, .. }) in spec.services.values_mut().zip(services) {
        if keys.starts_with("backup") {
            service.backup = Some(fixtures::backup_spec("offsite"));
        } else if keys.starts_with("capture: {tar") {
            service.capture = Some(Capture::Tar { command: Vec::new(), into: "/mount0".into() });
        } else if keys.starts_with("capture: stop") {
            service.capture = Some(Capture::Stop { max_pause: Capture::MAX_STOP });
        }
    }
    spec
}

/// Runs single replicas of the services, and gives each group a backup.
fn backed_up_singles(services: &[Service]) -> World {
    let mut spec = without_backups(services);
    spec.services.retain(|_, service| service.mode == ServiceMode::Replicated { replicas: 1 });
    let groups = jaco_model::data::linked_services(&spec);
    for name in Vec::from_iter(groups.iter().map(|group| group[0].name.clone())) {
        spec.services.get_mut(&name).unwrap().backup = Some(fixtures::backup_spec("offsite"));
    }
    let mut world = cluster();
    world.apply(spec).unwrap();
    world.converge();
    world
}

/// Restores each group onto a host, unless that is refused.
fn restore_all(world: &mut World, host: &str) {
    for group in world.state.groups_of(&shop()) {
        let parts = group.parts.into_iter().map(|(part, _)| part).collect();
        let restore = NewRestore {
            group: group.key.clone(),
            member: None,
            target: "offsite".to_owned(),
            from: group.key,
            backup: fixtures::backup(WallMs(0), parts),
            node: world.node_id(host),
            options: RestoreOptions::default(),
            replay: None,
        };
        drop(world.send(fixtures::change(DataChange::Restore(restore))));
    }
    while data::work(world, false) {
        world.converge();
    }
}

fn nodes_of_scheduler(state: &State, group: &DataGroup) -> BTreeSet<NodeId> {
    let instances = state.instances.values().filter(|instance| instance.desired == Desired::Run);
    let own = instances.filter(|instance| group.services.contains(&instance.service));
    own.map(|instance| instance.node.clone()).collect()
}

fn node_of_backup(world: &mut World, group: &DataGroup) -> NodeId {
    world.send(fixtures::change(DataChange::BackUp { group: group.key.clone() })).unwrap();
    world.state.open_operation(&group.key).unwrap().node.clone()
}

/// Returns the advice of `why` for a group's overdue backup while all nodes are down.
fn advice_of_why(world: &mut World, group: &DataGroup) -> String {
    for host in HOSTS {
        world.set_alive(host, false);
    }
    let later = WallMs(world.clock().wall.0 + WEEK_MS);
    let problems = jaco_why::backup_problems(&Arc::new(world.state.clone()), later);
    for host in HOSTS {
        world.set_alive(host, true);
    }
    let overdue = problems.into_iter().find(|problem| {
        problem.kind == ProblemKind::BackupOverdue && problem.subject == group.key.to_string()
    });
    overdue.unwrap().hint.unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    /// `validate` also refuses a backup that would have no files, which is no rule of the state.
    #[test]
    fn validate_finds_the_conflicts_of_the_state_machine_and_no_others(services in any_services()) {
        let outcome = compile(&compose(&services));
        let errors = &outcome.problems.errors;
        let has_conflict = errors.iter().any(|error| error.message.contains("shares its data"));
        let applied = cluster().apply(unchecked(&services));
        prop_assert_eq!(has_conflict, applied.is_err(), "{:?} and {:?}", errors, applied);
        if errors.is_empty() {
            prop_assert_eq!(cluster().apply(outcome.spec.unwrap()).err(), None);
        }
    }

    #[test]
    fn the_scheduler_a_backup_and_why_name_the_same_node(
        services in any_services(),
        restored_on in prop::option::of(prop::sample::select(&HOSTS[..])),
    ) {
        let mut world = backed_up_singles(&services);
        if let Some(host) = restored_on {
            restore_all(&mut world, host);
        }
        for group in world.state.groups_of(&shop()) {
            let node = node_of_backup(&mut world, &group);
            prop_assert_eq!(nodes_of_scheduler(&world.state, &group), BTreeSet::from([node.clone()]));
            let advice = advice_of_why(&mut world, &group);
            let expected = format!("bring back {},", world.node_name(&node));
            prop_assert!(advice.starts_with(&expected), "{}", advice);
        }
    }
}
