//! The lineage of the cluster, and the pause and the absent nodes after a rescue or restore.

use crate::State;
use jaco_model::entity::{Lineage, Node, Recovery};

impl State {
    /// Returns true between `restore --paused` and `cluster resume`.
    pub fn is_paused(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.paused)
    }

    pub fn last_recovery(&self) -> Option<&Recovery> {
        self.recoveries.get_max().map(|(_, recovery)| recovery.as_ref())
    }

    pub fn lineage(&self) -> Lineage {
        self.last_recovery().map_or(Lineage::FIRST, |recovery| recovery.lineage)
    }

    /// Returns true if a member has not followed the last rescue yet.
    pub fn is_absent(&self, node: &Node) -> bool {
        self.last_recovery()
            .is_some_and(|recovery| recovery.absent.get(&node.id) == Some(&node.raft_id))
    }
}
