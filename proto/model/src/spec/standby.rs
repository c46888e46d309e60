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
    /// The time for which `auto` or `sync` waits for the primary's node.
    pub after: Millis,
    /// Ship the WAL of PostgreSQL between points.
    pub log: bool,
    /// Patterns of files that the standby omits, as in a backup. A move takes them along.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// The superuser of PostgreSQL for `sync`. With `None` it follows from the service's environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

impl StandbySpec {
    /// The default of `every` for a capture that is no pause, and after a failed one.
    pub const EVERY: Millis = Millis::secs(60);

    /// The lowest `every`.
    pub const MIN_EVERY: Millis = Millis::secs(10);

    /// The default of `max_age`, unless three times a given `every` is longer.
    pub const MAX_AGE: Millis = Millis::secs(15 * 60);

    /// The highest age at the loss from which `auto` promotes a standby whose WAL is shipped.
    pub const MAX_WAL_AGE: Millis = Millis::secs(60);

    /// The default of `after`.
    pub const AFTER: Millis = Millis::secs(120);

    /// The default of `after` with `sync`.
    pub const SYNC_AFTER: Millis = Millis::secs(3);

    /// The lowest `after` without `sync`.
    pub const MIN_AFTER: Millis = Millis::secs(60);

    /// The shortest wait of `auto` for a host that has announced its shutdown.
    pub const AFTER_SHUTDOWN: Millis = Millis::secs(600);

    /// Returns the defaults, as a short form such as `standby: auto` gives them.
    pub const fn new(failover: Failover) -> StandbySpec {
        StandbySpec {
            failover,
            node: None,
            every: None,
            max_age: StandbySpec::MAX_AGE,
            after: match failover {
                Failover::Manual | Failover::Auto => StandbySpec::AFTER,
                Failover::Sync => StandbySpec::SYNC_AFTER,
            },
            log: true,
            exclude: Vec::new(),
            user: None,
        }
    }

    pub fn is_auto(&self) -> bool {
        self.failover == Failover::Auto
    }

    pub fn is_sync(&self) -> bool {
        self.failover == Failover::Sync
    }

    /// Returns true for `auto` and `sync`, with which the leader may promote the standby.
    pub fn fails_over(&self) -> bool {
        self.failover != Failover::Manual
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
    /// Also by the leader, while each commit of PostgreSQL waits for the standby.
    Sync,
}

impl Failover {
    /// Returns the name that manifests use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Failover::Manual => "manual",
            Failover::Auto => "auto",
            Failover::Sync => "sync",
        }
    }
}
