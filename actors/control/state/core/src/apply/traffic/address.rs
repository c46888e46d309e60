//! IPAM: allocates and releases address blocks and the mesh addresses of nodes.
//!
//! Allocation depends only on the state and the command's timestamp. Nothing is allocated until the
//! cluster has an IPAM configuration.

use super::slot_address;
use crate::State;
use crate::apply::Tx;
use crate::rules::traffic::address::IDLE_KEPT;
use ipnet::Ipv4Net;
use jaco_model::command::Reply;
use jaco_model::entity::{Block, Ipam, MeshFacts, Node, Quarantine, Scope, ScopeRecord, Tombstone};
use jaco_model::event::Event;
use jaco_model::name::BRIDGE_PREFIX;
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, NodeId, WallMs};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Time before a released block can be allocated again.
const QUARANTINE: Millis = Millis::secs(60);

/// Time before the mesh address of a removed node can be allocated again.
const MESH_QUARANTINE: Millis = Millis::secs(24 * 3_600);

pub(in crate::apply) fn establish(tx: &mut Tx<'_>, ipam: Ipam) -> Result<Reply, Fault> {
    let mut cluster = tx.cluster()?;
    if cluster.ipam.is_some() {
        return Ok(Reply::Done);
    }
    ipam.check()?;
    cluster.ipam = Some(ipam);
    tx.state.put_cluster(cluster);
    tx.events.push(Event::ClusterChanged);
    backfill(tx);

    slot_address::allocate_all(tx);
    Ok(Reply::Done)
}

/// Allocates addresses for the nodes (in join order) and instances that predate the IPAM
/// configuration. An instance that gets no block waits for its next placement.
fn backfill(tx: &mut Tx<'_>) {
    let mut members: Vec<_> =
        tx.state.nodes.values().map(|node| (node.joined_at, node.id.clone())).collect();
    members.sort();
    for (_, id) in members {
        let Some(member) = tx.state.nodes.get(&id).cloned() else { continue };
        if let Ok(mesh_address @ Some(_)) = free_mesh_address(tx) {
            tx.state.put(Node { mesh_address, ..member.as_ref().clone() });
            tx.events.push(Event::NodeChanged(id));
        }
    }
    let instances: Vec<_> = tx.state.instances.values().cloned().collect();
    for instance in instances {
        let scopes = tx.state.scopes_of(&instance);
        if let Ok(blocks) = reserve(tx, &scopes, &instance.node) {
            commit_blocks(tx, blocks, &scopes, &instance.node);
        }
    }
}

/// Returns the lowest mesh address that is neither in use nor recently released, or `None` without
/// an IPAM configuration.
pub(in crate::apply) fn free_mesh_address(tx: &Tx<'_>) -> Result<Option<Ipv4Addr>, Fault> {
    if tx.state.cluster.as_ref().and_then(|cluster| cluster.ipam).is_none() {
        return Ok(None);
    }
    let is_held = |tombstone: &&std::sync::Arc<Tombstone>| {
        tombstone.removed_at.0.saturating_add(MESH_QUARANTINE.0) > tx.now.0
    };
    let held =
        tx.state.tombstones.values().filter(is_held).filter_map(|tombstone| tombstone.mesh_address);
    let members = tx.state.nodes.values().filter_map(|node| node.mesh_address);
    let taken: BTreeSet<Ipv4Addr> = members.chain(held).collect();
    let range = tx.state.mesh_range();
    let free = range.hosts().find(|address| !taken.contains(address));
    free.map(Some).ok_or_else(|| {
        let message = format!("all addresses of the mesh, {range}, are taken");
        Fault::new(ErrorCode::SubnetPoolExhausted, message)
            .with("pool", range)
            .with("needed", "/32")
            .with("hint", "addresses of members that were removed are free again after a day")
    })
}

/// Rejects a WireGuard public key that is malformed or used by another node.
pub(in crate::apply) fn check_mesh_key(
    state: &State,
    id: &NodeId,
    mesh: Option<&MeshFacts>,
) -> Result<(), Fault> {
    let Some(mesh) = mesh else { return Ok(()) };
    if !mesh.has_valid_key() {
        return Err(crate::apply::cluster::node::invalid(
            "this is no public key",
            "public_key",
            "format",
        ));
    }
    let same = |node: &&std::sync::Arc<Node>| {
        node.facts.mesh.as_ref().is_some_and(|other| other.public_key == mesh.public_key)
    };
    let mut others = state.nodes.values().filter(|node| node.id != *id);
    let Some(owner) = others.find(same) else { return Ok(()) };
    let message = format!("{} has this mesh key already; every member has its own", owner.name);
    Err(Fault::new(ErrorCode::AlreadyExists, message)
        .with("kind", "mesh_key")
        .with_owner(&owner.name)
        .with("hint", "a data directory was copied; remove keys/wg.key on one of the nodes"))
}

