//! The leader's changes to incidents.

use crate::entity::{IncidentCause, IncidentPhase, Promise};
use crate::view::Problem;
use crate::{ContentId, DeploymentName, WallMs};
use serde::{Deserialize, Serialize};

/// One item of [`super::Command::ChangeIncidents`]. A repeated or outdated one has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentChange {
    /// Opens an incident, unless one of this kind and subject is open.
    Open {
        problem: Problem,
        since: WallMs,
        /// Ignored below feature level 8.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        causes: Vec<IncidentCause>,
    },
    /// Ends an open incident.
    End { id: String, at: WallMs, summary: String },
    /// Records that a channel has accepted an alert.
    Record { id: String, channel: String, phase: IncidentPhase },
    /// Records that the calls of the heartbeat with this value fail, or succeed again.
    RecordHeartbeat { content: ContentId, failure: Option<String> },
    /// Removes an incident that has ended.
    Remove { id: String },
    /// Replaces the promise of a deployment.
    SetPromise { deployment: DeploymentName, promise: Option<Promise> },
}
