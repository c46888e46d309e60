//! Requests and responses for runs and schedules.

use super::ProjectFiles;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A one-off run of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RunRequest {
    pub service: String,
    /// The program and its arguments. Empty for the service's own command.
    pub command: Vec<String>,
    /// Replaces the entrypoint. An empty list clears it.
    pub entrypoint: Option<Vec<String>>,
    /// `user[:group]`, by name or number.
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// Additional variables.
    pub environment: BTreeMap<String, String>,
    /// Runs this image instead of the service's.
    pub image: Option<String>,
    /// The name of the only node that may run it.
    pub node: Option<String>,
    /// Stops the run after this many seconds.
    pub timeout_seconds: Option<u64>,
    /// Allocates a terminal.
    pub tty: bool,
    /// The container starts once a client attaches to it, which must happen within 30 seconds.
    pub attach: bool,
    /// The caller's images and registry credentials, for an image that has to be resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<ProjectFiles>,
}

/// Selects schedules of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScheduleRequest {
    /// Omitted for all services.
    pub service: Option<String>,
    /// The name of an entry of `cron`; omitted for all schedules of the service.
    pub name: Option<String>,
}
