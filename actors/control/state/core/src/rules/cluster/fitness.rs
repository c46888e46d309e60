//! The effect of defects on the work that a node gets, and the subjects of its checks.

use crate::State;
use jaco_model::NodeId;
use jaco_model::entity::{Defect, Defects, Instance, InstanceState, Node, NodeStatus};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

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

    /// Returns true if the instance has not become ready on a node that is barred from work, so
    /// that the node is the likelier cause than the service.
    pub fn is_delayed_by_node(&self, instance: &Instance) -> bool {
        use InstanceState::{Pending, Pulling, Starting, Stopped};
        let status = &instance.status;
        let is_barred = |node: &Arc<Node>| self.barring_defect(node).is_some();
        self.nodes.get(&instance.node).is_some_and(is_barred)
            && match status.state {
                Pending | Pulling | Starting => !self.is_running_job(instance),
                Stopped => !status.was_ready(),
                _ => false,
            }
    }

    /// Returns the containers of a node that answer packets from the mesh if the host forwards them.
    /// Each has its address, and a port on which it listens or else 0.
    pub fn forwarding_targets(&self, node: &NodeId) -> impl Iterator<Item = SocketAddrV4> {
        self.instances_on(node).filter_map(|instance| {
            let (spec, service) = self.specs_of(instance)?;
            // A VPN client sends its replies elsewhere.
            if !instance.status.state.has_process() || spec.manages_routes(service) {
                return None;
            }
            let address = instance.status.addresses.values().next()?.parse().ok()?;
            let port = instance.status.listening.first().copied().unwrap_or(0);
            self.is_container_address(node, address).then(|| SocketAddrV4::new(address, port))
        })
    }

    /// Returns true if the address lies in a block of the node.
    pub fn is_container_address(&self, node: &NodeId, address: Ipv4Addr) -> bool {
        self.blocks_on(node).any(|(_, block)| block.net.contains(&address))
    }

    /// Returns a copy to show on a node that has found defects in itself, which its own state may
    /// never list. The copy must never be stored.
    #[must_use]
    pub fn with_defects(&self, node: &NodeId, found: &Defects) -> State {
        let mut shown = self.clone();
        if let Some(record) = self.nodes.get(node) {
            let mut record = Node::clone(record);
            record.defects.extend(found.clone());
            shown.nodes.insert(node.clone(), Arc::new(record));
        }
        shown
    }
}

fn is_fit_for_work(node: &Node) -> bool {
    node.status == NodeStatus::Ready
        && node.schedulable
        && node.unfitness().is_none()
        && !node.lacks_engine()
}
