//! The entry's address, the records that its names should have, and the wait of a drain.

use super::entry_candidates::entry_candidates;
use jaco_model::entity::{AddressStatus, Entry, EntryRecords, Node};
use jaco_model::spec::{EntryAddress, EntrySettings};
use jaco_model::work::{Outcome, WorkKind};
use jaco_model::{NodeId, WallMs};
use jaco_state::{State, all_host_addresses, disruption_of};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// The part of the entry for which the drain or removal of a node waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryWait {
    /// The node is the holder, or the next holder has not tried to take the address yet.
    Handover,
    /// The names still have an address of the node.
    Records,
    /// Resolvers may have an address of the node until this time.
    Caches(WallMs),
}

/// Formats the object of "waiting for … on node-1".
impl fmt::Display for EntryWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EntryWait::Handover => "the entry",
            EntryWait::Records => "the records of entry.names for the address",
            EntryWait::Caches(_) => "the TTL of the records for the address",
        })
    }
}

pub fn entry_address(state: &State) -> Option<EntryAddress> {
    state.entry_settings()?.address
}

/// Returns the result of a node's attempt to take the address that is set.
pub fn entry_address_status<'a>(state: &'a State, node: &NodeId) -> Option<&'a AddressStatus> {
    state.entry_report(node)?.status_of(state.entry_settings()?.address?)
}

/// Returns the records that the names should have. `None` leaves them as they are: there is no
/// name, or no address to publish.
pub fn wanted_entry_records(state: &State, now: WallMs) -> Option<EntryRecords> {
    let settings = state.entry_settings()?;
    let addresses = match settings.address {
        Some(address) if can_publish(state, address) => served_addresses(state, address),
        Some(_) => return None,
        None => public_entry_addresses(state, now),
    };
    if settings.names.is_empty() || addresses.is_empty() {
        return None;
    }
    Some(EntryRecords { names: settings.names.clone(), addresses })
}

/// A new address waits until a node holds it, so that the names never lead to a stranger.
fn can_publish(state: &State, address: EntryAddress) -> bool {
    let Some(entry) = state.entry() else { return false };
    let status = entry.holder.as_ref().and_then(|holder| entry_address_status(state, holder));
    matches!(status, Some(AddressStatus::Held { .. }))
        || address.all().all(|one| entry.listed.contains(&one))
}

/// Returns those of the entry's addresses at which the holder listens.
fn served_addresses(state: &State, address: EntryAddress) -> BTreeSet<IpAddr> {
    let report = state.entry_holder().and_then(|holder| state.entry_report(&holder.id));
    let is_served = |one: &IpAddr| report.is_none_or(|report| !report.reach.unserved.contains(one));
    address.all().filter(is_served).collect()
}

fn public_entry_addresses(state: &State, now: WallMs) -> BTreeSet<IpAddr> {
    let Some(entry) = state.entry() else { return BTreeSet::new() };
    // The first holder is named once the nodes have reported, and records wait for that too.
    let Some(holder) = &entry.holder else { return BTreeSet::new() };
    let mut nodes = entry_candidates(state, now);
    if state.nodes.len() == 2 {
        // Without the voter there is no leader who could remove its address.
        nodes.retain(|node| node.id == *holder);
    }
    // Nodes that the names have stay in them.
    let is_listed = |address: &IpAddr| entry.listed.contains(address);
    nodes.sort_by_key(|node| !public_addresses(state, &node.id).any(is_listed));
    nodes.truncate(Entry::PUBLISHED_NODES_MAX);
    let reports = nodes.iter().filter_map(|node| state.entry_report(&node.id));
    reports.flat_map(|report| report.usable_addresses()).copied().collect()
}

fn public_addresses<'a>(
    state: &'a State,
    node: &NodeId,
) -> impl Iterator<Item = &'a IpAddr> + use<'a> {
    state.entry_report(node).into_iter().flat_map(|report| &report.host.public)
}

/// Returns the addresses that do not make a record foreign: the entry's, those that JACO has
/// published, and those of the nodes.
pub fn own_entry_addresses(state: &State) -> BTreeSet<IpAddr> {
    let mut own = BTreeSet::new();
    if let Some(address) = state.entry_settings().and_then(|settings| settings.address) {
        own.extend(address.all());
    }
    if let Some(entry) = state.entry() {
        own.extend(entry.published.iter().chain(&entry.listed).copied());
    }
    for node in state.nodes.values() {
        own.extend(all_host_addresses(&node.facts));
    }
    for record in state.entry_nodes.values() {
        let host = &record.report.host;
        own.extend(host.public.iter().copied());
        own.extend(host.links.iter().map(|link| link.address.addr()));
    }
    own
}

/// Returns the part of the entry for which the drain or removal of a node still waits.
pub fn entry_wait(state: &State, node: &Node) -> Option<EntryWait> {
    let disruption = disruption_of(node)?;
    let entry = state.entry()?;
    if entry.holder.as_ref() == Some(&node.id) || is_handing_over(state, &node.id) {
        return Some(EntryWait::Handover);
    }
    if WorkKind::Entry.outcome(disruption) != Outcome::Awaited {
        return None;
    }
    // Behind one NAT, the address goes on serving another node.
    let is_shared = |address: &IpAddr| {
        let mut others = state.nodes.values().filter(|other| disruption_of(other).is_none());
        others.any(|other| public_addresses(state, &other.id).any(|theirs| theirs == address))
    };
    let entry_address = state.entry_settings()?.address;
    let is_entry = |address: &IpAddr| entry_address.is_some_and(|set| set.contains(*address));
    let stays = |address: &IpAddr| is_shared(address) || is_entry(address);
    let own = || public_addresses(state, &node.id).filter(|address| !stays(address));
    if own().any(|address| entry.listed.contains(address)) {
        return Some(EntryWait::Records);
    }
    let withdrawn_at = own().filter_map(|address| entry.withdrawn.get(address)).max()?;
    Some(EntryWait::Caches(withdrawn_at.after(EntrySettings::TTL)))
}

/// Returns the reason why a wait of [`entry_wait`] does not end by itself.
pub fn obstacle_to_entry_move(state: &State, wait: EntryWait) -> Option<String> {
    let names_problem = state.entry()?.names_problem.as_ref();
    match wait {
        EntryWait::Caches(_) => None,
        _ if entry_candidates(state, state.cluster_time()).is_empty() => {
            Some("no other node can hold it".to_owned())
        }
        EntryWait::Handover => None,
        EntryWait::Records => names_problem.map(|fault| fault.message.clone()),
    }
}

/// Returns true while the address is on its way from a node that is up. With `entry.command`, its
/// packets arrive there until the command of the next holder has ended.
fn is_handing_over(state: &State, node: &NodeId) -> bool {
    let has_address = state.entry_settings().is_some_and(|settings| settings.address.is_some());
    let is_taking = state.entry_holder().is_some_and(|holder| {
        state.is_alive(&holder.id) && entry_address_status(state, &holder.id).is_none()
    });
    let was_holder = state.entry().is_some_and(|entry| entry.previous.as_ref() == Some(node));
    has_address && is_taking && was_holder && state.is_alive(node)
}
