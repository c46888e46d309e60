//! The feature level, which gates new formats and rules until all nodes support them.

use crate::State;
use jaco_model::entity::Node;
use jaco_model::level;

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
