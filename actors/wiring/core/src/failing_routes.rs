//! Brings the findings of this node's proxy into the state.

use crate::propose::Origin;
use crate::router::EffectRouter;
use crate::step::Step;
use jaco_kit_core::Now;
use jaco_model::command::Command;
use jaco_model::entity::{FailingRoutes, NodeStatus};

impl EffectRouter {
    /// Proposes the findings unless the state has them. The next call repeats a lost proposal.
    pub fn routes_judged(&mut self, now: Now, failing: FailingRoutes) -> Vec<Step> {
        let Some(node) = self.state.nodes.get(&self.me.node) else { return Vec::new() };
        if node.status == NodeStatus::Down || node.failing_routes == failing {
            return Vec::new();
        }
        let command = Command::ReportRoutes { node: node.id.clone(), failing };
        self.propose_own(now, Origin::Repeated, command)
    }
}
