//! Fatal errors of the raft core.

/// A failure after which this member must not take part in consensus.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The durable state is inconsistent. It is never repaired automatically.
    #[error("durable raft state is inconsistent: {what} is {found}, expected {expected}")]
    StorageCorrupt { what: &'static str, found: String, expected: String },
    #[error("invalid raft settings: {0}")]
    Config(String),
    #[error("writing the raft log failed: {0}")]
    StorageFailed(String),
    /// The disk was restored from an older copy. Voting with it could lose acknowledged entries.
    #[error(
        "the raft log ends at {last}, but this member had acknowledged entries up to {acknowledged}"
    )]
    LogRolledBack {
        /// Last index of the local log.
        last: u64,
        /// Index that this member acknowledged, according to the leader.
        acknowledged: u64,
    },
    /// A committed configuration change cannot be applied.
    #[error("cannot apply the committed membership change at index {index}: {reason}")]
    MembershipChange { index: u64, reason: String },
}
