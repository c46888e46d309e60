//! The standby of a data group, as `status` and the overview show it.

use jaco_model::open_enum;
use jaco_model::spec::Failover;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// The standby of a data group whose manifest asks for one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyView {
    /// The data group, such as `shop/db`.
    pub group: String,
    pub state: StandbyState,
    /// The node that has the data in use. Omitted until the services have been placed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,
    /// The node of the standby. Omitted if it is `absent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// As the manifest says. See `auto_off` and `sync`.
    pub failover: FailoverMode,
    /// The standby has all writes up to this time. RFC 3339. Omitted unless its node responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_as_of: Option<String>,
    /// The time since `data_as_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The highest `age_ms` of the last hour, or since the daemon of its node has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_age_ms: Option<u64>,
    /// The later time that PostgreSQL would have after a promotion, by its log. RFC 3339. Omitted if
    /// the log would be cut at `data_as_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_as_of: Option<String>,
    /// The time since `log_as_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_age_ms: Option<u64>,
    /// The reason why it is not refreshed more often, with the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_back: Option<String>,
    /// From 0 to 100, while it is `filling` and its node responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filled_percent: Option<u8>,
    /// True if the log of PostgreSQL is copied each second.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub follows_log: bool,
    /// The reason why it is `absent`, or is not refreshed at present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The reason why the log of a PostgreSQL server is not followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_off: Option<String>,
    /// The reason why it would not take over by itself at present, other than being out of sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_off: Option<String>,
    /// The uploaded files that containers have written to. The standby lacks these changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written_files: Vec<String>,
    /// Omitted unless `failover` is `sync`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncView>,
}

/// The state of a data group with `standby: sync`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SyncView {
    /// True if the standby has each commit that PostgreSQL has acknowledged.
    pub in_sync: bool,
    /// The time since which it is out of sync. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// The reason why it is out of sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// The failover while it is out of sync: `auto` until it has first been in sync, then `manual`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acts_as: Option<FailoverMode>,
    /// The time that the standby adds to a commit. Omitted out of sync, and until it is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit_delay_us: Option<u64>,
    /// The log that a promotion would replay. Omitted out of sync, and unless the primary responds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_bytes: Option<u64>,
    /// The estimated time from a loss to the next commit. Omitted with `log_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover_ms: Option<u64>,
    /// True if the group has further volumes or writers. Their files are as old as `age_ms`.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub has_other_files: bool,
}

open_enum! {
    /// The state of a standby. Only one that is `current` or `stale` can be promoted.
    pub enum StandbyState {
        Absent = "absent",
        Filling = "filling",
        Current = "current",
        /// Older than its `max_age`.
        Stale = "stale",
    }
}

open_enum! {
    /// The way in which a standby takes over from a lost node.
    pub enum FailoverMode {
        /// By `jaco promote`.
        Manual = "manual",
        Auto = "auto",
        /// By itself and with each commit of PostgreSQL, while it is in sync.
        Sync = "sync",
    }
}

impl From<Failover> for FailoverMode {
    fn from(failover: Failover) -> FailoverMode {
        match failover {
            Failover::Manual => FailoverMode::Manual,
            Failover::Auto => FailoverMode::Auto,
            Failover::Sync => FailoverMode::Sync,
        }
    }
}

impl StandbyView {
    /// Returns true if it has all files of one instant.
    pub fn is_whole(&self) -> bool {
        matches!(self.state, StandbyState::Current | StandbyState::Stale)
    }

    pub fn is_in_sync(&self) -> bool {
        self.sync.as_ref().is_some_and(|sync| sync.in_sync)
    }
}
