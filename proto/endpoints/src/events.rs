//! The query and the reply of `GET /v1/events`.

use crate::view::ProblemCode;
use jaco_model::entity::{ClusterEvent, EventType};
use jaco_model::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Selects events.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// A deployment, `deployment/service`, replica or instance. It may have been deleted.
    pub target: Option<String>,
    /// Comma-separated types: `replica`, `rollout`, `deployment`, `node`, `certificate`, `run` and
    /// `alert`.
    #[serde(rename = "type")]
    pub kinds: Option<String>,
    /// The start among the events so far, in milliseconds since the Unix epoch.
    pub since: Option<u64>,
    /// The last time, in milliseconds since the Unix epoch. Its whole second is included.
    pub until: Option<u64>,
    /// Start after this id of an event, or after this `position` of a page.
    pub after: Option<String>,
    /// Stream a page for new events, and an empty one every two seconds.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub follow: bool,
}

/// Consecutive events, in the order in which they were recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventPage {
    pub events: Vec<EventView>,
    /// The `after` that continues this page on any node. It also advances past other events than
    /// the selected ones.
    pub position: String,
    /// `resync_required` if some of the selected events may no longer be kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Fault>,
    /// `quorum_lost` or `no_leader` if this node may lack the newest events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale: Option<Fault>,
}

/// One change in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventView {
    /// The same on every node.
    pub id: String,
    /// RFC 3339. It can be earlier than that of the event before: an alert has the time at which its
    /// problem began or ended.
    pub ts: String,
    #[serde(rename = "type")]
    pub kind: EventKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// The subject's state before the change, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The subject's new state, or the action that was taken.
    pub to: String,
    /// The code of the error that caused the change, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// For an alert, its kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alert: Option<ProblemCode>,
    /// For an alert, the id that its beginning and its end share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<String>,
    pub message: String,
}

impl From<&ClusterEvent> for EventView {
    fn from(event: &ClusterEvent) -> EventView {
        EventView {
            id: event.id.to_string(),
            ts: event.ts.to_string(),
            kind: event.kind.into(),
            deployment: event.deployment.as_ref().map(ToString::to_string),
            service: event.service.as_ref().map(ToString::to_string),
            replica: event.replica.as_ref().map(ToString::to_string),
            instance: event.instance.as_ref().map(ToString::to_string),
            host: event.host.as_ref().map(ToString::to_string),
            domain: event.domain.clone(),
            from: event.from.clone(),
            to: event.to.clone(),
            code: event.code.map(|code| code.to_string()),
            alert: event.alert.map(ProblemCode::from),
            incident: event.incident.clone(),
            message: event.message.clone(),
        }
    }
}

open_enum! {
    /// The kind of subject of an event.
    pub enum EventKind {
        Replica = "replica",
        Rollout = "rollout",
        Deployment = "deployment",
        Node = "node",
        Certificate = "certificate",
        Run = "run",
        Alert = "alert",
    }
}

impl From<EventType> for EventKind {
    fn from(kind: EventType) -> EventKind {
        match kind {
            EventType::Replica => EventKind::Replica,
            EventType::Rollout => EventKind::Rollout,
            EventType::Deployment => EventKind::Deployment,
            EventType::Node => EventKind::Node,
            EventType::Certificate => EventKind::Certificate,
            EventType::Run => EventKind::Run,
            EventType::Alert => EventKind::Alert,
        }
    }
}
