//! The feature level, which gates new formats and rules until all nodes support them.

use crate::State;
use jaco_model::entity::Node;
use jaco_model::{ErrorCode, Fault, NodeId, level};
use std::collections::BTreeMap;

impl State {
    /// Returns the active feature level.
    pub fn feature_level(&self) -> u32 {
        self.cluster.as_ref().map_or(1, |cluster| cluster.feature_level)
    }

    /// Returns the nodes whose version does not support `level`, sorted by id.
    pub fn members_below(&self, level: u32) -> impl Iterator<Item = &Node> {
        let nodes = self.nodes.values().map(AsRef::as_ref);
        nodes.filter(move |node| level::of_version(&node.facts.version) < level)
    }

    /// Returns the highest level that all nodes support.
    pub fn supported_level(&self) -> u32 {
        let levels = self.nodes.values().map(|node| level::of_version(&node.facts.version));
        levels.min().unwrap_or(1)
    }

    /// Returns true if a raise to `level` starts the listing of the members' keys.
    pub fn starts_listing_keys(&self, level: u32) -> bool {
        self.feature_level() < level::MEMBER_KEYS && level >= level::MEMBER_KEYS
    }

    /// Checks that a raise to `level` with these keys locks out no member.
    ///
    /// # Errors
    /// If a member with peers has no key in `keys`.
    pub fn check_member_keys(
        &self,
        level: u32,
        keys: &BTreeMap<NodeId, String>,
    ) -> Result<(), Fault> {
        let has_ca = self.cluster.as_ref().is_some_and(|cluster| cluster.trust.is_some());
        let unknown = self.nodes.values().filter(|node| !keys.contains_key(&node.id));
        let unknown: Vec<&str> = unknown.map(|node| node.name.as_str()).collect();
        if !self.starts_listing_keys(level)
            || !has_ca
            || self.nodes.len() == 1
            || unknown.is_empty()
        {
            return Ok(());
        }
        let message = format!(
            "feature level {level} admits members by their keys, and the leader has not received \
             the key of {}",
            unknown.join(", ")
        );
        Err(Fault::new(ErrorCode::NodeUnreachable, message)
            .with_host(unknown.join(","))
            .with("hint", "start or remove each node that is down, then try again"))
    }

    /// Updates the time since which all nodes support a higher level.
    pub(crate) fn update_upgraded_since(&mut self) {
        let is_upgraded = self.supported_level() > self.feature_level();
        // Cluster time may have been set back.
        let now = self.cluster_time();
        let since = self.upgraded_since.map_or(now, |since| since.min(now));
        self.upgraded_since = is_upgraded.then_some(since);
    }
}