/// Picks the new blocks that an instance in these scopes needs on a node. Does not change the
/// state.
///
/// # Errors
///
/// `network_block_full` or `subnet_pool_exhausted`.
pub(in crate::apply) fn reserve(
    tx: &Tx<'_>,
    scopes: &[Scope],
    node: &NodeId,
) -> Result<Vec<(Scope, Ipv4Net)>, Fault> {
    let mut blocks = Vec::new();
    if tx.state.cluster.as_ref().and_then(|cluster| cluster.ipam).is_none() {
        return Ok(blocks);
    }
    let mut free_blocks = None;
    for scope in scopes {
        let prefix = tx.state.block_prefix(scope);
        if tx.state.block(scope, node).is_some() {
            let capacity = Block::capacity(prefix);
            if tx.state.attached_on(scope, node) >= capacity {
                return Err(block_full(tx, scope, node, capacity));
            }
            continue;
        }
        let free_blocks = free_blocks.get_or_insert_with(|| tx.state.free_blocks_at(tx.now));
        let net = free_blocks.lowest(prefix).filter(|net| free_blocks.take(*net));
        let net = net.ok_or_else(|| tx.state.pool_exhausted(prefix, tx.now))?;
        blocks.push((scope.clone(), net));
    }
    Ok(blocks)
}

fn block_full(tx: &Tx<'_>, scope: &Scope, node: &NodeId, capacity: u32) -> Fault {
    let host = tx.state.nodes.get(node).map_or_else(String::new, |node| node.name.to_string());
    let message = format!("all {capacity} addresses of {scope} on {host} are taken");
    Fault::new(ErrorCode::NetworkBlockFull, message)
        .with("network", scope)
        .with_host(host)
        .with("capacity", capacity)
}

/// Stores the reserved blocks and marks the node's blocks in all `scopes` as in use.
pub(in crate::apply) fn commit_blocks(
    tx: &mut Tx<'_>,
    blocks: Vec<(Scope, Ipv4Net)>,
    scopes: &[Scope],
    node: &NodeId,
) {
    end_quarantine(tx);
    for (scope, net) in blocks {
        if tx.state.scope(&scope).is_none() {
            let record = new_record(tx.state, &scope, net.prefix_len());
            tx.state.put(record);
        }
        tx.mark_changed(&scope.deployment);
        tx.state.put(Block { scope, node: node.clone(), net, since: tx.now, idle_since: None });
    }
    for scope in scopes {
        let Some(block) = tx.state.block(scope, node).cloned() else { continue };
        if block.idle_since.is_some() {
            tx.state.put(Block { idle_since: None, ..block.as_ref().clone() });
            tx.mark_changed(&scope.deployment);
        }
    }
}

/// Gives a node idle blocks in these scopes, so that it can create their networks before an instance
/// needs them. If the pool has none, the placement of that instance reports it.
pub(in crate::apply) fn reserve_ahead(tx: &mut Tx<'_>, scopes: &[Scope], node: &NodeId) {
    if let Ok(blocks) = reserve(tx, scopes, node) {
        commit_blocks(tx, blocks, scopes, node);
        mark_idle(tx, scopes, node);
    }
}

/// Removes expired quarantine entries.
fn end_quarantine(tx: &mut Tx<'_>) {
    let over = tx.state.quarantine.values().filter(|held| held.until <= tx.now);
    let over: Vec<Ipv4Net> = over.map(|held| held.net).collect();
    for net in over {
        tx.state.take::<Quarantine>(&net);
    }
}

fn new_record(state: &State, scope: &Scope, prefix: u8) -> ScopeRecord {
    let taken: BTreeSet<&str> =
        state.scopes.values().map(|record| record.bridge.as_str()).collect();
    let free = (0..=u32::MAX).map(|counter| bridge_name(scope, counter));
    let bridge = free.into_iter().find(|name| !taken.contains(name.as_str()));
    ScopeRecord {
        scope: scope.clone(),
        bridge: bridge.unwrap_or_default(),
        engine_name: scope.engine_name(),
        prefix,
        internal: is_internal(state, scope),
    }
}

fn is_internal(state: &State, scope: &Scope) -> bool {
    state.network_spec(scope).is_some_and(|network| network.internal)
}

/// Returns `jaco-` plus 50 bits of a hash in base32, which fills the kernel's limit of 15
/// characters. `counter` resolves collisions.
fn bridge_name(scope: &Scope, counter: u32) -> String {
    let mut text = format!("{}\0{}", scope.deployment, scope.network);
    if counter > 0 {
        text.push_str(&format!("\0{counter}"));
    }
    let digits = data_encoding::BASE32_NOPAD.encode(&Sha256::digest(text));
    format!("{BRIDGE_PREFIX}{}", digits[..10].to_ascii_lowercase())
}

