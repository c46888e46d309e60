//! The events of alerts. Their times are those of the problem, which precede the alert by its delay.

use super::{event, record};
use crate::State;
use crate::apply::Tx;
use jaco_model::entity::{ClusterEvent, EventType, Incident};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, Millis, NodeName, ServiceName, WallMs};

pub(in crate::apply) fn alert_began(tx: &mut Tx<'_>, incident: &Incident) {
    let Problem { kind, summary, .. } = &incident.problem;
    let message = format!("{} began: {summary}", kind.as_str());
    record_alert(tx, incident, incident.since, ClusterEvent::FIRING, message);
}

pub(in crate::apply) fn alert_ended(
    tx: &mut Tx<'_>,
    incident: &Incident,
    at: WallMs,
    summary: &str,
) {
    let length = Millis::secs(at.0.saturating_sub(incident.since.0) / 1_000);
    let message = format!("{} ended after {length}: {summary}", incident.problem.kind.as_str());
    record_alert(tx, incident, at, "resolved", message);
}

fn record_alert(tx: &mut Tx<'_>, incident: &Incident, ts: WallMs, to: &str, message: String) {
    let Problem { kind, subject, deployment, .. } = &incident.problem;
    let mut event = ClusterEvent {
        ts,
        deployment: deployment.as_deref().map(DeploymentName::from),
        alert: Some(*kind),
        incident: Some(incident.id.clone()),
        ..event(tx, EventType::Alert, to, message)
    };
    if matches!(kind, ProblemKind::CertificateMissing | ProblemKind::CertificateExpiring) {
        event.domain = Some(subject.clone());
    } else if deployment.is_some() {
        event.service = service_named(subject);
    } else {
        event.host = host_named(tx.state, subject);
    }
    record(tx, event);
}

/// Reads `DEPLOYMENT/SERVICE`, which `/SCHEDULE` or `@SLOT` may follow. A project's data has none.
fn service_named(subject: &str) -> Option<ServiceName> {
    let name = subject.split(['/', '@']).nth(1)?;
    if name.is_empty() { None } else { Some(name.into()) }
}

/// Returns `None` for another subject, such as the entry. A removal ends the alerts of a node.
fn host_named(state: &State, subject: &str) -> Option<NodeName> {
    let members = state.nodes.values().map(|node| &node.name);
    let removed = state.tombstones.values().map(|tombstone| &tombstone.name);
    members.chain(removed).find(|name| name.as_str() == subject).cloned()
}
