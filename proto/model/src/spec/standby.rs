//! The settings of `x-jaco.standby`. None of them is part of the spec hash.

use crate::{Millis, NodeName};
use serde::{Deserialize, Serialize};

/// The standby of a data group. One service of the group has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbySpec {
    pub failover: Failover,
    /// The node of the standby while the primary is elsewhere. With `None` the leader chooses.
    pub node: Option<NodeName>,
    /// The time between pauses. With `None` it follows from the length of the last one.
    pub every: Option<Millis>,
    /// An older standby is stale.
    pub max_age: Millis,
    /// The time for which `auto` waits for the primary's node.
    pub after: Millis,
    /// Ship the log of PostgreSQL between points.
    pub log: bool,
    /// Patterns of files that the standby omits, as in a backup. A move takes them along.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
}

impl StandbySpec {
    /// The default of `every` for a capture that is no pause, and after a failed one.
    pub const EVERY: Millis = Millis::secs(60);

    /// The lowest `every`.
    pub const MIN_EVERY: Millis = Millis::secs(10);

    /// The default of `max_age`, unless three times a given `every` is longer.
    pub const MAX_AGE: Millis = Millis::secs(15 * 60);

    /// The highest age at the loss from which `auto` promotes a standby whose log is shipped.
    pub const MAX_LOG_AGE: Millis = Millis::secs(60);

    /// The default of `after`.
    pub const AFTER: Millis = Millis::secs(120);

    /// The lowest `after`.
    pub const MIN_AFTER: Millis = Millis::secs(60);

    /// The shortest wait of `auto` for a host that has announced its shutdown.
    pub const AFTER_SHUTDOWN: Millis = Millis::secs(600);

    /// Returns the defaults, as `standby: auto` or `standby: manual` gives them.
    pub const fn new(failover: Failover) -> StandbySpec {
        StandbySpec {
            failover,
            node: None,
            every: None,
            max_age: StandbySpec::MAX_AGE,
            after: StandbySpec::AFTER,
            log: true,
            exclude: Vec::new(),
        }
    }

    pub fn is_auto(&self) -> bool {
        self.failover == Failover::Auto
    }
}

/// The way in which a standby is promoted when its primary is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Failover {
    /// By `jaco promote`.
    #[default]
    Manual,
    /// Also by the leader.
    Auto,
}

impl Failover {
    /// Returns the name that manifests use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Failover::Manual => "manual",
            Failover::Auto => "auto",
        }
    }
}
