//! A problem that has lasted, and the channels that have been told of it.

use super::CopyKey;
use crate::view::Problem;
use crate::{DeploymentName, ErrorCode, Millis, NodeName, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One occurrence of a problem. The record is kept until its end is delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// Never used again in the cluster.
    pub id: String,
    /// The problem as it was when the incident was opened.
    pub problem: Problem,
    /// The time at which the leader first saw the problem.
    pub since: WallMs,
    /// The time of the end, and a sentence about it.
    pub end: Option<(WallMs, String)>,
    /// The channels that have accepted the beginning.
    pub begun_on: BTreeSet<String>,
    /// The channels that have also accepted the end.
    pub ended_on: BTreeSet<String>,
    /// The causes when the incident was opened. Empty for most kinds, and below
    /// feature level 8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<IncidentCause>,
}

impl Incident {
    /// The maximum number of records.
    pub const KEPT: usize = 1_000;

    /// Creates the record of an incident that no channel has been told of.
    pub fn new(id: String, problem: Problem, since: WallMs) -> Incident {
        let (begun_on, ended_on) = Default::default();
        Incident { id, problem, since, end: None, begun_on, ended_on, causes: Vec::new() }
    }

    /// Returns true if the incident has not ended, and has the kind and subject of `problem`.
    pub fn is_open_for(&self, problem: &Problem) -> bool {
        self.end.is_none()
            && (self.problem.kind, &self.problem.subject) == (problem.kind, &problem.subject)
    }

    /// Returns the forecast with which the loss of a host was announced.
    pub fn forecast(&self) -> Option<&Forecast> {
        self.causes.iter().find_map(|cause| match cause {
            IncidentCause::Forecast(forecast) => Some(forecast),
            _ => None,
        })
    }

    /// Returns the host from whose loss the incident has followed.
    pub fn lost_host(&self) -> Option<&NodeName> {
        self.causes.iter().find_map(|cause| match cause {
            IncidentCause::LostHost(host) => Some(host),
            _ => None,
        })
    }

    /// Returns the alert that `channel` must get next.
    pub fn due_on(&self, channel: &str) -> Option<IncidentPhase> {
        if !self.begun_on.contains(channel) {
            return Some(IncidentPhase::Beginning);
        }
        (self.end.is_some() && !self.ended_on.contains(channel)).then_some(IncidentPhase::End)
    }

    /// Records that `channel` has accepted an alert. An alert that is not due changes nothing.
    pub fn record_delivery(&mut self, channel: &str, phase: IncidentPhase) {
        if self.due_on(channel) == Some(phase) {
            match phase {
                IncidentPhase::Beginning => self.begun_on.insert(channel.to_owned()),
                IncidentPhase::End => self.ended_on.insert(channel.to_owned()),
            };
        }
    }
}

/// A fact behind a problem. One that an open incident lacks may need another alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentCause {
    DivergedCopy(CopyKey),
    /// A follow has failed or is blocked. The message is only compared as a whole: it tells two
    /// mistakes with one code apart.
    Refusal {
        code: ErrorCode,
        message: String,
    },
    /// A follow is retrying. The words of an outage may differ at each attempt.
    Outage(ErrorCode),
    /// A follow is held, or its attempt has no outcome yet.
    Waiting,
    /// The problem follows from the loss of this host, which has its own incident.
    LostHost(NodeName),
    Forecast(Forecast),
    /// A deployment does not return as forecast.
    LateDeployment(DeploymentName),
}

/// The expected outcome of the loss of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecast {
    /// The first sentences of the message.
    pub text: String,
    /// The deployments that wait for a user.
    pub stuck: BTreeSet<DeploymentName>,
    /// The time from the beginning of the incident until all others serve again.
    pub back_after: Millis,
}

/// The record that a deployment with `standby: auto` was once fit to survive the loss of any host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Promise {
    Held,
    /// `summary` and `hint` are those of the latest verdict.
    Broken {
        since: WallMs,
        summary: String,
        hint: Option<String>,
    },
}

impl Promise {
    /// The time for which a promise may be broken without an alert, as for a reboot.
    pub const ALERT_AFTER: Millis = Millis::secs(15 * 60);
}

/// One of the two alerts of an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IncidentPhase {
    Beginning,
    End,
}