/// Marks the node's blocks in these scopes as idle if no instance uses them.
pub(in crate::apply) fn mark_idle(tx: &mut Tx<'_>, scopes: &[Scope], node: &NodeId) {
    for scope in scopes {
        let Some(block) = tx.state.block(scope, node).cloned() else { continue };
        if block.idle_since.is_none() && tx.state.attached_on(scope, node) == 0 {
            tx.state.put(Block { idle_since: Some(tx.now), ..block.as_ref().clone() });
            tx.mark_changed(&scope.deployment);
        }
    }
}

/// Releases a block at the scheduler's request, if it has been idle long enough.
pub(in crate::apply) fn release(
    tx: &mut Tx<'_>,
    scope: &Scope,
    node: &NodeId,
) -> Result<(), Fault> {
    let stale =
        |message: String| Fault::new(ErrorCode::Conflict, message).with("operation", "schedule");
    let Some(block) = tx.state.block(scope, node) else {
        return Err(stale(format!("{scope} has no addresses on node {node}")));
    };
    let is_due =
        block.idle_since.is_some_and(|since| since.0.saturating_add(IDLE_KEPT.0) <= tx.now.0);
    if !is_due {
        return Err(stale(format!("the addresses of {scope} on node {node} are in use again")));
    }
    end_quarantine(tx);
    release_block(tx, scope, node);
    Ok(())
}

/// Releases the blocks of a purged deployment, except those that other deployments still use.
pub(in crate::apply) fn release_deployment(tx: &mut Tx<'_>, name: &DeploymentName) {
    let first = Scope { deployment: name.clone(), network: String::new() };
    let own = tx.state.blocks.range((first, NodeId::new(""))..);
    let own = own.take_while(|((scope, _), _)| scope.deployment == *name);
    let idle = own.filter(|(_, block)| block.idle_since.is_some());
    let keys: Vec<_> = idle.map(|(key, _)| key.clone()).collect();
    end_quarantine(tx);
    for (scope, node) in keys {
        release_block(tx, &scope, &node);
    }
}

/// Releases all blocks of a removed node.
pub(in crate::apply) fn release_node(tx: &mut Tx<'_>, node: &NodeId) {
    let scopes: Vec<Scope> = tx.state.blocks_on(node).map(|(scope, _)| scope.clone()).collect();
    end_quarantine(tx);
    for scope in scopes {
        release_block(tx, &scope, node);
    }
}

fn release_block(tx: &mut Tx<'_>, scope: &Scope, node: &NodeId) {
    let Some(block) = tx.state.take::<Block>(&(scope.clone(), node.clone())) else { return };
    quarantine(tx, block.net);
    if tx.state.blocks_of(scope).next().is_none() {
        tx.state.take::<ScopeRecord>(scope);
    }
    tx.mark_changed(&scope.deployment);
}

/// Prevents the immediate reuse of released addresses.
pub(in crate::apply) fn quarantine(tx: &mut Tx<'_>, net: Ipv4Net) {
    tx.state.put(Quarantine { net, until: WallMs(tx.now.0.saturating_add(QUARANTINE.0)) });
}

/// Applies the parts of a new revision that need no rollout: releases the slot addresses of removed
/// services and updates the `internal` flag of the networks.
pub(in crate::apply) fn refresh(tx: &mut Tx<'_>, name: &DeploymentName) {
    slot_address::release(tx, name);
    let first = Scope { deployment: name.clone(), network: String::new() };
    let own = tx.state.scopes.range(first..).take_while(|(scope, _)| scope.deployment == *name);
    let records: Vec<_> = own.map(|(_, record)| record.clone()).collect();
    for record in records {
        let internal = is_internal(tx.state, &record.scope);
        tx.state.put(ScopeRecord { internal, ..record.as_ref().clone() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bridge_names_are_valid_interface_names() {
        let scope =
            |deployment: &str, network: &str| Scope::new(DeploymentName::new(deployment), network);
        // printf 'shop\0default' | sha256sum | xxd -r -p | base32 | cut -c1-10
        let name = bridge_name(&scope("shop", "_default"), 0);
        assert_eq!(name.len(), 15);
        assert_ne!(name, bridge_name(&scope("shop", "_default"), 1));
        assert_ne!(bridge_name(&scope("a", "b_c"), 0), bridge_name(&scope("a_b", "c"), 0));
        assert_eq!(name, "jaco-3w4alcjydb");
    }
}
