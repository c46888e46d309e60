//! Rollouts whose instances accept no connections on the port of a route.

use crate::world::{World, apply_request, shop, specs};
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, InstanceReport};
use jaco_model::entity::{Desired, InstanceState, RolloutState, RoutePorts};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_reports::{awaited_route_port, awaits_route_rollout, route_port_warnings};
use jaco_scheduler::{Preview, preview};
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns true if a wait had to last until the first pass because of the routes.
fn apply(world: &mut World, services: &str, ports: &[u16]) -> bool {
    world.advance(Duration::from_secs(1));
    world.apply(spec(services, ports)).unwrap();
    let is_awaited = awaits_route_rollout(&world.state, &shop());
    world.pass();
    assert!(!awaits_route_rollout(&world.state, &shop()));
    is_awaited
}

fn spec(services: &str, ports: &[u16]) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    for service in services.split("; ") {
        specs::add(&mut spec, service);
    }
    spec.routes = fixtures::routes_to_ports("web", ports).into();
    spec
}

fn found(open: &[u16], closed: &[u16], listener: &str) -> RoutePorts {
    RoutePorts {
        open: open.iter().copied().collect(),
        closed: closed.iter().copied().collect(),
        listeners: Some(vec![listener.parse().unwrap()]),
        is_overdue: true,
        passes_checks: false,
    }
}

/// Reports for the newest instance of `web`, which is ready unless it has a fault.
fn report(world: &mut World, found: RoutePorts, fault: Option<Fault>) {
    report_for(world, "web", found, fault);
}

fn report_for(world: &mut World, service: &str, found: RoutePorts, fault: Option<Fault>) {
    let instance = world
        .state
        .instances
        .values()
        .filter(|instance| instance.service.as_str() == service)
        .max_by_key(|instance| instance.id.generation)
        .unwrap()
        .clone();
    let state = if fault.is_some() { InstanceState::Starting } else { InstanceState::Running };
    let now = WallMs(world.clock().wall.0);
    let report = InstanceReport {
        fault,
        container_id: Some(instance.id.to_string()),
        started_at: Some(now),
        route_ports: Some(Box::new(found)),
        ..fixtures::instance_report(instance.id.clone(), state, now)
    };
    let node = instance.node.clone();
    world.send(Command::Report { node, instances: vec![report], volumes: Vec::new() }).unwrap();
    world.pass();
}

fn rollout(world: &World) -> RolloutState {
    world.state.rollouts[&(shop(), "web".into())].state
}

#[test]
fn a_first_deployment_fails_until_one_of_its_ports_opens() {
    let mut world = World::new(1);
    apply(&mut world, "web", &[80, 9]);
    let closed = found(&[], &[80, 9], "127.0.0.1:80");
    report(&mut world, RoutePorts { is_overdue: false, ..closed.clone() }, None);
    world.converge();
    assert_eq!(rollout(&world), RolloutState::InProgress);
    let awaited = awaited_route_port(&world.state, &shop(), &"web".into()).unwrap();
    assert!(awaited.message.ends_with("listens on 127.0.0.1:80"), "{awaited}");
    report(&mut world, closed, None);
    assert_eq!(rollout(&world), RolloutState::Paused);
    let reason = world.state.rollouts.values().find_map(|rollout| rollout.reason.clone()).unwrap();
    assert!(reason.message.ends_with("listens on 127.0.0.1:80"), "{reason}");
    report(&mut world, found(&[80], &[9], "0.0.0.0:80"), None);
    world.converge();
    assert_eq!(rollout(&world), RolloutState::Completed);
}

#[test]
fn a_change_of_routes_fails_only_if_visitors_were_served() {
    for (ports, result, end) in [
        (vec![81], found(&[80], &[81], "0.0.0.0:80"), RolloutState::Aborted),
        (vec![81], found(&[80, 81], &[], "0.0.0.0:80"), RolloutState::Completed),
        (vec![80, 81], found(&[80], &[81], "0.0.0.0:80"), RolloutState::Completed),
    ] {
        let mut world = World::new(1);
        apply(&mut world, "web", &[80]);
        report(&mut world, found(&[80], &[], "0.0.0.0:80"), None);
        world.converge();
        assert!(apply(&mut world, "web", &ports));
        assert_eq!(rollout(&world), RolloutState::InProgress);
        report(&mut world, result, None);
        assert_eq!(rollout(&world), end, "{ports:?}");
    }
}

