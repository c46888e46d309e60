//! Derives the firewall policy of one node from the replicated state.

use crate::policy::{Bridge, Policy, ScopeBlocks};
use crate::prefix::Prefix;
use crate::settings::Options;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, InstanceState, Node, Scope};
use jaco_model::spec::{NetworkMode, PortMode, PortSpec, Protocol};
use jaco_queries::{ConnectionDelays, LocalAddresses, addresses_by_scope, is_reachable};
use jaco_state::{State, routed_specs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// A container with its addresses.
type Container<'a> = (&'a Instance, BTreeMap<Scope, Ipv4Addr>);

/// Returns the policy of node `me`; `None` until the cluster has an address plan.
pub(crate) fn policy(
    state: &State,
    me: &NodeId,
    local_addresses: &LocalAddresses,
    suspects: &BTreeSet<NodeId>,
    delays: &ConnectionDelays,
    options: &Options,
) -> Option<Policy> {
    let plan = state.cluster.as_ref()?.ipam?;
    let mut block_lengths: BTreeSet<u8> =
        state.scopes.values().map(|record| record.prefix).collect();
    block_lengths.insert(plan.block_prefix);
    let mut bridges = BTreeMap::new();
    let mut scopes = BTreeSet::new();
    for (scope, block) in state.blocks_on(me) {
        let Some(record) = state.scope(scope) else { continue };
        let local = Prefix::from(block.net);
        let gateway = block.gateway();
        let bridge = Bridge { block: local, gateway, internal: record.internal };
        bridges.insert(record.bridge.clone(), bridge);
        let elsewhere = state.blocks_of(scope).filter(|(node, _)| *node != me);
        let remote = elsewhere.map(|(_, block)| Prefix::from(block.net)).collect();
        scopes.insert(ScopeBlocks { local, remote });
    }
    let containers = containers(state, local_addresses);
    let MultiNetworkRules { cross_bridge, cross_network, egress_exceptions } =
        multi_network_rules(state, me, &containers);
    let slot_targets = jaco_queries::slot_targets(state, me, local_addresses, suspects);
    // A lost container may still be running, so it keeps its connections while it is the target of
    // its slot address.
    let in_use = containers.iter().filter(|(instance, own)| {
        is_reachable(state, instance, me)
            || slot_targets.values().any(|to| own.values().any(|at| at == to))
    });
    // Publishing a port must never open a control port to containers.
    let published = |protocol| &published(state, me, protocol) - &options.control_ports;
    Some(Policy {
        slot_sources: slot_sources(state, me, in_use),
        slot_targets,
        delayed_slots: delayed_slots(state, delays),
        block_lengths,
        cross_bridge,
        cross_network,
        egress_exceptions,
        bridges,
        scopes,
        node_addresses: state
            .nodes
            .values()
            .flat_map(|node| addresses(node).chain(node.facts.other_addresses.iter().copied()))
            .chain(entry_address(state))
            .collect(),
        published_tcp: &published(Protocol::Tcp) | &options.ingress_ports,
        published_udp: published(Protocol::Udp),
        private_tcp: private_ports(state, me),
        host_ports: options.host_ports.clone(),
        control_ports: options.control_ports.clone(),
        block_metadata: options.block_metadata,
        may_write_headers: options.may_write_headers,
        ..Policy::closed(plan.pool.into(), plan.mesh_range().into())
    })
}

fn delayed_slots(state: &State, delays: &ConnectionDelays) -> BTreeSet<Ipv4Addr> {
    let slots = state.slot_addresses.iter();
    let delayed = slots.filter(|((service, ..), _)| delays.contains(service));
    delayed.map(|(_, slot)| slot.address).collect()
}

fn entry_address(state: &State) -> Option<Ipv4Addr> {
    Some(jaco_queries::entry_address(state)?.ipv4)
}

/// Returns the ports that services publish on this node's address or the entry's. Ports published
/// elsewhere stay closed, because a process of this host may listen on the same number.
fn published(state: &State, me: &NodeId, protocol: Protocol) -> BTreeSet<u16> {
    let is_own = |ip| {
        entry_address(state) == Some(ip)
            || state.nodes.get(me).is_some_and(|node| addresses(node).any(|own| own == ip))
    };
    let is_open = |port: &&PortSpec| {
        port.protocol == protocol
            && !port.is_fallback()
            && port.host_ip.is_none_or(|ip| ip.is_unspecified() || is_own(ip))
    };
    let all = routed_specs(state).flat_map(|spec| spec.services.values());
    let balanced =
        all.flat_map(|service| &service.ports).filter(|port| port.mode == PortMode::Ingress);
    let local = state.instances_on(me).filter_map(|instance| state.specs_of(instance));
    let direct =
        local.flat_map(|(_, service)| &service.ports).filter(|port| port.mode == PortMode::Host);
    balanced.chain(direct).filter(is_open).filter_map(|port| port.published).collect()
}

