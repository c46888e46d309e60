//! The events that `jaco events` shows: changes of the cluster, each with its cause.

use crate::view::ProblemKind;
use crate::{
    DeploymentName, ErrorCode, InstanceId, NodeName, ReplicaId, RunId, ServiceName, WallMs,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// One change of a replica, rollout, deployment, node, certificate, run or alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEvent {
    pub id: EventId,
    /// Cluster time of the change. Some changes are recorded later, such as the beginning of an
    /// alert, so the times are not in the order of the ids.
    pub ts: WallMs,
    #[serde(rename = "type")]
    pub kind: EventType,
    /// For a certificate, the deployment that owns the domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<ReplicaId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<InstanceId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<NodeName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The subject's state before the change, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The subject's new state, or the action that was taken.
    pub to: String,
    /// The error that caused the change, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    /// For an alert, its kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<ProblemKind>,
    /// For an alert, the id of its incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<String>,
    /// One line without control characters.
    pub message: String,
}

impl ClusterEvent {
    /// The `to` of an alert's beginning.
    pub const FIRING: &str = "firing";

    /// Returns the run in an event of that type. Below level 8, only the message names it.
    pub fn run_id(&self) -> &str {
        match &self.run {
            Some(id) => id.as_str(),
            None => self.message.split(' ').next().unwrap_or_default(),
        }
    }
}

/// The position of an event, which is the same on every node. Written as `1-4711-0`.
///
/// It names the log entry instead of counting events, so that a version which records other events
/// does not shift all later ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct EventId {
    /// The cluster's epoch, because a rescue or restore uses log indexes again.
    pub epoch: u64,
    /// The log index of the change.
    pub index: u64,
    /// The position among the events of that log entry.
    pub ordinal: u32,
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.epoch, self.index, self.ordinal)
    }
}

impl FromStr for EventId {
    type Err = String;

    fn from_str(text: &str) -> Result<EventId, String> {
        let parse = || {
            let (epoch, rest) = text.split_once('-')?;
            let (index, ordinal) = rest.split_once('-')?;
            let epoch = epoch.parse().ok()?;
            let index = index.parse().ok()?;
            Some(EventId { epoch, index, ordinal: ordinal.parse().ok()? })
        };
        parse().ok_or_else(|| format!("{text:?} is not the id of an event, such as 1-4711-0"))
    }
}

impl From<EventId> for String {
    fn from(id: EventId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for EventId {
    type Error = String;

    fn try_from(text: String) -> Result<EventId, String> {
        text.parse()
    }
}

/// The kind of thing that an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventType {
    Replica,
    Rollout,
    Deployment,
    Node,
    Certificate,
    Run,
    /// From feature level 9 on.
    Alert,
}

impl EventType {
    pub const ALL: [EventType; 7] = [
        EventType::Replica,
        EventType::Rollout,
        EventType::Deployment,
        EventType::Node,
        EventType::Certificate,
        EventType::Run,
        EventType::Alert,
    ];

    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            EventType::Replica => "replica",
            EventType::Rollout => "rollout",
            EventType::Deployment => "deployment",
            EventType::Node => "node",
            EventType::Certificate => "certificate",
            EventType::Run => "run",
            EventType::Alert => "alert",
        }
    }
}
