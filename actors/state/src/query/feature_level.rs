//! The feature level, which gates new formats and rules until all nodes support them.

use crate::State;
use jaco_model::entity::Node;
use jaco_model::{WallMs, level};

/// Delay between the upgrade of the last node and the automatic raise of the level. Nodes can be
/// downgraded during this time.
const DOWNGRADE_WINDOW_MS: u64 = 24 * 60 * 60 * 1_000;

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

    /// Returns the cluster time of the automatic raise, or `None` unless all nodes support a higher
    /// level.
    pub fn level_rises_at(&self) -> Option<WallMs> {
        self.upgraded_since.map(|since| WallMs(since.0.saturating_add(DOWNGRADE_WINDOW_MS)))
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
