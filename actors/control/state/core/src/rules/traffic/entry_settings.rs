//! The checks of new settings for the entry against the state.

use super::address::all_host_addresses;
use crate::State;
use jaco_model::entity::{ClusterMeta, Node};
use jaco_model::spec::EntrySettings;
use jaco_model::{Fault, prose};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// Returns the parsed settings, if they set an entry.
pub(crate) fn entry_settings_of(cluster: &ClusterMeta) -> Option<Arc<EntrySettings>> {
    let settings = EntrySettings::parse(&cluster.settings).ok()?;
    settings.is_set().then(|| Arc::new(settings))
}

impl State {
    /// Rejects settings in `next` that are malformed or contradict the state. Values that stay are not
    /// checked against the nodes again, so the removal of a listed node blocks no other change.
    pub(crate) fn check_entry_settings(&self, next: &ClusterMeta) -> Result<(), Fault> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let old = EntrySettings::parse(&cluster.settings).unwrap_or_default();
        let new = EntrySettings::parse(&next.settings)?;
        let members = BTreeSet::from_iter(self.nodes.values().map(|node| node.name.as_str()));
        let mut added = new.nodes.difference(&old.nodes);
        if let Some(unknown) = added.find(|host| !members.contains(host.as_str())) {
            let message =
                format!("{unknown} is not a node; the nodes are {}", prose::list(&members));
            let fault = EntrySettings::invalid(EntrySettings::NODES, "unknown", &message);
            return Err(fault.suggesting(unknown.as_str(), members));
        }
        let Some(address) = new.address else { return Ok(()) };
        let pool = next.ipam.unwrap_or_default().pool;
        if pool.contains(&address.ipv4) {
            return Err(unusable_entry_address(&format!(
                "{} is in {pool}, the pool of containers",
                address.ipv4
            )));
        }
        let is_added = |one: &IpAddr| old.address.is_none_or(|old| !old.contains(*one));
        for one in address.all().filter(is_added) {
            let has_it = |node: &&Arc<Node>| all_host_addresses(&node.facts).any(|own| own == one);
            if let Some(node) = self.nodes.values().find(has_it) {
                return Err(entry_address_taken_by(node, one));
            }
        }
        Ok(())
    }
}

pub fn entry_address_taken_by(node: &Node, address: IpAddr) -> Fault {
    let fault = unusable_entry_address(&format!("{address} is an address of {}", node.name));
    fault.with_host(&node.name).with("hint", "the entry needs an address that no host has")
}

pub fn unusable_entry_address(message: &str) -> Fault {
    EntrySettings::invalid(EntrySettings::ADDRESS, "conflict", message)
}