/// Returns the ports for [`Policy::private_tcp`].
fn private_ports(state: &State, me: &NodeId) -> BTreeSet<u16> {
    let mut private = BTreeSet::new();
    for instance in state.instances_on(me) {
        let Some(service) = state.spec_of(instance) else { continue };
        // A port becomes private without a new container, so the current revision counts. The
        // container's own one still does for a port that the current one has dropped.
        let current = state.current(&instance.deployment);
        let current = current.and_then(|record| record.spec.services.get(&instance.service));
        for own in service.ports.iter().filter(|port| port.protocol == Protocol::Tcp) {
            let is_same =
                |port: &&PortSpec| port.published == own.published && port.protocol == own.protocol;
            let wanted = current.and_then(|current| current.ports.iter().find(is_same));
            if !wanted.unwrap_or(own).options.is_private {
                continue;
            }
            if service.container.network_mode == NetworkMode::Host {
                private.insert(own.target);
            } else if own.mode == PortMode::Host {
                private.extend(own.published);
            }
        }
    }
    private
}

/// Policy entries for containers in several networks. See the fields of [`Policy`].
#[derive(Debug, Default)]
struct MultiNetworkRules {
    cross_bridge: BTreeSet<(String, Ipv4Addr)>,
    cross_network: BTreeSet<(Ipv4Addr, Prefix)>,
    egress_exceptions: BTreeSet<Ipv4Addr>,
}

/// A cross-network pair is allowed on both nodes: that of the container and that of the block.
fn multi_network_rules(
    state: &State,
    me: &NodeId,
    containers: &[Container<'_>],
) -> MultiNetworkRules {
    let mut found = MultiNetworkRules::default();
    for (instance, by_scope) in containers {
        for (scope, address) in by_scope {
            for other in by_scope.keys().filter(|other| *other != scope) {
                let is_local = instance.node == *me;
                let blocks = state.blocks_of(other).filter(|(node, _)| is_local || *node == me);
                found.cross_network.extend(blocks.map(|(_, block)| (*address, block.net.into())));
                if !is_local {
                    continue;
                }
                let Some(record) = state.scope(other) else { continue };
                found.cross_bridge.insert((record.bridge.clone(), *address));
                let is_closed = state.scope(scope).is_some_and(|own| own.internal);
                if is_closed && !record.internal {
                    found.egress_exceptions.insert(*address);
                }
            }
        }
    }
    found
}

/// Returns the containers that hold addresses. A `pending` instance with addresses is being
/// restarted.
fn containers<'a>(state: &'a State, local_addresses: &LocalAddresses) -> Vec<Container<'a>> {
    let container = |instance: &'a Instance| {
        let status = &instance.status;
        let may_run = status.state.has_process() || status.state == InstanceState::Pending;
        // Local addresses take precedence: they are known before the state has them.
        let addresses =
            local_addresses.get(&instance.id).or(may_run.then_some(&status.addresses))?;
        Some((instance, addresses_by_scope(state, instance, addresses)))
    };
    state.instances.values().filter_map(|instance| container(instance)).collect()
}

/// Maps every address of a container to its slot address, because the default route may select any
/// of them as the source.
fn slot_sources<'a>(
    state: &State,
    me: &NodeId,
    containers: impl Iterator<Item = &'a Container<'a>>,
) -> BTreeMap<(String, Ipv4Addr), Ipv4Addr> {
    let mut sources = BTreeMap::new();
    for (instance, by_scope) in containers {
        for scope in by_scope.keys().filter(|scope| state.block(scope, me).is_some()) {
            if let Some((record, slot)) =
                state.scope(scope).zip(state.slot_address(instance, scope))
            {
                sources.extend(by_scope.values().map(|own| ((record.bridge.clone(), *own), slot)));
            }
        }
    }
    sources
}

/// Returns the IP addresses that a node advertises. Hostnames are not resolved.
fn addresses(node: &Node) -> impl Iterator<Item = Ipv4Addr> {
    let advertised = [&node.facts.address, &node.facts.api_address];
    advertised.into_iter().filter_map(|address| address.rsplit_once(':')?.0.parse().ok())
}
