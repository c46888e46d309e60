//! Collects the keys of the members below the feature level that lists them (ADR 0046).
//!
//! The log cannot hold a key below that level, so members announce their keys in heartbeats. The
//! leader adds them to the raise, and one entry both lists the keys and starts requiring them.

use crate::router::EffectRouter;
use jaco_model::command::{Command, Envelope};
use jaco_model::{Fault, NodeId};

/// Length of a key's SHA-256 digest in hex digits.
const KEY_DIGITS: usize = 64;

impl EffectRouter {
    /// Sets the key with which this node authenticates.
    pub fn set_key(&mut self, key: String) {
        self.keys.insert(self.me.node.clone(), key);
    }

    /// Returns the key for an outgoing heartbeat.
    pub(crate) fn unlisted_key(&self) -> Option<String> {
        let is_listed = self.state.nodes.get(&self.me.node).is_some_and(|me| me.key.is_some());
        if is_listed {
            return None;
        }
        self.keys.get(&self.me.node).cloned()
    }

    /// Records the key in a heartbeat, which has none once the sender's state lists it.
    pub(crate) fn observe_key(&mut self, from: &NodeId, key: Option<&str>) {
        match key.filter(|key| key.len() == KEY_DIGITS) {
            Some(key) => self.keys.insert(from.clone(), key.to_owned()),
            None => self.keys.remove(from),
        };
    }

    /// On the leader, returns the raise that starts the listing of keys, with the keys added.
    ///
    /// # Errors
    /// If a member does not support the level, or its key is missing. The raise must then stay out of
    /// the log, because older versions cannot read past it.
    pub(crate) fn complete_raise(&self, envelope: &Envelope) -> Result<Option<Envelope>, Fault> {
        let Command::RaiseFeatureLevel { level, .. } = envelope.command else { return Ok(None) };
        self.state.check_member_versions(level)?;
        if !(self.leads && self.state.starts_listing_keys(level)) {
            return Ok(None);
        }
        self.state.check_member_keys(level, &self.keys)?;
        let command = Command::RaiseFeatureLevel { level, keys: self.keys.clone() };
        Ok(Some(Envelope { command, ..envelope.clone() }))
    }
}
