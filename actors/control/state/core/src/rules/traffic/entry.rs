//! The entry's settings and record, the records that its names should have, and the wait of a drain.

use crate::State;
use crate::rules::cluster::work::disruption_of;
use jaco_model::entity::{AddressStatus, Entry, EntryRecords, EntryReport, Node};
use jaco_model::spec::{EntryAddress, EntrySettings};
use jaco_model::work::{Outcome, WorkKind};
use jaco_model::{NodeId, WallMs};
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

impl State {
    /// Returns the settings of the entry, if it has an address or a name.
    pub fn entry_settings(&self) -> Option<&EntrySettings> {
        self.entry_settings.as_deref()
    }

    pub fn entry_address(&self) -> Option<EntryAddress> {
        self.entry_settings()?.address
    }

    /// Returns the record of the entry. It exists at least while [`State::entry_settings`] do.
    pub fn entry(&self) -> Option<&Entry> {
        self.entries.get(&()).map(AsRef::as_ref)
    }

    pub fn entry_holder(&self) -> Option<&Node> {
        self.nodes.get(self.entry()?.holder.as_ref()?).map(AsRef::as_ref)
    }

    /// Returns the last report of a node.
    pub fn entry_report(&self, node: &NodeId) -> Option<&EntryReport> {
        self.entry_nodes.get(node).map(|record| &record.report)
    }

    /// Returns the result of a node's attempt to take the address that is set.
    pub fn entry_address_status(&self, node: &NodeId) -> Option<&AddressStatus> {
        self.entry_report(node)?.status_of(self.entry_settings()?.address?)
    }

    /// Returns the interface on which the holder has the address, unless that node is down.
    pub fn entry_interface(&self) -> Option<&str> {
        let holder = self.entry_holder().filter(|holder| self.is_alive(&holder.id))?;
        match self.entry_address_status(&holder.id)? {
            AddressStatus::Held { interface } => Some(interface),
            AddressStatus::Conflict { .. } | AddressStatus::Failed { .. } => None,
        }
    }

    /// Returns true if the inputs of all queries about the entry are unchanged. Compares pointers, so
    /// it may report a change where there is none.
    pub fn has_same_entry(&self, other: &State) -> bool {
        self.entry_settings == other.entry_settings
            && self.entries.ptr_eq(&other.entries)
            && self.entry_nodes.ptr_eq(&other.entry_nodes)
            && self.nodes.ptr_eq(&other.nodes)
    }

    /// Returns the records that the names should have. `None` leaves them as they are: there is no
    /// name, or no address to publish.
    pub fn wanted_entry_records(&self, now: WallMs) -> Option<EntryRecords> {
        let settings = self.entry_settings()?;
        let addresses = match settings.address {
            Some(address) if self.can_publish(address) => address.all().collect(),
            Some(_) => return None,
            None => self.public_entry_addresses(now),
        };
        if settings.names.is_empty() || addresses.is_empty() {
            return None;
        }
        Some(EntryRecords { names: settings.names.clone(), addresses })
    }

    /// A new address waits until a node holds it, so that the names never lead to a stranger.
    fn can_publish(&self, address: EntryAddress) -> bool {
        let Some(entry) = self.entry() else { return false };
        let status = entry.holder.as_ref().and_then(|holder| self.entry_address_status(holder));
        matches!(status, Some(AddressStatus::Held { .. }))
            || address.all().all(|one| entry.listed.contains(&one))
    }

    fn public_entry_addresses(&self, now: WallMs) -> BTreeSet<IpAddr> {
        let Some(entry) = self.entry() else { return BTreeSet::new() };
        // The first holder is named once the nodes have reported, and records wait for that too.
        let Some(holder) = &entry.holder else { return BTreeSet::new() };
        let mut nodes = self.entry_candidates(now);
        if self.nodes.len() == 2 {
            // Without the voter there is no leader who could remove its address.
            nodes.retain(|node| node.id == *holder);
        }
        // Nodes that the names have stay in them.
        let is_listed = |address: &IpAddr| entry.listed.contains(address);
        nodes.sort_by_key(|node| !self.public_addresses(&node.id).any(is_listed));
        nodes.truncate(Entry::PUBLISHED_NODES_MAX);
        nodes.iter().flat_map(|node| self.public_addresses(&node.id)).copied().collect()
    }

