//! The read-only input of a pass.

use crate::Settings;
use crate::cluster::node_load::Pressure;
use crate::cluster::node_status::SilentNodes;
use crate::placement::allocations::Allocations;
use crate::proposal_timer;
use jaco_kit_core::Now;
use jaco_model::{NodeId, WallMs};
use jaco_state::State;

/// One version of the state, with the leader's local facts at the start of the pass.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Snapshot<'a> {
    pub(crate) state: &'a State,
    pub(crate) settings: &'a Settings,
    pub(crate) allocations: &'a Allocations,
    pub(crate) pressure: &'a Pressure,
    pub(crate) silent: &'a SilentNodes,
    pub(crate) now: Now,
}

impl Snapshot<'_> {
    /// Returns the timestamp that a command proposed by this pass would get.
    pub(crate) fn timestamp(self) -> WallMs {
        proposal_timer::timestamp(self.state, self.now)
    }

    /// Returns true if the node would start work at once, as far as the leader can tell.
    pub(crate) fn is_responsive(self, node: &NodeId) -> bool {
        !self.silent.contains(node) && self.state.can_act(node)
    }
}
