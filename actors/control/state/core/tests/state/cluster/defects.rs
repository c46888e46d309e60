//! The effects of a node's defects on its status, its traffic and the removal of other nodes.

use crate::feature_level::raise_level;
use crate::fixture::Harness;
use jaco_model::command::Command;
use jaco_model::entity::{Defect, Leaving, NodeStatus};
use jaco_model::{ErrorCode, NodeId, level};
use jaco_queries::{Preference, preference_of};
use std::collections::BTreeSet;

/// Three ready voters: `n1`, `b` and `c`.
fn three_voters() -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level::FLOOR);
    harness.add_node("b", 12);
    harness.add_node("c", 13);
    let voters: Vec<u64> = harness.state.nodes.values().map(|node| node.raft_id).collect();
    let index = harness.state.applied_index + 1;
    jaco_state::apply_members(&mut harness.state, index, &voters);
    harness
}

fn set(harness: &mut Harness, node: &str, defects: &[Defect]) {
    let defects = defects.iter().map(|defect| (*defect, "why".to_owned())).collect();
    harness
        .run(Command::SetDefects { node: node.into(), defects })
        .expect("the command is accepted");
}

fn preference(harness: &Harness, node: &str) -> Option<Preference> {
    preference_of(&harness.state, &NodeId::from(node), &NodeId::from("n1"), &BTreeSet::new())
}

#[test]
fn a_stalled_node_goes_down_once_and_remains_the_last_choice_for_traffic() {
    let mut harness = three_voters();
    set(&mut harness, "b", &[Defect::DiskFailing]);
    assert_eq!(harness.state.nodes["b"].status, NodeStatus::Ready);
    assert_eq!(preference(&harness, "b"), Some(Preference::Normal));
    set(&mut harness, "b", &[Defect::DiskFailing, Defect::LogStalled]);
    assert_eq!(harness.state.nodes["b"].status, NodeStatus::Down);
    assert_eq!(preference(&harness, "b"), Some(Preference::Suspect));
    let up = Command::SetLiveness { node: "b".into(), up: true, epoch: 2, evidence: Vec::new() };
    harness.run(up).unwrap();
    // A proposal from before the return.
    set(&mut harness, "b", &[Defect::LogStalled]);
    assert_eq!(harness.state.nodes["b"].status, NodeStatus::Joining);
}

#[test]
fn a_removal_does_not_count_on_an_unfit_voter_unless_it_removes_one() {
    let mut harness = three_voters();
    let remove = |node: &str| Command::RemoveNode { node: node.into(), leaving: Leaving::Force };
    set(&mut harness, "b", &[Defect::StartsFailing]);
    assert_eq!(harness.run(remove("c")).unwrap_err().code, ErrorCode::WouldLoseQuorum);
    set(&mut harness, "c", &[Defect::PacketsDropped]);
    harness.run(remove("c")).unwrap();
}
