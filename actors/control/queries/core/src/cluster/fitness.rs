//! The delays that a node's defects cause, and the subjects of its checks.

use jaco_model::NodeId;
use jaco_model::entity::{Instance, InstanceState, Node};
use jaco_state::State;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

/// Returns true if the instance has not become ready on a node that is barred from work, so
/// that the node is the likelier cause than the service.
pub fn is_delayed_by_node(state: &State, instance: &Instance) -> bool {
    use InstanceState::{Pending, Pulling, Starting, Stopped};
    let status = &instance.status;
    let is_barred = |node: &Arc<Node>| state.barring_defect(node).is_some();
    state.nodes.get(&instance.node).is_some_and(is_barred)
        && match status.state {
            Pending | Pulling | Starting => !state.is_running_job(instance),
            Stopped => !status.was_ready(),
            _ => false,
        }
}

/// Returns the containers of a node that answer packets from the mesh if the host forwards them.
/// Each has its address, and a port on which it listens or else 0.
pub fn forwarding_targets(state: &State, node: &NodeId) -> impl Iterator<Item = SocketAddrV4> {
    state.instances_on(node).filter_map(|instance| {
        let (spec, service) = state.specs_of(instance)?;
        // A VPN client sends its replies elsewhere.
        if !instance.status.state.has_process() || spec.manages_routes(service) {
            return None;
        }
        let address = instance.status.addresses.values().next()?.parse().ok()?;
        let port = instance.status.listening.first().copied().unwrap_or(0);
        is_container_address(state, node, address).then(|| SocketAddrV4::new(address, port))
    })
}

/// Returns true if the address lies in a block of the node.
pub fn is_container_address(state: &State, node: &NodeId, address: Ipv4Addr) -> bool {
    state.blocks_on(node).any(|(_, block)| block.net.contains(&address))
}
