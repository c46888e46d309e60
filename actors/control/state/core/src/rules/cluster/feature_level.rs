//! The feature level, which gates new formats and rules until all nodes support them.

use crate::State;
use jaco_model::entity::Node;
use jaco_model::{ErrorCode, Fault, level};

impl State {
    /// Returns the active feature level.
    pub fn feature_level(&self) -> u32 {
        self.cluster.as_ref().map_or(1, |cluster| cluster.feature_level)
    }

    /// Returns true if there is a cluster, and it has yet to be raised to [`level::FLOOR`].
    pub fn is_below_floor(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.feature_level < level::FLOOR)
    }

    /// Returns the nodes whose version does not support `level`, sorted by id.
    pub fn members_below(&self, level: u32) -> impl Iterator<Item = &Node> {
        let nodes = self.nodes.values().map(AsRef::as_ref);
        nodes.filter(move |node| level::of_version(&node.facts.version) < level)
    }

    /// Checks that the version of every member supports a raise to `level`.
    ///
    /// # Errors
    /// Names the members that run an older version. Levels 1 and 5 hash the words of this refusal.
    pub fn check_member_versions(&self, level: u32) -> Result<(), Fault> {
        let old: Vec<&str> = self.members_below(level).map(|node| node.name.as_str()).collect();
        if old.is_empty() {
            return Ok(());
        }
        let version = level::first_version(level);
        let message = format!("{} must run {version} or newer first", old.join(", "));
        Err(Fault::new(ErrorCode::VersionSkew, message).with("hosts", old.join(",")))
    }

    /// Returns the highest level that all nodes support.
    pub fn supported_level(&self) -> u32 {
        let levels = self.nodes.values().map(|node| level::of_version(&node.facts.version));
        levels.min().unwrap_or(1)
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
