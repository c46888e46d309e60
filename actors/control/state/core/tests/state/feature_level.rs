//! Tests that the feature level never decreases, and rises only if all nodes support it.

use crate::fixture::{Harness, START, envelope, init, node};
use jaco_model::command::{Command, Reply};
use jaco_model::entity::{NodeFacts, NodeStatus};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::State;

const DAY: u64 = 86_400_000;

fn run(state: &mut State, at: u64, command: Command) -> Result<Reply, Fault> {
    let index = state.applied_index + 1;
    let envelope = envelope(index, at, command);
    jaco_state::apply(state, index, &envelope).result
}

fn report(version: &str) -> Command {
    Command::ReportNode {
        node: NodeId::from("n1"),
        status: NodeStatus::Ready,
        facts: Box::new(NodeFacts { version: version.to_owned(), ..node("n1", "alpha").facts }),
    }
}

/// Returns a cluster of one node at `level`.
pub(crate) fn at_level(level: u32) -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level);
    harness
}

/// Upgrades the only node and raises the level.
pub(crate) fn raise_level(harness: &mut Harness, level: u32) {
    harness.run(report(&jaco_model::level::first_version(level))).expect("the node exists");
    harness.run(Command::raise_level(level)).expect("the node supports the level");
}

#[test]
fn the_level_waits_for_the_last_member_and_never_goes_back() {
    let mut state = State::default();
    run(&mut state, 0, init(10)).unwrap();
    let raise = || Command::raise_level(5);
    run(&mut state, 1, report("v0.1.0")).unwrap();
    let rejected = run(&mut state, 2, raise()).unwrap_err();
    assert_eq!((rejected.code, rejected.detail("hosts")), (ErrorCode::VersionSkew, Some("alpha")));
    assert!(rejected.message.contains("v0.5.0"), "{rejected}");
    assert_eq!((state.feature_level(), state.level_rises_at()), (1, None));

    run(&mut state, 3, report("v0.5.0")).unwrap();
    run(&mut state, 500, report("v0.5.1")).unwrap();
    assert_eq!(state.level_rises_at(), Some(WallMs(START + 3 + DAY)));
    // After a restore, the delay counts from the time of the snapshot.
    let restored = State::from_sections(&state.to_sections()).unwrap();
    assert_eq!(restored.level_rises_at(), Some(WallMs(START + 500 + DAY)));

    run(&mut state, 600, raise()).unwrap();
    run(&mut state, 601, Command::raise_level(1)).unwrap();
    assert_eq!((state.feature_level(), state.level_rises_at()), (5, None));
}

#[test]
fn the_automatic_raise_follows_a_clock_that_is_set_back() {
    let mut harness = Harness::initialised();
    harness.run(report("v0.5.0")).unwrap();
    harness.run(Command::SetClockBack { to: WallMs(START - DAY) }).unwrap();
    assert_eq!(harness.state.level_rises_at(), Some(WallMs(START)));
}

#[test]
fn upgrades_are_events() {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, 9);
    let known = harness.state.events.len();
    raise_level(&mut harness, 10);
    for version in ["v0.10.10", "v0.10.10", "v0.10.9"] {
        harness.run(report(version)).unwrap();
    }
    let messages = harness.state.events.values().skip(known).map(|event| event.message.as_str());
    let expected = [
        "upgraded from v0.9.0 to v0.10.0",
        "all nodes are upgraded: feature level raised from 9 to 10",
        "upgraded from v0.10.0 to v0.10.10",
        "downgraded from v0.10.10 to v0.10.9",
    ];
    assert_eq!(Vec::from_iter(messages), expected);
}
