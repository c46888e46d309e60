//! Computes the endpoints of a service: the addresses of the replicas that may take requests.

use crate::table::{Endpoint, Service};
use jaco_model::client_address::ClientOption;
use jaco_model::entity::{Desired, Instance, InstanceState, NodeStatus, Replica, Scope};
use jaco_model::spec::{DeploymentSpec, NetworkMode, ServiceSpec};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Node-local information that is not in the replicated state.
#[derive(Debug)]
pub(crate) struct LocalView {
    pub(crate) me: NodeId,
    /// Nodes that liveness suspects to be down.
    pub(crate) suspects: BTreeSet<NodeId>,
    /// Addresses of this node's containers by network key, before they are reported.
    pub(crate) local_addresses: BTreeMap<InstanceId, BTreeMap<String, String>>,
}

/// Computes the current endpoints and replica count of a service.
pub(crate) fn service_of(
    state: &State,
    local: &LocalView,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> Service {
    let key = (spec.name.clone(), service.name.clone());
    let mut endpoints = Vec::new();
    let mut meant_to_run = 0_u32;

    for replica in state.replicas_of(&key) {
        for instance in state.instances_of(&replica.id) {
            if instance.desired == Desired::Run {
                meant_to_run = meant_to_run.saturating_add(1);
                endpoints.extend(endpoint_of(state, local, instance));
            }
        }
    }
    avoid_exposed_nodes(state, &mut endpoints);
    let deployment = state.deployments.get(&spec.name);
    let wanted = deployment.and_then(|deployment| state.wanted_replicas(deployment, service));
    Service {
        deployment: spec.name.clone(),
        name: service.name.clone(),
        awaits_successor: endpoints.is_empty()
            && wanted != Some(0)
            && state.replicas_of(&key).any(|replica| is_being_replaced(state, replica)),
        endpoints,
        wanted: wanted.unwrap_or(meant_to_run),
        drain_timeout: service.drain_timeout,
    }
}

/// Removes the endpoints on nodes without a firewall, unless no other is left: the same fault may
/// have hit every node.
fn avoid_exposed_nodes(state: &State, endpoints: &mut Vec<Endpoint>) {
    let is_protected =
        |it: &Endpoint| state.nodes.get(&it.node).is_some_and(|node| !node.lacks_firewall());
    if endpoints.iter().any(is_protected) {
        endpoints.retain(is_protected);
    }
}

/// Returns true if the slot's instance was retired and its successor has not failed so far.
fn is_being_replaced(state: &State, replica: &Replica) -> bool {
    use InstanceState::{Pending, Pulling, Starting};
    let with = |desired| state.instances_of(&replica.id).filter(move |it| it.desired == desired);
    replica.waiting.is_none()
        && (!replica.past.is_empty() || with(Desired::Stop).next().is_some())
        && with(Desired::Run).all(|next| {
            next.status.fault.is_none()
                && matches!(jaco_state::shown_state(state, next), Pending | Pulling | Starting)
        })
}

/// Returns the endpoint of an instance that is ready and whose node is up.
fn endpoint_of(state: &State, local: &LocalView, instance: &Instance) -> Option<Endpoint> {
    let is_local = instance.node == local.me;
    // Local replicas stay reachable even if the cluster considers this node down.
    let is_up = is_local || is_alive(state, &instance.node, &local.suspects);
    if !is_up || !instance.status.state.is_ready() {
        return None;
    }
    let nodes = state.nodes.get(&local.me).zip(state.nodes.get(&instance.node));
    // During a rollout, an old replica may still route through a VPN that the new revision lacks.
    let (spec, service) = state.specs_of(instance)?;
    let nodes = nodes.filter(|_| !spec.manages_routes(service));
    Some(Endpoint {
        instance: instance.id.clone(),
        address: address_of(state, local, instance)?,
        node: instance.node.clone(),
        is_local,
        ready_since: instance.status.since,
        client_option: nodes
            .and_then(|(from, to)| ClientOption::between(from, to, state.feature_level())),
    })
}

fn is_alive(state: &State, node: &NodeId, suspects: &BTreeSet<NodeId>) -> bool {
    let is_up = state.nodes.get(node).is_some_and(|node| node.status != NodeStatus::Down);
    is_up && !suspects.contains(node)
}

/// Returns the container's address in the first network of its service in which it has one. With
/// `network_mode: service:x`, this is the address of the container that owns the namespace.
fn address_of(state: &State, local: &LocalView, instance: &Instance) -> Option<Ipv4Addr> {
    let (spec, service) = state.specs_of(instance)?;
    let (owner_spec, owner) = match &service.container.network_mode {
        NetworkMode::Service(name) => {
            (spec.services.get(name)?, state.namespace_owner(instance, name)?)
        }
        _ => (service, instance),
    };
    let scopes = spec.scopes_of(owner_spec);
    let local_addresses = local.local_addresses.get(&owner.id).filter(|_| owner.node == local.me);
    let known = local_addresses.into_iter().flatten().chain(&owner.status.addresses);
    let rank = |scope: &Scope| scopes.iter().position(|own| own == scope);
    known
        .filter_map(|(key, address)| Some((rank(&spec.scope_of(key))?, address.parse().ok()?)))
        .min_by_key(|(rank, _)| *rank)
        .map(|(_, address)| address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;
    use jaco_model::entity::Node;

    #[test]
    fn a_node_without_a_firewall_is_the_last_resort() {
        let chosen = |exposed: &[&str]| {
            let (mut state, mut endpoints) = (State::default(), Vec::new());
            for name in ["n1", "n2"] {
                let mut node = Node::new(name.into(), name.into(), 1);
                if exposed.contains(&name) {
                    node.facts.conditions.push(Node::FIREWALL_MISSING.to_owned());
                }
                state.nodes.insert(name.into(), node.into());
                endpoints.push(Endpoint {
                    instance: "shop-web-0.g1".parse().unwrap(),
                    address: Ipv4Addr::LOCALHOST,
                    node: name.into(),
                    is_local: name == "n1",
                    ready_since: WallMs(0),
                    client_option: None,
                });
            }
            avoid_exposed_nodes(&state, &mut endpoints);
            endpoints.iter().map(|it| it.node.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(chosen(&["n1"]), ["n2"]);
        assert_eq!(chosen(&["n1", "n2"]), ["n1", "n2"]);
    }
}
