//! The answer to the question whether a deployment would survive the loss of a host.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The expected outcome of the loss of a host for one deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SurvivalView {
    /// True if each service would run and each route would answer again, without a command.
    pub survives: bool,
    /// Such as `Does not survive node-3: web has no standby`. The data that a loss would cost is the
    /// age of the standbys.
    pub summary: String,
    /// The remedy, or a limit of the survival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The estimate of the longest outage, if it survives. It is 0 if no service stops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub back_in_seconds: Option<u64>,
    /// The nodes whose loss it would not survive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needed_nodes: Vec<String>,
    /// True if a PostgreSQL runs with `fsync=off`, so that even a group in sync can lose commits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub risks_commits: bool,
}
