//! Properties of the entry over random histories of reports, failures, drains and settings.

use crate::fixture::Harness;
use crate::traffic::entry::{now, play};
use jaco_model::command::EntryChange;
use jaco_model::entity::NodeStatus;
use jaco_model::{NodeId, WallMs};
use jaco_queries::{entry_candidates, plan_entry, wanted_entry_records};
use jaco_reports::is_drained;
use jaco_state::State;
use proptest::prelude::*;
use proptest::sample::select;

/// The steps of a history. `#` stands for a node.
const STEPS: &[&str] = &[
    "report #",
    "report n1,n2",
    "report # held",
    "report # failed",
    "report # conflict",
    "report # stopping",
    "report # no-proxy",
    "report # no-http",
    "report # no-link no-public",
    "down #",
    "up #",
    "drain #",
    "drain # force",
    "uncordon #",
    "set address=192.168.1.50",
    "set address=192.168.1.51",
    "set address-",
    "set names=example.com",
    "set names-",
    "set nodes=#",
    "set nodes-",
    "publish",
    "confirm",
    "fail",
];

/// A step, the number of its node, and the seconds that pass after it.
fn steps() -> impl Strategy<Value = Vec<(&'static str, u64, u64)>> {
    prop::collection::vec((select(STEPS), 0..4_u64, select(vec![0_u64, 0, 10, 400])), 1..40)
}

fn holder(state: &State) -> Option<NodeId> {
    state.entry_holder().map(|node| node.id.clone())
}

fn candidates(state: &State, now: WallMs) -> Vec<NodeId> {
    entry_candidates(state, now).iter().map(|node| node.id.clone()).collect()
}

/// Lets the leader act, and checks its decisions.
fn check_leader(harness: &mut Harness) -> Result<(), TestCaseError> {
    let state = &harness.state;
    if let Some(EntryChange::Move { from, to, .. }) = plan_entry(state, now(harness)).change {
        let candidates = candidates(state, now(harness));
        prop_assert!(to.as_ref().is_none_or(|to| candidates.contains(to)));
        let leaves_candidate = from.as_ref().is_some_and(|from| candidates.contains(from));
        let goes_to_non_voter =
            state.nodes.len() == 2 && to.is_some_and(|to| !state.nodes[&to].voter);
        prop_assert!(!leaves_candidate || goes_to_non_voter, "a needless move");
    }
    // This fails unless the plan comes to rest.
    play(harness, &["lead"]);
    let state = &harness.state;
    let now = now(harness);
    let candidates = candidates(state, now);
    if let Some(holder) = holder(state) {
        prop_assert!(candidates.is_empty() || candidates.contains(&holder));
        prop_assert!(!is_drained(state, &state.nodes[&holder]));
    } else if !candidates.is_empty() {
        prop_assert!(plan_entry(state, now).revisit.is_some(), "nobody will be named");
    }
    for node in state.nodes.values().filter(|node| candidates.contains(&node.id)) {
        prop_assert!(node.status != NodeStatus::Down && node.drain.is_none());
    }
    Ok(())
}

/// Checks that a leader who sleeps until `revisit` misses nothing.
fn check_revisit(state: &State, now: WallMs) -> Result<(), TestCaseError> {
    let last_quiet = WallMs(plan_entry(state, now).revisit.map_or(u64::MAX, |at| at.0) - 1);
    prop_assert_eq!(plan_entry(state, last_quiet).change, None);
    prop_assert_eq!(wanted_entry_records(state, last_quiet), wanted_entry_records(state, now));
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_leader_names_only_candidates_and_comes_to_rest(size in 2..=4_u64, steps in steps()) {
        let mut harness = Harness::default();
        play(&mut harness, &[&format!("cluster {size}"), "set names=example.com", "report n1,n2"]);
        for (step, node, seconds) in steps {
            play(&mut harness, &[&step.replace('#', &format!("n{}", node % size + 1))]);
            check_leader(&mut harness)?;
            check_revisit(&harness.state, now(&harness))?;
            harness.clock += seconds * 1_000;
        }
        let restored = State::from_sections(&harness.state.to_sections()).unwrap();
        prop_assert_eq!(restored.hash(), harness.state.hash());
        prop_assert_eq!(restored, harness.state);
    }
}
