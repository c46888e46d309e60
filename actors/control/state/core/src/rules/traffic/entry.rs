//! The entry's settings, record and holder.

use crate::State;
use jaco_model::entity::{Entry, Node};
use jaco_model::spec::EntrySettings;

impl State {
    /// Returns the settings of the entry, if it has an address or a name.
    pub fn entry_settings(&self) -> Option<&EntrySettings> {
        self.entry_settings.as_deref()
    }

    /// Returns the record of the entry. It exists at least while [`State::entry_settings`] do.
    pub fn entry(&self) -> Option<&Entry> {
        self.entries.get(&()).map(AsRef::as_ref)
    }

    pub fn entry_holder(&self) -> Option<&Node> {
        self.nodes.get(self.entry()?.holder.as_ref()?).map(AsRef::as_ref)
    }
}
