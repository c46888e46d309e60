//! Derives the zone input and the bridges to listen on from the replicated state.
//!
//! Only services and containers that share a network with a local container are included, so a node
//! of a large cluster builds no records for unrelated deployments.

use crate::zone_input::{Attachment, ContainerEntry, NamedPort, ServiceEntry, ZoneInput};
use jaco_model::entity::{Block, Desired, Instance, InstanceState, Scope};
use jaco_model::spec::{DeploymentSpec, NetworkMode, PortSpec, ServiceSpec};
use jaco_model::{DeploymentName, InstanceId, NodeId};
use jaco_queries::{ConnectionDelays, Preference, preference_of};
use jaco_state::{State, down_node_of};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Facts that this node has in addition to the replicated state.
#[derive(Debug, Default)]
pub(crate) struct LocalFacts {
    /// Nodes suspected to be down.
    pub(crate) suspects: BTreeSet<NodeId>,
    /// Addresses of local containers by network key, available before they reach the state.
    pub(crate) local_addresses: BTreeMap<InstanceId, BTreeMap<String, String>>,
    pub(crate) delays: ConnectionDelays,
}

/// Returns the node's bridges by gateway address. Idle bridges are omitted: they are removed.
pub(crate) fn bridges(state: &State, me: &NodeId) -> BTreeMap<Ipv4Addr, String> {
    let used = state.blocks_on(me).filter(|(_, block)| block.idle_since.is_none());
    let named = |(scope, block): (&Scope, &Block)| {
        Some((block.gateway(), state.scope(scope)?.bridge.clone()))
    };
    used.filter_map(named).collect()
}

/// Collects the services and containers that are visible to this node's containers.
pub(crate) fn zone_input(state: &State, me: &NodeId, facts: &LocalFacts, ttl: u32) -> ZoneInput {
    let mut local = BTreeSet::new();
    for instance in state.instances_on(me) {
        if let Some((spec, service)) = state.specs_of(instance) {
            local.extend(scopes_of(spec, service));
        }
    }
    let mut input = ZoneInput {
        pool: Some(state.pool()),
        ttl,
        deployments: state.deployments.keys().cloned().collect(),
        ..ZoneInput::default()
    };
    if local.is_empty() {
        return input;
    }
    for deployment in state.deployments.values() {
        let Some(record) = state.revision(&deployment.name, deployment.revision) else { continue };
        for service in record.spec.services.values() {
            let entry = service_entry(state, facts, &record.spec, service);
            if entry.networks.keys().any(|scope| local.contains(scope)) {
                input.services.push(entry);
            }
        }
    }
    let mut ranked = Vec::new();
    for instance in state.instances.values() {
        let Some((spec, service)) = state.specs_of(instance) else { continue };
        if scopes_of(spec, service).iter().any(|scope| local.contains(scope)) {
            let rank = preference_of(state, &instance.node, me, &facts.suspects);
            let mut entry = container_entry(state, me, facts, instance, spec, service);
            // A run asks for names, but has none.
            let is_named =
                (rank.is_some() || is_last_resort(state, instance)) && instance.run.is_none();
            entry.is_running &= is_named;
            entry.is_ready &= is_named;
            ranked.push((entry, rank));
        }
    }
    withdraw_lost(&mut ranked);
    input.containers = prefer(ranked);
    input
}

/// Returns true for an instance on a down node that is neither replaced nor given up. Its container
/// still runs if only the daemon has failed.
fn is_last_resort(state: &State, instance: &Instance) -> bool {
    instance.desired == Desired::Run && down_node_of(state, instance).is_some()
}

/// A container and the rank of its node, which is `None` if the node is down.
type Ranked = (ContainerEntry, Option<Preference>);

/// Withdraws the records of a container on a down node once its service runs on a live one, as slot
/// addresses do. It also loses each alias that another service of its deployment still serves.
fn withdraw_lost(containers: &mut [Ranked]) {
    let (live, lost): (Vec<_>, Vec<_>) = containers
        .iter_mut()
        .filter(|(entry, _)| entry.is_running)
        .partition(|(_, rank)| rank.is_some());
    let mut live_by_deployment: BTreeMap<_, Vec<&ContainerEntry>> = BTreeMap::new();
    for (entry, _) in &live {
        live_by_deployment.entry(&entry.deployment).or_default().push(entry);
    }
    for (entry, _) in lost {
        let Some(neighbours) = live_by_deployment.get(&entry.deployment) else { continue };
        for other in neighbours {
            if other.service == entry.service {
                entry.is_running = false;
                entry.is_ready = false;
                break;
            }
            for (scope, own) in &mut entry.networks {
                let Some(theirs) = other.networks.get(scope) else { continue };
                own.aliases
                    .retain(|alias| *alias != other.service && !theirs.aliases.contains(alias));
            }
        }
    }
}

/// Lets each service resolve to its ready replicas of the best rank. A service without any resolves
/// to its running replicas, because the replicas of a clustered application become healthy only
/// after they have found each other. A container on a suspect node loses all its records unless its
/// service needs it.
fn prefer(containers: Vec<Ranked>) -> Vec<ContainerEntry> {
    let best_ready = best_ranks(containers.iter().filter(|(entry, _)| entry.is_ready));
    let best_running = best_ranks(containers.iter().filter(|(entry, _)| entry.is_running));
    let choose = |(mut entry, rank): Ranked| {
        let service = service_key(&entry);
        let is_avoided = rank == Some(Preference::Suspect)
            && best_running.get(&service).is_some_and(|best| *best > rank);
        entry.is_running &=
            !is_avoided || entry.is_ready && best_ready.get(&service) == Some(&rank);
        entry.is_ready = match best_ready.get(&service) {
            Some(best) => entry.is_ready && rank == *best,
            None => entry.is_running,
        };
        entry
    };
    containers.into_iter().map(choose).collect()
}

