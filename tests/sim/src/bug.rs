//! Injected bugs, which prove that the simulator can find real ones.
//!
//! A core's bugs are implemented in that core behind the `injected-bugs` feature, the others in
//! this crate.

/// An injectable bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Applies and replies before the batch is durable.
    AckBeforeFsync,
    /// The batch that installs a snapshot carries the commit index from before it.
    CommitNotRaised,
    /// Votes and acknowledgements are sent before the state behind them is durable.
    MessagesEarly,
    /// An empty entry is dropped without checking its type.
    SkipEmptyConf,
    /// The leader serves reads without confirming its leadership.
    LeaseReads,
    /// A wiped node keeps its old raft ID.
    RaftIdReused,
    /// A join token can be used twice.
    TokenTwice,
    /// Request IDs are not deduplicated.
    ForgetfulApply,
    /// Containers start without waiting for the firewall.
    UnfilteredStarts,
    /// The DNS responder sometimes misses a table update.
    LostTables,
    /// Only the daemon stops a singleton whose lease has expired.
    NoWatchdog,
    /// A container starts on data that another service is still leaving.
    TwoWriters,
}

const ALL: [(Bug, &str); 12] = [
    (Bug::NoWatchdog, "no-watchdog"),
    (Bug::AckBeforeFsync, "ack-before-fsync"),
    (Bug::CommitNotRaised, "commit-not-raised"),
    (Bug::MessagesEarly, "messages-early"),
    (Bug::SkipEmptyConf, "skip-empty-conf"),
    (Bug::LeaseReads, "lease-reads"),
    (Bug::RaftIdReused, "raft-id-reused"),
    (Bug::TokenTwice, "token-twice"),
    (Bug::ForgetfulApply, "forgetful-apply"),
    (Bug::UnfilteredStarts, "unfiltered-starts"),
    (Bug::LostTables, "lost-tables"),
    (Bug::TwoWriters, "two-writers"),
];

impl Bug {
    pub fn all() -> impl Iterator<Item = Bug> {
        ALL.iter().map(|(bug, _)| *bug)
    }

    pub fn from_name(name: &str) -> Option<Bug> {
        ALL.iter().find(|(_, of)| *of == name).map(|(bug, _)| *bug)
    }

    /// Returns the name used by `--bug`.
    pub fn name(self) -> &'static str {
        ALL.iter().find(|(bug, _)| *bug == self).map_or("", |(_, name)| name)
    }
}
