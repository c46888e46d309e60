//! Tests of the records by which nodes remove the kept logs of a deleted deployment.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use jaco_model::command::{Command, Step};
use jaco_model::level;
use jaco_state::LogErasure;

fn commands(name: &str, volumes: bool) -> [Command; 3] {
    [
        fixture::apply_command(name, vec![fixture::service("web", 0)]),
        Command::Delete { deployment: name.into(), volumes },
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
    raise_level(&mut harness, level::LOG_ERASURES);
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
    raise_level(&mut harness, level::LOG_ERASURES);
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
fn a_deployment_that_is_gone_is_deleted_again_only_for_its_logs() {
    let mut harness = Harness::initialised();
    let delete = |volumes| Command::Delete { deployment: "shop".into(), volumes };
    harness.run(delete(true)).unwrap_err();
    raise_level(&mut harness, level::LOG_ERASURES);
    harness.run(delete(false)).unwrap_err();
    harness.run(delete(true)).unwrap();
    assert_eq!(harness.state.log_erasures["shop"].before, harness.state.position());
}
