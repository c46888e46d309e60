//! Detects state divergence by comparing state hashes, so that a diverged node can be fenced.

use crate::router::EffectRouter;
use crate::step::{Io, Step};
use jaco_liveness_core::{Checkpoint, Heartbeat};
use jaco_model::NodeId;
use std::collections::BTreeMap;

/// The state is hashed at every multiple of this log index.
const CHECKPOINT_INTERVAL: u64 = 1_024;

/// The latest state hash of each member.
#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    pub(crate) local: Option<Checkpoint>,
    /// From each peer's last heartbeat.
    pub(crate) others: BTreeMap<NodeId, Checkpoint>,
    /// The index for which a difference was reported.
    reported: u64,
}

impl EffectRouter {
    /// Call before applying the entry at `index`.
    pub(crate) fn checkpoint_before(&mut self, index: u64) {
        let boundary = index / CHECKPOINT_INTERVAL * CHECKPOINT_INTERVAL;
        // The entry at the boundary may have been empty, in which case it was never applied.
        if index != boundary && self.state.applied_index < boundary {
            self.record_checkpoint(boundary);
        }
    }

    /// Called after the entry at `index` was applied.
    pub(crate) fn checkpoint_after(&mut self, index: u64) {
        if index.is_multiple_of(CHECKPOINT_INTERVAL) {
            self.record_checkpoint(index);
        }
    }

    fn record_checkpoint(&mut self, index: u64) {
        let hash = hex::encode(self.state.hash());
        self.checkpoints.local = Some(Checkpoint { index, hash });
    }

    /// Compares a peer's state hash with ours and reports a mismatch.
    pub(crate) fn compare_checkpoint(&mut self, from: &NodeId, heartbeat: &Heartbeat) -> Vec<Step> {
        let Some(theirs) = &heartbeat.checkpoint else { return Vec::new() };
        self.checkpoints.others.insert(from.clone(), theirs.clone());
        let Some(local) = &self.checkpoints.local else { return Vec::new() };
        // A peer that differs brings on the count with each of its heartbeats.
        if theirs == local {
            return Vec::new();
        }
        let at_index = |other: &&Checkpoint| other.index == local.index;
        let mut same = 1_usize;
        let mut counts = BTreeMap::<&str, usize>::new();
        for other in self.checkpoints.others.values().filter(at_index) {
            if other.hash == local.hash {
                same += 1;
            } else {
                *counts.entry(&other.hash).or_default() += 1;
            }
        }
        let against = counts.values().copied().max().unwrap_or(0);
        let needed = self.state.nodes.len() / 2 + 1;
        // Fence this node only if a majority of all members agrees on a different hash.
        let is_minority = against >= needed;
        if against == 0 || (self.checkpoints.reported >= local.index && !is_minority) {
            return Vec::new();
        }
        let index = local.index;
        self.checkpoints.reported = index;
        vec![Step::Io(Io::Diverged { index, same, against, is_minority })]
    }
}
