//! [`Endpoint`]: the node, networks and addresses of a container.

use jaco_model::NodeId;
use jaco_model::entity::{Instance, Node, NodeStatus, Scope};
use jaco_model::spec::NetworkMode;
use jaco_queries::namespace_owner;
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A container and its network attachments.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint<'s> {
    pub(crate) instance: &'s Instance,
    pub(crate) mode: NetworkMode,
    /// The networks, each with the container's address if known. A container that shares another's
    /// network namespace has that container's networks.
    pub(crate) networks: BTreeMap<Scope, Option<Ipv4Addr>>,
}

impl<'s> Endpoint<'s> {
    pub(crate) fn of(state: &'s State, instance: &'s Instance) -> Endpoint<'s> {
        let Some((spec, service)) = state.specs_of(instance) else {
            let mode = NetworkMode::default();
            let networks = BTreeMap::new();
            return Endpoint { instance, mode, networks };
        };
        let mode = service.container.network_mode.clone();
        let (holder, holder_spec) = match &mode {
            NetworkMode::Service(name) => {
                (namespace_owner(state, instance, name), spec.services.get(name).unwrap_or(service))
            }
            _ => (Some(instance), service),
        };
        let mut networks: BTreeMap<Scope, Option<Ipv4Addr>> =
            spec.scopes_of(holder_spec).into_iter().map(|scope| (scope, None)).collect();
        for (key, address) in holder.into_iter().flat_map(|holder| &holder.status.addresses) {
            if let Some(known) = networks.get_mut(&spec.scope_of(key)) {
                *known = address.parse().ok();
            }
        }
        Endpoint { instance, mode, networks }
    }

    pub(crate) fn node(&self) -> &'s NodeId {
        &self.instance.node
    }

    /// Returns the container name, which is the instance id.
    pub(crate) fn name(&self) -> String {
        self.instance.id.to_string()
    }

    /// Returns one of the addresses. All of them get the same DNS view.
    pub(crate) fn any_address(&self) -> Option<Ipv4Addr> {
        self.networks.values().flatten().next().copied()
    }

    /// Returns the networks that both containers are in.
    pub(crate) fn shared<'a>(&'a self, other: &'a Endpoint<'_>) -> impl Iterator<Item = &'a Scope> {
        self.networks.keys().filter(|scope| other.networks.contains_key(*scope))
    }

    /// Returns the network in which the container has `address`.
    pub(crate) fn scope_at(&self, address: Ipv4Addr) -> Option<&Scope> {
        self.networks.iter().find(|(_, own)| **own == Some(address)).map(|(scope, _)| scope)
    }
}

/// Finds the running replica that has `address`.
pub(crate) fn endpoint_at<'s>(state: &'s State, address: Ipv4Addr) -> Option<Endpoint<'s>> {
    let text = address.to_string();
    let has = |instance: &&'s Instance| {
        instance.run.is_none()
            && instance.status.state.has_process()
            && instance.status.addresses.values().any(|own| *own == text)
    };
    state.instances.values().map(AsRef::as_ref).find(has).map(|found| Endpoint::of(state, found))
}

/// Returns a node's hostname, or its id if the node is not in the state.
pub(crate) fn hostname(state: &State, node: &NodeId) -> String {
    state.nodes.get(node).map_or_else(|| node.to_string(), |node| node.name.to_string())
}

pub(crate) fn is_down(node: &Node) -> bool {
    node.status == NodeStatus::Down
}
