//! Properties of the core under any order of inputs, and of the time of a renewal.

use crate::{at, record, view};
use jaco_kit_core::Core;
use jaco_membership_core::messages::{MemberList, Standing};
use jaco_membership_core::{Certificate, Effect, Input, MembershipCore};
use jaco_model::{NodeId, WallMs};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use std::collections::BTreeSet;

const DAY: u64 = 24 * 3_600_000;

/// The local log of these tests: four members, and a tombstone.
const LOG: [&str; 5] = ["a1", "b2", "c3", "d4", "-e5"];

/// Generates the inputs of a node that mostly has no leader and mostly gets no member lists.
fn input() -> impl Strategy<Value = Vec<Input>> {
    let node = || select(vec!["b", "c", "d", "x"]).prop_map(NodeId::from);
    let members = || subsequence(vec!["a1", "b7", "e5", "x9"], 0..4);
    let records = || members().prop_map(|words| words.iter().map(|word| record(word, 2)).collect());
    let standing = select(vec![None, Some(Standing::Member), Some(Standing::Removed)]);
    let silence = ["b", "c", "d", "x"].map(|node| Input::MembersReported(node.into(), None));
    prop_oneof![
        1 => (0..9_u64, any::<bool>(), select(vec![None, None, Some("b")])).prop_map(
            |(index, caught_up, leader)| vec![Input::Observed(view(index, &LOG, caught_up, leader))]
        ),
        1 => records().prop_map(|stored| vec![Input::PortsOpened(stored)]),
        1 => (node(), 0..12_u64, records()).prop_map(|(node, applied_index, peers)| {
            vec![Input::MembersReported(node, Some(MemberList::new(applied_index, peers)))]
        }),
        6 => Just(silence.to_vec()),
        2 => Just(vec![Input::LookedUp(Vec::new())]),
        12 => (node(), standing).prop_map(|(node, standing)| {
            vec![Input::StandingReported(node, standing)]
        }),
    ]
}

proptest! {
    #[test]
    fn only_a_majority_removes_and_a_tombstone_is_final(
        inputs in prop::collection::vec(input(), 0..200),
    ) {
        let mut core = MembershipCore::new(1);
        // The peers that reported the removal since they were last asked.
        let mut confirmed = BTreeSet::new();
        for (second, input) in (0..).zip(inputs.concat()) {
            let now = at(second * 1_000);
            if let Input::StandingReported(node, Some(Standing::Removed)) = &input {
                confirmed.extend((node.as_str() != "x").then(|| node.clone()));
            }
            for effect in core.step(now, input) {
                match effect {
                    Effect::QueryStanding { node, .. } => drop(confirmed.remove(&node)),
                    Effect::Leave { .. } => prop_assert!(confirmed.len() >= 2, "{confirmed:?}"),
                    Effect::SetRoster(peers) => {
                        prop_assert!(peers.iter().all(|peer| peer.record.raft_id != 5));
                    }
                    _ => {}
                }
            }
            prop_assert!(core.deadline().is_none_or(|deadline| deadline > now.mono));
        }
    }

    #[test]
    fn a_certificate_of_90_days_is_renewed_between_days_57_and_63(raft_id: u64) {
        let is_due = |now| {
            let inputs = vec![
                Input::PortsOpened(Vec::new()),
                Input::Observed(view(1, &LOG, true, Some("b"))),
                Input::CertificateChanged(Certificate::unnamed(WallMs(DAY)..=WallMs(91 * DAY))),
            ];
            let effects = MembershipCore::new(raft_id).step_all(at(now), inputs);
            effects.iter().any(|effect| matches!(effect, Effect::Renew { .. }))
        };
        prop_assert!(!is_due(DAY) && !is_due(58 * DAY - 1));
        prop_assert!(is_due(64 * DAY) && is_due(200 * DAY));
        prop_assert!(is_due(0), "it was signed with a clock that ran ahead");
        if raft_id % 101 != 50 {
            prop_assert_eq!(is_due(61 * DAY), raft_id % 101 > 50);
        }
    }
}
