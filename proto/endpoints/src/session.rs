//! The arguments of the endpoints that open a session with a container.

use crate::frame::Size;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Selects the instance of a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SessionQuery {
    /// `deployment/service`, a deployment with one service, a replica, an instance or a run. A
    /// service means its ready replica with the lowest index, else a running one.
    pub target: String,
    /// The index of the service's replica, from 0.
    pub index: Option<u32>,
    /// Take only a replica that is ready.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub ready: bool,
    /// Use the service's retired or diverged copy with this number instead of a replica. A command
    /// then runs in a new container without a network, on a clone of that copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
    /// Like `copy`, with the files of the backup whose id begins with this. It has precedence over `at`
    /// if a backup matches. If the files are those of PostgreSQL, a command without `entrypoint` runs
    /// beside a server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Like `backup`, with the last one up to this time, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<u64>,
    /// True if `at` is in cluster time, as when it stems from an age. Otherwise it may have been read
    /// from the clock of the data's host. Needs feature level 10.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub cluster_time: bool,
    /// The target that has the backup, or `@local`. Defaults to the service's, or else to `@local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_target: Option<String>,
    /// The node of `copy`, if several have that number, or the node that fetches the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

impl SessionQuery {
    pub fn names_backup(&self) -> bool {
        self.backup.is_some() || self.at.is_some()
    }
}

/// The instance with which a session is open.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Opened {
    pub replica: String,
    pub instance: String,
    /// Empty for a run that is not placed yet.
    pub host: String,
    /// The other replicas of the service have other data.
    pub has_own_data: bool,
    /// For a session with a retired or diverged copy: its role, node and time, in words. For one with
    /// a backup: its id and time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<String>,
    /// Explains why the audit log lacks this session.
    pub warning: Option<String>,
}

/// A command to run in a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExecRequest {
    /// The program and its arguments. Empty for `bash`, or else `sh`.
    pub command: Vec<String>,
    /// Asks for a terminal of this size.
    pub terminal: Option<Size>,
    /// `user[:group]`, by name or number.
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// Additional variables, as `NAME=value`.
    pub environment: Vec<String>,
    /// Gives the command all capabilities.
    pub privileged: bool,
    /// Runs the command in a container of this image, which shares the processes and the network
    /// of the target.
    pub image: Option<String>,
    /// With `copy`, replaces the entrypoint of the service, and drops its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
}

/// The options of forwarding ports. Each connection names its port.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ForwardRequest {}

/// Selects the run to attach to.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachQuery {
    pub run: String,
}

/// The options of attaching to a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AttachRequest {
    /// The size of the terminal, if the run has one.
    pub terminal: Option<Size>,
}
