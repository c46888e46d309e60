//! Computes the endpoints of a service: the addresses of the replicas that may take requests.

use crate::table::{Endpoint, Service};
use jaco_model::client_address::ClientOption;
use jaco_model::entity::{Desired, Instance, Scope};
use jaco_model::spec::{DeploymentSpec, NetworkMode, ServiceSpec};
use jaco_model::{InstanceId, NodeId};
use jaco_queries::{Preference, awaited_services, namespace_owner, preference_of, takes_requests};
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
    /// The loopback port of the dashboard's server.
    pub(crate) dashboard_port: Option<u16>,
}

impl LocalView {
    pub(crate) fn new(me: NodeId) -> LocalView {
        let suspects = BTreeSet::new();
        let local_addresses = BTreeMap::new();
        LocalView { me, suspects, local_addresses, dashboard_port: None }
    }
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
            }
            endpoints.extend(endpoint_of(state, local, instance));
        }
    }
    keep_preferred(state, local, &mut endpoints);
    let wanted_hash = state.current(&spec.name).and_then(|record| record.hashes.get(&service.name));
    mark_reserves(&mut endpoints, |id| {
        state.instances.get(id).map(|instance| &instance.spec_hash) == wanted_hash
    });
    let deployment = state.deployments.get(&spec.name);
    let wanted = if state.is_stopped(&spec.name, &service.name) {
        Some(0)
    } else {
        deployment.and_then(|deployment| state.wanted_replicas(deployment, service))
    };
    Service {
        deployment: spec.name.clone(),
        name: service.name.clone(),
        awaited: awaited_services(state, spec, &service.name),
        endpoints,
        wanted: wanted.unwrap_or(meant_to_run),
        drain_timeout: service.drain_timeout,
    }
}

/// Keeps the endpoints on the nodes of the best [`Preference`]. A member that is down ranks last,
/// because its containers still serve if only its daemon has failed.
fn keep_preferred(state: &State, local: &LocalView, endpoints: &mut Vec<Endpoint>) {
    let rank =
        |endpoint: &Endpoint| preference_of(state, &endpoint.node, &local.me, &local.suspects);
    let best: Option<Preference> = endpoints.iter().filter_map(rank).max();
    let is_member = |endpoint: &Endpoint| state.nodes.contains_key(&endpoint.node);
    endpoints.retain(|endpoint| rank(endpoint) == best && (best.is_some() || is_member(endpoint)));
}

/// Marks all endpoints of each slot but one as reserves. That one is the newest, unless a rollback
/// has made an older one up to date again. The endpoints of a slot must be adjacent.
fn mark_reserves(endpoints: &mut [Endpoint], is_up_to_date: impl Fn(&InstanceId) -> bool) {
    for slot in endpoints.chunk_by_mut(|one, next| one.instance.replica == next.instance.replica) {
        let rank = |id: &InstanceId| (is_up_to_date(id), id.generation);
        let best = slot.iter().map(|endpoint| rank(&endpoint.instance)).max();
        for endpoint in slot {
            endpoint.is_reserve = Some(rank(&endpoint.instance)) != best;
        }
    }
}

/// Returns the endpoint of an instance that takes requests.
fn endpoint_of(state: &State, local: &LocalView, instance: &Instance) -> Option<Endpoint> {
    if !takes_requests(state, instance) {
        return None;
    }
    let nodes = state.nodes.get(&local.me).zip(state.nodes.get(&instance.node));
    // During a rollout, an old replica may still route through a VPN that the new revision lacks.
    let (spec, service) = state.specs_of(instance)?;
    let nodes = if spec.manages_routes(service) { None } else { nodes };
    Some(Endpoint {
        instance: instance.id.clone(),
        address: address_of(state, local, instance)?,
        node: instance.node.clone(),
        is_local: instance.node == local.me,
        is_reserve: false,
        ready_since: instance.status.since,
        client_option: nodes.and_then(|(from, to)| ClientOption::between(from, to)),
    })
}