    fn public_addresses<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a IpAddr> + use<'a> {
        self.entry_report(node).into_iter().flat_map(|report| &report.host.public)
    }

    /// Returns the addresses that do not make a record foreign: the entry's, those that JACO has
    /// published, and those of the nodes.
    pub fn own_entry_addresses(&self) -> BTreeSet<IpAddr> {
        let mut own = BTreeSet::new();
        if let Some(address) = self.entry_settings().and_then(|settings| settings.address) {
            own.extend(address.all());
        }
        if let Some(entry) = self.entry() {
            own.extend(entry.published.iter().chain(&entry.listed).copied());
        }
        for node in self.nodes.values() {
            own.extend(super::address::all_host_addresses(&node.facts));
        }
        for record in self.entry_nodes.values() {
            let host = &record.report.host;
            own.extend(host.public.iter().copied());
            own.extend(host.links.iter().map(|link| link.address.addr()));
        }
        own
    }

    /// Returns the part of the entry for which the drain or removal of a node still waits.
    pub fn entry_wait(&self, node: &Node) -> Option<EntryWait> {
        let disruption = disruption_of(node)?;
        let entry = self.entry()?;
        if entry.holder.as_ref() == Some(&node.id) || self.is_handing_over(&node.id) {
            return Some(EntryWait::Handover);
        }
        if WorkKind::Entry.outcome(disruption) != Outcome::Awaited {
            return None;
        }
        // Behind one NAT, the address goes on serving another node.
        let is_shared = |address: &IpAddr| {
            let mut others = self.nodes.values().filter(|other| disruption_of(other).is_none());
            others.any(|other| self.public_addresses(&other.id).any(|theirs| theirs == address))
        };
        let entry_address = self.entry_settings()?.address;
        let is_entry = |address: &IpAddr| entry_address.is_some_and(|set| set.contains(*address));
        let stays = |address: &IpAddr| is_shared(address) || is_entry(address);
        let own = || self.public_addresses(&node.id).filter(|address| !stays(address));
        if own().any(|address| entry.listed.contains(address)) {
            return Some(EntryWait::Records);
        }
        let withdrawn_at = own().filter_map(|address| entry.withdrawn.get(address)).max()?;
        Some(EntryWait::Caches(withdrawn_at.after(EntrySettings::TTL)))
    }

    /// Returns the reason why a wait of [`State::entry_wait`] does not end by itself.
    pub fn obstacle_to_entry_move(&self, wait: EntryWait) -> Option<String> {
        let names_problem = self.entry()?.names_problem.as_ref();
        match wait {
            EntryWait::Caches(_) => None,
            _ if self.entry_candidates(self.cluster_time()).is_empty() => {
                Some("no other node can hold it".to_owned())
            }
            EntryWait::Handover => None,
            EntryWait::Records => names_problem.map(|fault| fault.message.clone()),
        }
    }

    /// Returns true while the address is on its way from a node that is up. With `entry.command`, its
    /// packets arrive there until the command of the next holder has ended.
    fn is_handing_over(&self, node: &NodeId) -> bool {
        let has_address = self.entry_settings().is_some_and(|settings| settings.address.is_some());
        let is_taking = self.entry_holder().is_some_and(|holder| {
            self.is_alive(&holder.id) && self.entry_address_status(&holder.id).is_none()
        });
        let was_holder = self.entry().is_some_and(|entry| entry.previous.as_ref() == Some(node));
        has_address && is_taking && was_holder && self.is_alive(node)
    }
}
