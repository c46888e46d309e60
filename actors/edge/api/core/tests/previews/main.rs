//! Compares previews with the changes that the real state machine and scheduler then make.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod anonymous_databases;
mod data_changes;
mod deletions;
mod file_systems;
mod first_start;
mod former_homes;
mod harmful_commits;
mod histories;
mod host_data;
mod images;
mod kept_data;
mod local_backups;
mod moved_tags;
mod outcome;
mod overlaps;
mod project_data;
mod replica_volumes;
mod retired_deployments;
mod retired_services;
mod undo;
mod upgrades;
mod visitors;
mod world;

use jaco_api_core::{Cancellation, Options, Scenario, plan};
use jaco_fixtures as fixtures;
use jaco_model::Millis;
use jaco_model::entity::NodeStatus;
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use outcome::Outcome;
use world::World;

fn web(replicas: u32) -> DeploymentSpec {
    let mode = ServiceMode::Replicated { replicas };
    fixtures::deployment("shop", &[ServiceSpec { mode, ..fixtures::service("web", &[]) }])
}

/// Returns the action that the plan of `spec` has for each replica.
fn actions(world: &World, spec: &DeploymentSpec, scenario: &Scenario) -> Vec<String> {
    let preview = plan(&world.state, &world.decide(spec, Options::default()), scenario).unwrap();
    let lines = Outcome::planned(&preview.plan).replicas.into_values();
    lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

#[test]
fn a_node_that_has_returned_adds_no_move_to_a_plan() {
    let mut world = World::new();
    world.apply(&web(3));
    world.set_status("c", NodeStatus::Down);
    world.settle();
    world.set_status("c", NodeStatus::Ready);
    world.settle();
    world.wait(Millis::secs(600));

    let with_history = DeploymentSpec { history: Some(3), ..web(3) };
    for spec in [web(3), with_history] {
        assert_eq!(actions(&world, &spec, &Scenario::default()), ["keep"; 3]);
    }
}

#[test]
fn unchanged_files_do_not_cause_the_move_off_a_node_that_is_down() {
    let mut world = World::new();
    world.apply(&web(3));
    let without_c = Scenario { without_nodes: ["c".into()].into(), ..Scenario::default() };
    assert!(actions(&world, &web(3), &without_c).contains(&"move".to_owned()));

    world.set_status("c", NodeStatus::Down);
    assert_eq!(actions(&world, &web(3), &Scenario::default()), ["keep"; 3]);
}

#[test]
fn a_forced_recreation_replaces_the_kept_replicas_and_creates_the_others() {
    let mut world = World::new();
    world.apply(&web(2));
    let forced = Scenario { force_recreate: true, ..Scenario::default() };
    assert_eq!(actions(&world, &web(2), &forced), ["recreate"; 2]);
    assert_eq!(actions(&world, &web(3), &forced), ["recreate", "recreate", "create"]);
}

#[test]
fn a_cancelled_plan_runs_no_further_pass() {
    let world = World::new();
    let decision = world.decide(&web(3), Options::default());
    let scenario = Scenario::default();
    plan(&world.state, &decision, &scenario).unwrap();
    scenario.cancellation.cancel();
    assert_eq!(plan(&world.state, &decision, &scenario).unwrap_err(), Cancellation::fault());
}

#[test]
fn a_plan_names_the_limit_of_a_revision_that_an_apply_would_meet() {
    let world = World::new();
    let objection = |n_services: usize| {
        let mut service = fixtures::service("web", &[]);
        service.container.environment.insert("TEXT".to_owned(), "x".repeat(100_000));
        let named = |n| ServiceSpec { name: format!("web{n}").as_str().into(), ..service.clone() };
        let spec = fixtures::deployment("shop", &Vec::from_iter((0..n_services).map(named)));
        let decision = world.decide(&spec, Options::default());
        plan(&world.state, &decision, &Scenario::default()).unwrap().objections.pop()
    };
    assert_eq!(objection(10), None);
    let message = objection(11).unwrap().message;
    assert!(message.starts_with("shop is too large: its revision would have 10"), "{message}");
    assert!(message.ends_with("KiB, and the limit is 1024 KiB"), "{message}");
}
