//! Detects state divergence by comparing state hashes, so that a diverged node can be fenced.

use crate::member::Member;
use crate::step::{Io, Step};
use jaco_liveness_core::{Checkpoint, Word};
use jaco_model::NodeId;
use std::collections::BTreeMap;

/// The state is hashed at every multiple of this log index.
const EVERY: u64 = 1_024;

/// The latest state hash of each member.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    pub(crate) mine: Option<Checkpoint>,
    /// From each peer's last heartbeat.
    others: BTreeMap<NodeId, Checkpoint>,
    /// The index for which a difference was reported.
    reported: u64,
}

impl Member {
    /// Call before applying the entry at `index`.
    pub(crate) fn checkpoint_before(&mut self, index: u64) {
        let boundary = index / EVERY * EVERY;
        // The entry at the boundary may have been empty, in which case it was never applied.
        if index != boundary && self.state.applied_index < boundary {
            self.note_checkpoint(boundary);
        }
    }

    /// Called after the entry at `index` was applied.
    pub(crate) fn checkpoint_after(&mut self, index: u64) {
        if index.is_multiple_of(EVERY) {
            self.note_checkpoint(index);
        }
    }

    fn note_checkpoint(&mut self, index: u64) {
        let hash = self.state.hash().iter().map(|byte| format!("{byte:02x}")).collect();
        self.checkpoints.mine = Some(Checkpoint { index, hash });
    }

    /// Compares a peer's state hash with ours and reports a mismatch.
    pub(crate) fn compare(&mut self, from: &NodeId, word: &Word) -> Vec<Step> {
        let Some(theirs) = &word.checkpoint else { return Vec::new() };
        self.checkpoints.others.insert(from.clone(), theirs.clone());
        self.checkpoints.others.retain(|node, _| self.state.nodes.contains_key(node));
        let Some(mine) = &self.checkpoints.mine else { return Vec::new() };
        let at_index = |other: &&Checkpoint| other.index == mine.index;
        let (mut same, mut counts) = (1_usize, BTreeMap::<&str, usize>::new());
        for other in self.checkpoints.others.values().filter(at_index) {
            if other.hash == mine.hash {
                same += 1;
            } else {
                *counts.entry(&other.hash).or_default() += 1;
            }
        }
        let against = counts.values().copied().max().unwrap_or(0);
        let needed = self.state.nodes.len() / 2 + 1;
        // Fence this node only if a majority of all members agrees on a different hash.
        let is_minority = against >= needed;
        if against == 0 || (self.checkpoints.reported >= mine.index && !is_minority) {
            return Vec::new();
        }
        let index = mine.index;
        self.checkpoints.reported = index;
        vec![Step::Io(Io::Diverged { index, same, against, is_minority })]
    }
}
