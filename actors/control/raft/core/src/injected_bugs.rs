//! Deliberate bugs that the simulator must detect. They take effect only with the `injected-bugs`
//! feature, which no build of the product enables.

use raft::eraftpb::{Entry, EntryType};

use crate::convert::decode_change_v1;

/// A well-known bug of raft integrations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// Applies and replies before the batch is durable. Symptom: an acknowledged write is lost in a
    /// crash, or a term has two leaders.
    AckBeforeFsync,
    /// Installs a snapshot without raising the commit index. Symptom: the durable log is
    /// inconsistent (invariant 5), at the latest after a restart.
    CommitNotRaisedWithSnapshot,
    /// Sends votes and acknowledgements before their batch is durable. Symptom: a term has two
    /// leaders, or a member lacks entries that it acknowledged.
    PersistedMessagesEarly,
    /// Skips an empty entry without checking its type.
    ///
    /// Only joint consensus has truly empty changes, and it is not used here. So the bug also skips
    /// changes of the protobuf default type, which is promotion to voter. Symptom: no voters are
    /// added, and members disagree about the list.
    SkipEmptyConfEntry,
    /// Serves reads without a quorum. Symptom: a partitioned or paused leader serves stale reads.
    LeaseReads,
}

/// Returns true for the entries that [`InjectedBug::SkipEmptyConfEntry`] skips.
pub(crate) fn looks_empty(entry: &Entry) -> bool {
    let is_change = entry.get_entry_type() == EntryType::EntryConfChange;
    let kind_is_default =
        || decode_change_v1(&entry.data).is_ok_and(|change| change.change_type == 0);
    entry.data.is_empty() || (is_change && kind_is_default())
}