#[test]
fn a_working_route_that_moves_to_a_closed_port_of_another_service_is_rolled_back() {
    let open = found(&[80], &[], "0.0.0.0:80");
    let closed = found(&[], &[80], "127.0.0.1:80");
    for (before, after, old, new, is_rolled_back) in [
        ("web; app", "web; app", &open, &closed, true),
        ("web; app", "web; app", &open, &open, false),
        ("web; app", "web; app", &found(&[], &[80], "127.0.0.1:9"), &closed, false),
        ("web", "web; app", &open, &closed, true),
        ("web", "app", &open, &closed, true),
        ("web", "app", &open, &open, false),
    ] {
        let mut world = World::new(1);
        apply(&mut world, before, &[80]);
        report(&mut world, old.clone(), None);
        world.converge();
        world.advance(Duration::from_secs(1));
        let routes = fixtures::routes_to_ports("app", &[80]);
        world.apply(DeploymentSpec { routes: routes.into(), ..spec(after, &[]) }).unwrap();
        world.pass();
        report_for(&mut world, "app", new.clone(), None);
        world.converge();
        let restored = world.state.current(&shop()).unwrap().restored_from;
        assert_eq!(restored.is_some(), is_rolled_back, "{before} to {after}: {old:?}, {new:?}");
    }
}

/// Takes a stop-first update to the start of the new instance.
fn stop_the_old_instance(world: &mut World) {
    for _ in 0..2 {
        let old = world.state.instances.values().next().unwrap().clone();
        let new = world.state.instances.values().next_back().unwrap().id.clone();
        if old.desired == Desired::Stop {
            world.report(&old.id, InstanceState::Stopped, None, 0);
        } else {
            world.report(&new, InstanceState::Pending, None, 0);
        }
        world.pass();
    }
}

#[test]
fn an_update_with_data_is_rolled_back_if_it_has_nothing_to_migrate() {
    let unchanged = "web volume=data file=1";
    for (update, command, end) in [
        ("web volume=data file=1 env=debug:1", None, RolloutState::Aborted),
        ("web volume=data file=1 secret=token", None, RolloutState::Aborted),
        ("web volume=data file=1 image=2", None, RolloutState::Paused),
        (unchanged, Some(vec!["migrate".to_owned()]), RolloutState::Paused),
        ("web volume=data file=2", None, RolloutState::Paused),
        ("web volume=data volume=older file=1", None, RolloutState::Paused),
    ] {
        let mut world = World::new(1);
        apply(&mut world, unchanged, &[]);
        world.converge();
        let mut spec = spec(update, &[]);
        spec.services.get_mut("web").unwrap().container.command = command;
        world.advance(Duration::from_secs(1));
        world.apply(spec).unwrap();
        world.pass();
        stop_the_old_instance(&mut world);
        let timeout = Fault::new(ErrorCode::StartTimeout, "not ready");
        report(&mut world, RoutePorts::default(), Some(timeout));
        assert_eq!(rollout(&world), end, "{update}");
    }
}

#[test]
fn an_update_with_data_is_rolled_back_only_if_its_start_is_over() {
    for (listener, passes_checks, end) in [
        ("127.0.0.1:80", false, RolloutState::Aborted),
        ("0.0.0.0:3000", true, RolloutState::Aborted),
        ("127.0.0.1:5432", false, RolloutState::Paused),
    ] {
        let mut world = World::new(1);
        apply(&mut world, "web volume=data", &[80]);
        world.converge();
        apply(&mut world, "web volume=data image=2", &[80]);
        stop_the_old_instance(&mut world);
        let result = RoutePorts { passes_checks, ..found(&[], &[80], listener) };
        report(&mut world, result, Some(Fault::new(ErrorCode::StartTimeout, "not ready")));
        assert_eq!(rollout(&world), end, "{listener}");
    }
}

#[test]
fn a_slow_first_start_and_the_host_of_a_sidecar_only_get_a_warning() {
    for (services, listener, end) in [
        ("web", "127.0.0.1:5432", RolloutState::Completed),
        ("web", "0.0.0.0:3000", RolloutState::Paused),
        ("web; app joins=web", "0.0.0.0:3000", RolloutState::Completed),
    ] {
        let mut world = World::new(1);
        apply(&mut world, services, &[80]);
        report(&mut world, found(&[], &[80], listener), None);
        world.converge();
        assert_eq!(rollout(&world), end, "{services} on {listener}");
        let warnings = route_port_warnings(&world.state, &shop());
        assert!(warnings[0].message.ends_with(listener), "{warnings:?}");
    }
}

/// The program may listen only once the dependent service has started.
#[test]
fn a_first_start_meets_service_healthy_while_its_port_is_closed() {
    let mut world = World::new(1);
    apply(&mut world, "web; worker after=web:healthy", &[80]);
    assert_eq!(world.placed().len(), 1);
    report(&mut world, RoutePorts { closed: [80].into(), ..RoutePorts::default() }, None);
    world.converge();
    assert_eq!((rollout(&world), world.placed().len()), (RolloutState::InProgress, 2));
}

#[test]
fn a_dry_run_goes_on_past_a_changed_port() {
    let mut world = World::new(1);
    apply(&mut world, "web; worker after=web", &[80]);
    world.converge();
    report(&mut world, found(&[80], &[], "0.0.0.0:80"), None);
    let request = apply_request(spec("web; worker after=web image=2", &[81]));
    let plan = preview(&world.state, &Preview { request, without_nodes: BTreeSet::new() }).unwrap();
    let worker = plan.changes.iter().find(|change| change.service == "worker").unwrap();
    assert!(worker.order.is_some(), "{plan:?}");
}
