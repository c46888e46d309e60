//! The lines of `logs`.

use super::ErrorBody;
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An item of a log stream. An error for one replica does not end the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LogItem {
    Log(LogLine),
    Failed(ErrorBody),
}

/// One line of a container's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The engine's timestamp, RFC 3339 with fractional seconds.
    pub ts: String,
    /// Replica id.
    pub replica: String,
    /// The node's hostname.
    pub host: String,
    pub stream: OutputStream,
    /// The text without the line terminator.
    pub line: String,
}

open_enum! {
    /// The stream to which a container has written.
    pub enum OutputStream {
        Stdout = "stdout",
        Stderr = "stderr",
    }
}
