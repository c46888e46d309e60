//! The request and the events of a log stream that a client can resume on any node.

use crate::view::LogLine;
use jaco_model::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Selects log lines, and says which of them the client already has.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LogsRequest {
    /// Deployments, `deployment/service`, replicas or instances.
    pub targets: Vec<String>,
    /// Keep streaming new lines, including those of new replicas, until `until` has passed.
    pub follow: bool,
    /// Start, in milliseconds since the Unix epoch.
    pub since: Option<u64>,
    /// End, in milliseconds since the Unix epoch.
    pub until: Option<u64>,
    /// Number of lines from the end of each log's selection; defaults to all.
    pub tail: Option<u64>,
    /// Read the last ended run of each replica. Excludes `follow`.
    pub previous: bool,
    /// Continues a followed stream: the last position that it has sent for each instance.
    pub resume: Option<LogPositions>,
}

/// Positions by instance.
pub type LogPositions = BTreeMap<String, LogPosition>;

/// The part of an instance's log that is still to be sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LogPosition {
    /// The lines that `tail` selects.
    Tail,
    /// All lines.
    Start,
    After(LogCursor),
    /// Nothing: the instance is gone.
    End,
}

/// A line of a log, identified without relying on the order of timestamps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogCursor {
    /// The line's timestamp.
    pub ts: String,
    /// A hash of the first of the consecutive lines with this timestamp.
    pub first: u32,
    /// The number of lines from that first one to this one.
    pub count: u64,
}

/// An event of a log stream. The faults of a log have the details `replica`, `instance` and `host`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LogEvent {
    /// A line, and the position after it.
    Line { line: LogLine, instance: String, cursor: LogCursor },
    /// Positions that have changed without a line. This is the first event of a followed stream,
    /// and is sent every few seconds, even if it is empty.
    Positions(LogPositions),
    /// Lines may be lost between the details `from` and `to`, if those are known.
    Gap(Fault),
    /// A log cannot be read at the moment, and is tried again.
    Interrupted(Fault),
    /// The message that an interrupted log is read again.
    Resumed(String),
    /// A log cannot be read. The others go on.
    Failed(Fault),
    /// The node has no leader, so it may miss new instances.
    Stale(Fault),
    /// The last event of a complete stream.
    End,
}
