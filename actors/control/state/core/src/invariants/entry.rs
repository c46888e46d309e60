//! Invariant checks of the entry.

use super::{INTERNAL, Violation, ensure};
use crate::State;
use crate::rules::traffic::entry_settings::entry_settings_of;
use jaco_model::entity::Entry;
use std::net::IpAddr;

impl State {
    pub(super) fn check_entry(&self) -> Result<(), Violation> {
        let check = |holds, message: &str| ensure(holds, INTERNAL, || message.to_owned());
        let parsed = self.cluster.as_deref().and_then(entry_settings_of);
        check(parsed == self.entry_settings, "the index of the entry's settings is wrong")?;
        if parsed.is_none() {
            let is_memory = |entry: &Entry| {
                let memory = Entry { published: entry.published.clone(), ..Entry::default() };
                !entry.published.is_empty() && *entry == memory
            };
            let is_clear = self.entry_nodes.is_empty() && self.entry().is_none_or(is_memory);
            return check(is_clear, "records of the entry outlive its settings");
        }
        let Some(entry) = self.entry() else { return check(false, "the entry has no record") };
        let mut nodes = self.entry_nodes.keys().chain(&entry.holder);
        check(
            nodes.all(|id| self.nodes.contains_key(id)),
            "the entry has a node that is no member",
        )?;
        let is_listed = |address: &IpAddr| entry.listed.contains(address);
        check(!entry.withdrawn.keys().any(is_listed), "an address is listed and withdrawn")?;
        let mut confirmed = entry.confirmed.iter().flat_map(|records| &records.addresses);
        check(confirmed.all(is_listed), "a confirmed address is not listed")?;
        check(entry.published.len() <= Entry::PUBLISHED_KEPT, "the entry keeps too many addresses")
    }
}