fn best_ranks<'a>(
    containers: impl Iterator<Item = &'a Ranked>,
) -> BTreeMap<(DeploymentName, String), Option<Preference>> {
    let mut ranks = BTreeMap::new();
    for (entry, rank) in containers {
        let best = ranks.entry(service_key(entry)).or_insert(*rank);
        *best = (*rank).max(*best);
    }
    ranks
}

fn service_key(entry: &ContainerEntry) -> (DeploymentName, String) {
    (entry.deployment.clone(), entry.service.clone())
}

/// Returns the service that owns the network namespace of `service`.
fn namespace_owner<'s>(spec: &'s DeploymentSpec, service: &'s ServiceSpec) -> &'s ServiceSpec {
    match &service.container.network_mode {
        NetworkMode::Service(other) => spec.services.get(other).unwrap_or(service),
        _ => service,
    }
}

fn scopes_of(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<Scope> {
    spec.scopes_of(namespace_owner(spec, service))
}

/// Returns the aliases by network. A service that joins another's namespace has no aliases.
fn aliases_of(spec: &DeploymentSpec, service: &ServiceSpec) -> BTreeMap<Scope, Vec<String>> {
    let scopes = scopes_of(spec, service).into_iter();
    let mut aliases: BTreeMap<Scope, Vec<String>> =
        scopes.map(|scope| (scope, Vec::new())).collect();
    for attachment in &service.container.networks {
        if let Some(names) = aliases.get_mut(&spec.scope_of(&attachment.network)) {
            names.extend(attachment.aliases.iter().cloned());
        }
    }
    aliases
}

fn ports_of(ports: &[PortSpec]) -> Vec<NamedPort> {
    let named = |port: &PortSpec| {
        let name = port.name.clone()?;
        Some(NamedPort { name, protocol: port.protocol, port: port.target })
    };
    ports.iter().filter_map(named).collect()
}

fn service_entry(
    state: &State,
    facts: &LocalFacts,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> ServiceEntry {
    ServiceEntry {
        deployment: spec.name.clone(),
        name: service.name.to_string(),
        networks: aliases_of(spec, service),
        delayed_addresses: delayed_addresses(state, facts, spec, service),
        ports: ports_of(&service.ports),
    }
}

/// A pool such as PgBouncer caches an empty answer, and fails all of its clients meanwhile.
fn delayed_addresses(
    state: &State,
    facts: &LocalFacts,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> BTreeMap<Scope, Ipv4Addr> {
    let key = (spec.name.clone(), service.name.clone());
    let mut addresses = BTreeMap::new();
    if facts.delays.contains(&key)
        && let Some(replica) = state.replicas_of(&key).next()
    {
        for scope in scopes_of(spec, service) {
            let slot = (key.clone(), scope.clone(), replica.slot.clone());
            addresses.extend(state.slot_addresses.get(&slot).map(|slot| (scope, slot.address)));
        }
    }
    addresses
}

fn container_entry(
    state: &State,
    me: &NodeId,
    facts: &LocalFacts,
    instance: &Instance,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
) -> ContainerEntry {
    let is_local = instance.node == *me;
    let local_addresses = if is_local { facts.local_addresses.get(&instance.id) } else { None };

    let host = match &service.container.network_mode {
        NetworkMode::Service(name) => jaco_queries::namespace_owner(state, instance, name),
        _ => None,
    };
    let holder = host.unwrap_or(instance);
    let attach = |(scope, aliases)| {
        let slot_address = state.slot_address(holder, &scope);
        (scope, Attachment { address: None, slot_address, aliases })
    };
    let mut networks: BTreeMap<_, _> = aliases_of(spec, service).into_iter().map(attach).collect();
    let reported = &holder.status.addresses;
    // Local addresses come last and win, because the state may lag behind them.
    for (key, address) in reported.iter().chain(local_addresses.into_iter().flatten()) {
        if let Some(attachment) = networks.get_mut(&spec.scope_of(key)) {
            attachment.address = address.parse().ok();
        }
    }
    let status = instance.status.state;
    ContainerEntry {
        replica: instance.id.replica.to_string(),
        deployment: instance.deployment.clone(),
        service: instance.service.to_string(),
        networks,
        ports: ports_of(&service.ports),
        is_running: status.has_process(),
        is_ready: status.is_ready(),
        is_local: is_local && (local_addresses.is_some() || !has_ended(status)),
        shares_namespace: matches!(service.container.network_mode, NetworkMode::Service(_)),
        // Slot addresses are translated by the firewall of the caller's node.
        needs_direct_addresses: is_local
            && (spec.manages_routes(service) || lacks_firewall(state, me)),
        forwarders: forwarders(&service.container.dns),
    }
}

fn lacks_firewall(state: &State, node: &NodeId) -> bool {
    state.nodes.get(node).is_some_and(|node| node.lacks_firewall())
}

/// Returns true if the container has ended, so that its address may have been reused.
fn has_ended(state: InstanceState) -> bool {
    use InstanceState::{Completed, Failed, Lost, Stopped};
    matches!(state, Completed | Failed | Lost | Stopped)
}

/// Parses the addresses of `dns:`. Invalid ones were already rejected by the apply.
fn forwarders(dns: &[String]) -> Vec<SocketAddr> {
    let read = |text: &String| {
        let address = text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 53));
        address.or_else(|_| text.parse::<SocketAddr>()).ok()
    };
    dns.iter().filter_map(read).collect()
}
