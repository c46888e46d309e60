//! Settings of the cluster that decisions depend on.

use jaco_model::Millis;

/// The same on all members: any of them may lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Whether the feature level rises by itself, a day after the last member has learned it.
    pub raises_level: bool,
    /// How long a node may be down before its replicas are started elsewhere, unless their service
    /// says otherwise.
    pub reschedule_grace: Millis,
    /// Replicas move by themselves: off overloaded nodes, and to nodes that are new or back.
    pub rebalances: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { raises_level: true, reschedule_grace: Millis(0), rebalances: true }
    }
}
