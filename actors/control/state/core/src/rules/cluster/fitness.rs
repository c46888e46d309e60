//! The effect of liveness and defects on the work that a node gets.

use crate::State;
use jaco_model::NodeId;
use jaco_model::entity::{Defect, Node, NodeStatus};

impl State {
    /// Returns true for a member that is not down, so that its reports are current.
    pub fn is_alive(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|member| member.status != NodeStatus::Down)
    }

    /// Returns true for a member that is up and has its engine.
    pub fn can_act(&self, node: &NodeId) -> bool {
        let member = self.nodes.get(node);
        member.is_some_and(|member| member.status != NodeStatus::Down && !member.lacks_engine())
    }

    /// Returns the defect that keeps new work from `node`. If no node is fit for work, none is
    /// barred: the checks may be wrong, and an attempt is better than none.
    pub fn barring_defect(&self, node: &Node) -> Option<Defect> {
        let defect = node.unfitness()?;
        self.nodes.values().any(|other| is_fit_for_work(other)).then_some(defect)
    }
}

fn is_fit_for_work(node: &Node) -> bool {
    node.status == NodeStatus::Ready
        && node.schedulable
        && node.unfitness().is_none()
        && !node.lacks_engine()
}
