//! The open sessions of a node. They are not in the state, so the node itself lists them.

use crate::InstanceId;
use serde::{Deserialize, Serialize};

/// A session in the container of an instance. The client of `jaco run` is none: it belongs to its
/// run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OpenSession {
    pub instance: InstanceId,
    pub kind: SessionKind,
}

/// The purpose of an [`OpenSession`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionKind {
    Exec,
    Debug,
    Copy,
    PortForward,
}

impl SessionKind {
    /// Returns the verb of `jaco` that opens such a session.
    pub const fn verb(self) -> &'static str {
        match self {
            SessionKind::Exec => "exec",
            SessionKind::Debug => "debug",
            SessionKind::Copy => "cp",
            SessionKind::PortForward => "port-forward",
        }
    }
}
