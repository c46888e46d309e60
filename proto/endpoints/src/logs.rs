//! The request and the events of a log stream that a client can resume on any node.

use crate::LineContext;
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
    /// Send only those of the selected lines that match this regular expression.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grep: Option<String>,
    /// With `grep`, also send these lines around each match, from the same log. The stream may then
    /// have further lines, so the client must apply the pattern too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<LineContext>,
    /// Also read the kept logs of removed containers, from all nodes; `{}` in a new request. The
    /// targets may then be gone, and `tail` counts across the logs of a series.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<LogHistory>,
}

/// The part of the history that a client already has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LogHistory {
    /// The position of the last line of each series.
    pub positions: BTreeMap<String, HistoryPosition>,
    /// The stream has sent `history_end`.
    pub ended: bool,
}

/// A line of the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryLine {
    pub line: LogLine,
    pub instance: String,
    /// Names the logs that are read one after the other: those of a replica, or of a service's runs.
    pub series: String,
    pub position: HistoryPosition,
}

/// The place of a line in its series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryPosition {
    /// The placement of the line's instance, in milliseconds since the Unix epoch.
    pub placed_at: u64,
    pub cursor: LogCursor,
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
    /// A line that was written before a request with `history`. Followed logs have `line` instead.
    HistoryLine(HistoryLine),
    /// The history is complete, and the followed logs come next.
    HistoryEnd {},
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
