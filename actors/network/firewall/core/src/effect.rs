//! Effects of the firewall core.

use crate::conntrack::FlowFilter;
use crate::diff::Delta;
use crate::isolation::Isolation;
use crate::types::Ruleset;
use jaco_kit_core::OpId;
use std::sync::Arc;
use std::time::Duration;

/// An effect of the firewall core. Each operation is completed by exactly one input with the same
/// `op`. At most one of `Write`, `WriteElements` and `ReadBack` is in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Create or replace the whole table in one transaction. Completed by `Written`.
    Write { op: OpId, ruleset: Arc<Ruleset> },
    /// Add and delete set elements in one transaction. Completed by `Written`.
    WriteElements {
        op: OpId,
        delta: Delta,
        /// The write fails if the kernel is no longer at this generation.
        generation: u32,
    },
    /// Read the whole table. Completed by `ReadBack`.
    ReadBack { op: OpId },
    /// Delete conntrack entries. Completed by `FlowsEnded`.
    EndFlows {
        op: OpId,
        /// An entry is deleted if any of these filters matches it.
        flows: Vec<FlowFilter>,
    },
    /// Notify the rest of the daemon. There is no reply.
    Report(Report),
}

/// A status change or audit event of the firewall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The isolation status changed.
    Isolation(Isolation),
    /// The table differed from the ruleset just written. Audited as `isolation_self_test_failed`.
    SelfTestFailed { difference: String },
    /// Another process changed the table, and it has been repaired. Audited as
    /// `isolation_ruleset_reconciled`.
    Reconciled {
        /// Summary of the most recent change.
        difference: String,
        /// Name of the process that made the change, if known.
        by: Option<String>,
        /// Time from the notification to the end of the self-test.
        took: Duration,
        /// Repairs since the last report.
        count: u32,
    },
}
