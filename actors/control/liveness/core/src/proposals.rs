//! Tracks the leader's liveness proposals, so that at most one per node is in flight.

use crate::Settings;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::NodeId;
use std::collections::BTreeMap;

/// The proposals in flight, and the cooldown after each.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    outstanding: BTreeMap<NodeId, OpId>,
    /// End of each node's cooldown. It delays a retry, and lets an accepted change reach this core.
    cooldown: BTreeMap<NodeId, Mono>,
}

impl Proposals {
    /// Returns true if the node has no proposal in flight and no cooldown.
    pub(crate) fn can_propose(&self, now: Mono, node: &NodeId) -> bool {
        let cooldown = self.cooldown.get(node).is_some_and(|until| now < *until);
        !cooldown && !self.outstanding.contains_key(node)
    }

    /// Registers a proposal. `can_propose` must be true for the node.
    pub(crate) fn begin(&mut self, node: NodeId, ops: &mut OpIds) -> OpId {
        let op = ops.next_id();
        let before = self.outstanding.insert(node, op);
        debug_assert!(before.is_none(), "two proposals about one node");
        op
    }

    /// Completes a proposal. An unknown `op` is from an earlier term and is ignored.
    pub(crate) fn end(&mut self, now: Mono, op: OpId, settings: &Settings) {
        let node = self.outstanding.iter().find(|(_, outstanding)| **outstanding == op);
        if let Some(node) = node.map(|(node, _)| node.clone()) {
            self.outstanding.remove(&node);
            self.cooldown.retain(|_, until| now < *until);
            self.cooldown.insert(node, now.plus(settings.retry_after));
        }
    }

    /// Drops all entries after a leadership change.
    pub(crate) fn clear(&mut self) {
        self.outstanding.clear();
        self.cooldown.clear();
    }

    /// Returns true if no proposal is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.outstanding.is_empty()
    }
}
