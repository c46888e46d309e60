//! Tests of the records by which nodes remove the kept logs of a deleted deployment.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use jaco_model::command::{Command, Rescue, Step};
use jaco_model::entity::{Lineage, LogOutline, Recovery};
use jaco_model::{ErrorCode, level};
use jaco_state::LogErasure;

fn commands(name: &str, volumes: bool) -> [Command; 3] {
    [
        fixture::apply_command(name, vec![fixture::service("web", 0)]),
        Command::Delete { deployment: name.into(), volumes, purge: false },
        fixture::schedule(vec![Step::Purge { deployment: name.into() }]),
    ]
}

fn apply_and_delete(harness: &mut Harness, name: &str, volumes: bool) {
    for command in commands(name, volumes) {
        harness.run(command).expect("the deployment has no replicas");
    }
}

#[test]
fn only_a_deletion_with_volumes_is_recorded_and_only_from_its_level() {
    let mut harness = Harness::initialised();
    apply_and_delete(&mut harness, "shop", true);
    raise_level(&mut harness, level::FLOOR);
    apply_and_delete(&mut harness, "shop", false);
    assert!(harness.state.log_erasures.is_empty());
    apply_and_delete(&mut harness, "shop", true);
    let deleted_at = harness.state.position();
    apply_and_delete(&mut harness, "shop", false);
    assert_eq!(harness.state.log_erasures["shop"].before, deleted_at);
}

#[test]
fn the_oldest_record_makes_room() {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level::FLOOR);
    let mut state = harness.state;
    let names = (0..LogErasure::KEPT).map(|number| format!("a{number}"));
    for name in ["oldest".to_owned()].into_iter().chain(names) {
        for command in commands(&name, true) {
            let index = state.applied_index + 1;
            jaco_state::apply(&mut state, index, &fixture::envelope(index, 0, command));
        }
    }
    assert_eq!(state.log_erasures.len(), LogErasure::KEPT);
    assert!(!state.log_erasures.contains_key("oldest"));
}

#[test]
fn logs_alone_are_erased_only_while_their_deployment_is_gone() {
    let mut harness = Harness::initialised();
    let [apply, delete, _] = commands("shop", true);
    let erase = Command::EraseLogs { deployment: "shop".into() };
    assert_eq!(harness.run(delete.clone()).unwrap_err().code, ErrorCode::DeploymentNotFound);
    raise_level(&mut harness, level::FLOOR);
    assert_eq!(harness.run(delete).unwrap_err().code, ErrorCode::DeploymentNotFound);
    harness.run(erase.clone()).unwrap();
    let erased_at = harness.state.position();

    harness.run(apply).unwrap();
    assert_eq!(harness.run(erase).unwrap_err().code, ErrorCode::AlreadyExists);
    assert_eq!(harness.state.deployments["shop"].deleting, None);
    assert_eq!(harness.state.log_erasures["shop"].before, erased_at);
}

#[test]
fn an_index_from_before_a_rescue_keeps_its_epoch() {
    let mut state = Harness::initialised().state;
    let before = state.position();
    let recovery = Recovery {
        lineage: Lineage { epoch: 3, id: 1 },
        from: LogOutline { terms: vec![(1, before.index)], ..LogOutline::default() },
        ..jaco_fixtures::first_rescue()
    };
    let node = state.nodes.keys().next().unwrap().clone();
    let rescue = Rescue { node, raft_id: 99, recovery, reachable: [].into() };
    let index = before.index + 1;
    let envelope = fixture::envelope(index, 0, Command::Rescue(rescue.into()));
    jaco_state::apply(&mut state, index, &envelope).result.unwrap();
    assert_eq!(state.position_at(before.index), before);
    assert_eq!(state.position_at(index), state.position());
    assert_eq!(state.position_at(index + 1), state.position());
}
