//! The leader's changes to the record of the entry.

use crate::entity::EntryRecords;
use crate::{Fault, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Payload of [`super::Command::ChangeEntry`]. A repeated change has no effect.
///
/// `State::plan_entry` returns `Move` and `Expire`. The others surround the calls to the provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryChange {
    /// Names another holder, or none. It is rejected unless `from` is the holder.
    Move {
        from: Option<NodeId>,
        to: Option<NodeId>,
        /// A word for the audit log, such as `down` or `drained`.
        reason: String,
    },
    /// Records addresses before they are written, so that the next leader takes them for JACO's own.
    /// It is needed for those that [`crate::entity::Entry::listed`] lacks.
    Publish { addresses: BTreeSet<IpAddr> },
    /// Records that the provider has exactly these records.
    Confirm {
        records: EntryRecords,
        /// `entry_conflict` with the names that were not touched, if there are any.
        conflict: Option<Fault>,
    },
    /// Records that the provider could not be read or written.
    Fail { fault: Fault },
    /// Forgets withdrawn addresses whose TTL has passed, which ends the wait of a drain.
    Expire { addresses: BTreeSet<IpAddr> },
}
