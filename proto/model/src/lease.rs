//! Leases: their timing, on which the node and the leader must agree, and their record.
//!
//! A node renews its lease with a linearizable read that shows the node as up. The last renewal
//! therefore started before the node was declared down, and each side can measure from there with
//! its own clock.
//!
//! The constants of this module are for singletons, jobs and groups with a sync record. Those of
//! [`DataLease`] are for any other data group that the leader may promote on another node.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// From the start of the last renewal until the node sends the stop signal.
pub const STOP_AFTER: Duration = Duration::from_secs(10);

/// From the start of the last renewal until the container's processes are killed.
pub const KILL_AFTER: Duration = Duration::from_secs(15);

/// From the moment the leader sees the node down until it starts the singleton elsewhere. The
/// margin over [`KILL_AFTER`] covers clock drift and the kill itself.
pub const FAIL_OVER_AFTER: Duration = Duration::from_secs(17);

/// The lease of an instance that mounts a data group with `standby: auto` (ADR 0072).
///
/// The node enforces it for as long as its own state has this record. The leader counts on it only
/// once the node has confirmed that it has seen the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataLease {
    /// The index of the entry that made the record. A confirmation names it, so a late one cannot
    /// confirm a later record.
    pub number: u64,
    /// The node has confirmed the record, or has got it together with the instance.
    pub is_held: bool,
}

impl DataLease {
    /// From the start of the last renewal until the node sends the stop signal.
    pub const STOP_AFTER: Duration = Duration::from_secs(30);

    /// From the start of the last renewal until the container's processes are killed.
    pub const KILL_AFTER: Duration = Duration::from_secs(45);

    /// From the moment the leader sees the node down until it may switch to another copy.
    pub const SWITCH_AFTER: Duration = Duration::from_secs(50);

    /// Returns the claim of a node that agrees with this record.
    pub const fn claim(self) -> LeaseClaim {
        if self.is_held { LeaseClaim::Held(self.number) } else { LeaseClaim::Wanted }
    }

    /// Returns the record after a report in the entry `index`. A report without a claim withdraws
    /// the lease.
    pub fn after_report(
        stored: Option<DataLease>,
        claim: Option<LeaseClaim>,
        index: u64,
    ) -> Option<DataLease> {
        match (claim?, stored) {
            (LeaseClaim::Wanted, None) => Some(DataLease { number: index, is_held: false }),
            (LeaseClaim::Held(number), Some(lease)) if lease.number == number => {
                Some(DataLease { number, is_held: true })
            }
            (LeaseClaim::Wanted | LeaseClaim::Held(_), _) => stored,
        }
    }
}

/// The part of a node's report that takes up or keeps the [`DataLease`] of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LeaseClaim {
    /// The node asks for a record.
    Wanted,
    /// The node has seen the record with this number, and its watchdog has the container.
    Held(u64),
}
