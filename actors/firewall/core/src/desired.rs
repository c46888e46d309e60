//! The policy of one node, out of the replicated state.

use crate::policy::{Bridge, Policy, ScopeBlocks};
use crate::prefix::Prefix;
use crate::settings::Options;
use jaco_model::NodeId;
use jaco_model::entity::{Instance, InstanceState, Node, Scope};
use jaco_model::spec::{PortMode, PortSpec, Protocol};
use jaco_state::{Seats, State, routed_specs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// A container with its addresses.
type Container<'a> = (&'a Instance, BTreeMap<Scope, Ipv4Addr>);

/// The policy that this node should enforce; `None` as long as the cluster has no address plan.
pub(crate) fn policy(
    state: &State,
    me: &NodeId,
    seats: &Seats,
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
        let (local, gateway) = (Prefix::from(block.net), block.gateway());
        let bridge = Bridge { block: local, gateway, internal: record.internal };
        bridges.insert(record.bridge.clone(), bridge);
        let elsewhere = state.blocks_of(scope).filter(|(node, _)| *node != me);
        let remote = elsewhere.map(|(_, block)| Prefix::from(block.net)).collect();
        scopes.insert(ScopeBlocks { local, remote });
    }
    let containers = containers(state, seats);
    let Junctions { strays, detours, open } = junctions(state, me, &containers);
    let slot_targets = state.slot_targets(me, seats);
    // A lost container keeps its connections while there is no better one: it may well be running.
    let in_use = containers.iter().filter(|(instance, own)| {
        state.is_reachable(instance, me)
            || slot_targets.values().any(|to| own.values().any(|at| at == to))
    });
    let published = |protocol| &published(state, me, protocol) - &options.control_ports;
    Some(Policy {
        slot_sources: slot_sources(state, me, in_use),
        slot_targets,
        block_lengths,
        strays,
        detours,
        open,
        bridges,
        scopes,
        node_addresses: state
            .nodes
            .values()
            .flat_map(|node| addresses(node).chain(node.facts.other_addresses.iter().copied()))
            .collect(),
        published_tcp: &published(Protocol::Tcp) | &options.ingress_ports,
        published_udp: published(Protocol::Udp),
        host_ports: options.host_ports.clone(),
        control_ports: options.control_ports.clone(),
        block_metadata: options.block_metadata,
        ..Policy::closed(plan.pool.into(), plan.mesh_range().into())
    })
}

/// The ports that services publish at this node's address. The others stay closed: a program of the
/// host may listen on the same number.
fn published(state: &State, me: &NodeId, protocol: Protocol) -> BTreeSet<u16> {
    let is_own = |ip| state.nodes.get(me).is_some_and(|node| addresses(node).any(|own| own == ip));
    let is_open = |port: &&PortSpec| {
        port.protocol == protocol
            && !port.is_fallback()
            && port.host_ip.is_none_or(|ip| ip.is_unspecified() || is_own(ip))
    };
    let all = routed_specs(state).flat_map(|spec| spec.services.values());
    let balanced = all.flat_map(|it| &it.ports).filter(|port| port.mode == PortMode::Ingress);
    let local = state.instances_on(me).filter_map(|instance| state.specs_of(instance));
    let direct = local.flat_map(|(_, it)| &it.ports).filter(|port| port.mode == PortMode::Host);
    balanced.chain(direct).filter(is_open).filter_map(|port| port.published).collect()
}

/// What containers in several networks need.
#[derive(Debug, Default)]
struct Junctions {
    strays: BTreeSet<(String, Ipv4Addr)>,
    detours: BTreeSet<(Ipv4Addr, Prefix)>,
    open: BTreeSet<Ipv4Addr>,
}

/// Both ends of a way let a detour pass: the node of the container, and that of the block.
fn junctions(state: &State, me: &NodeId, containers: &[Container<'_>]) -> Junctions {
    let mut found = Junctions::default();
    for (instance, seats) in containers {
        for (scope, address) in seats {
            for other in seats.keys().filter(|other| *other != scope) {
                let is_local = instance.node == *me;
                let blocks = state.blocks_of(other).filter(|(node, _)| is_local || *node == me);
                found.detours.extend(blocks.map(|(_, block)| (*address, block.net.into())));
                let Some(record) = state.scope(other).filter(|_| is_local) else { continue };
                found.strays.insert((record.bridge.clone(), *address));
                let is_closed = state.scope(scope).is_some_and(|own| own.internal);
                if is_closed && !record.internal {
                    found.open.insert(*address);
                }
            }
        }
    }
    found
}

/// The containers that hold addresses. One that is `pending` with addresses is being restarted.
fn containers<'a>(state: &'a State, seats: &Seats) -> Vec<Container<'a>> {
    let container = |instance: &'a Instance| {
        let status = &instance.status;
        let may_run = status.state.has_process() || status.state == InstanceState::Pending;
        let addresses = seats.get(&instance.id).or(may_run.then_some(&status.addresses))?;
        Some((instance, state.by_scope(instance, addresses)))
    };
    state.instances.values().filter_map(|instance| container(instance)).collect()
}

/// A container calls from the address of its default route, which may be any of its addresses.
fn slot_sources<'a>(
    state: &State,
    me: &NodeId,
    containers: impl Iterator<Item = &'a Container<'a>>,
) -> BTreeMap<(String, Ipv4Addr), Ipv4Addr> {
    let mut sources = BTreeMap::new();
    for (instance, seats) in containers {
        for scope in seats.keys().filter(|scope| state.block(scope, me).is_some()) {
            if let Some((record, slot)) =
                state.scope(scope).zip(state.slot_address(instance, scope))
            {
                sources.extend(seats.values().map(|own| ((record.bridge.clone(), *own), slot)));
            }
        }
    }
    sources
}

/// The addresses that a member tells others; names are not resolved.
fn addresses(node: &Node) -> impl Iterator<Item = Ipv4Addr> {
    let told = [&node.facts.address, &node.facts.api_address];
    told.into_iter().filter_map(|told| told.rsplit_once(':')?.0.parse().ok())
}