/// Returns the container's address in the first network of its service in which it has one. With
/// `network_mode: service:x`, this is the address of the container that owns the namespace.
fn address_of(state: &State, local: &LocalView, instance: &Instance) -> Option<Ipv4Addr> {
    let (spec, service) = state.specs_of(instance)?;
    let (owner_spec, owner) = match &service.container.network_mode {
        NetworkMode::Service(name) => {
            (spec.services.get(name)?, namespace_owner(state, instance, name)?)
        }
        _ => (service, instance),
    };
    let scopes = spec.scopes_of(owner_spec);
    let is_local = owner.node == local.me;
    let local_addresses = if is_local { local.local_addresses.get(&owner.id) } else { None };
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
    use jaco_model::entity::{Node, NodeStatus};

    fn endpoint(instance: &str) -> Endpoint {
        Endpoint {
            instance: instance.parse().unwrap(),
            address: Ipv4Addr::LOCALHOST,
            node: NodeId::new("n1"),
            is_local: false,
            is_reserve: false,
            ready_since: WallMs(0),
            client_option: None,
        }
    }

    /// Returns the reserves among the `usable` instances, of which `up_to_date` have the wanted spec.
    fn reserves(usable: &[&str], up_to_date: &[&str]) -> Vec<String> {
        let mut endpoints: Vec<_> = usable.iter().copied().map(endpoint).collect();
        mark_reserves(&mut endpoints, |id| up_to_date.contains(&id.to_string().as_str()));
        endpoints.retain(|endpoint| endpoint.is_reserve);
        endpoints.iter().map(|endpoint| endpoint.instance.to_string()).collect()
    }

    #[test]
    fn only_an_instance_with_a_usable_successor_in_its_slot_is_a_reserve() {
        let [old, new, other] = ["shop-web-0.g1", "shop-web-0.g2", "shop-web-1.g1"];
        assert_eq!(reserves(&[old, new, other], &[new]), [old]);
        assert_eq!(reserves(&[old, other], &[new]), [""; 0]);
        assert_eq!(reserves(&[old, new], &[old, new]), [old], "a restart or a move");
        assert_eq!(reserves(&[old, new], &[]), [old], "a further apply");
    }

    #[test]
    fn a_rollback_returns_to_the_reserve_although_its_successor_is_still_ready() {
        let [old, new] = ["shop-web-0.g1", "shop-web-0.g2"];
        assert_eq!(reserves(&[old, new], &[old]), [new]);
    }

    /// Returns the nodes whose replicas `me` uses. Node `n` has the `n`th trouble.
    fn chosen(me: &str, troubles: &[&str]) -> Vec<String> {
        let mut state = State::default();
        let mut endpoints = Vec::new();
        let mut local = LocalView::new(me.into());
        for (index, trouble) in troubles.iter().enumerate() {
            let id = NodeId::new(index.to_string());
            let mut node = Node::new(id.clone(), "host".into(), 1);
            match *trouble {
                "exposed" => node.facts.conditions.push(Node::FIREWALL_MISSING.to_owned()),
                "suspect" => drop(local.suspects.insert(id.clone())),
                "down" => node.status = NodeStatus::Down,
                _ => {}
            }
            state.nodes.insert(id.clone(), node.into());
            let is_local = id == local.me;
            endpoints.push(Endpoint { is_local, node: id, ..endpoint("shop-web-0.g1") });
        }
        keep_preferred(&state, &local, &mut endpoints);
        endpoints.iter().map(|endpoint| endpoint.node.to_string()).collect()
    }

    #[test]
    fn a_node_without_a_firewall_is_a_last_resort() {
        assert_eq!(chosen("0", &["exposed", "none"]), ["1"]);
        assert_eq!(chosen("0", &["exposed", "exposed"]), ["0", "1"]);
    }

    #[test]
    fn a_suspect_node_is_used_while_there_is_no_other() {
        assert_eq!(chosen("other", &["suspect", "none"]), ["1"]);
        assert_eq!(chosen("other", &["suspect", "exposed"]), ["1"]);
        assert_eq!(chosen("other", &["suspect", "down", "suspect"]), ["0", "2"]);
    }

    #[test]
    fn a_node_that_is_down_is_used_by_itself_and_as_a_last_resort() {
        assert_eq!(chosen("other", &["down"]), ["0"]);
        assert_eq!(chosen("other", &["down", "none"]), ["1"]);
        assert_eq!(chosen("0", &["down", "none"]), ["0", "1"]);
    }
}
