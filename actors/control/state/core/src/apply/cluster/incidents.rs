//! Opens and ends incidents, and records the delivery of their alerts.

use super::node::unknown_node;
use crate::apply::{Tx, events, replay};
use jaco_model::command::{IncidentChange, LeaderLoss, Reply};
use jaco_model::entity::{Deployment, Incident, Promise};
use jaco_model::view::{Problem, ProblemKind};
use jaco_model::{DeploymentName, Fault, NodeId, WallMs};

pub(in crate::apply) fn change(tx: &mut Tx<'_>, changes: &[IncidentChange]) -> Reply {
    for (position, change) in changes.iter().enumerate() {
        match change {
            IncidentChange::Open { problem, since, causes } => {
                let all = &tx.state.incidents;
                if all.len() < Incident::KEPT
                    && !all.values().any(|incident| incident.is_open_for(problem))
                {
                    // A rescue or restore can use a log index again, but in a new epoch.
                    let id = format!("{}-{}-{position}", tx.state.lineage().epoch, tx.index);
                    let mut incident = Incident::new(id, problem.clone(), tx.now.min(*since));
                    incident.causes.clone_from(causes);
                    events::alert_began(tx, &incident);
                    tx.state.put(incident);
                }
            }
            IncidentChange::End { id, at, summary } => end(tx, id, *at, summary),
            IncidentChange::Record { id, channel, phase } => {
                if let Some(incident) = tx.state.incidents.get(id) {
                    let mut incident = Incident::clone(incident);
                    incident.record_delivery(channel, *phase);
                    tx.state.put(incident);
                }
            }
            IncidentChange::SetPromise { deployment, promise } => {
                set_promise(tx, deployment, promise.clone());
            }
            IncidentChange::RecordHeartbeat { content, failure } => {
                super::secret_settings::record_heartbeat(tx, content, failure.clone());
            }
            IncidentChange::Remove { id } => {
                if tx.state.incidents.get(id).is_some_and(|incident| incident.end.is_some()) {
                    tx.state.take::<Incident>(id);
                }
            }
        }
    }
    Reply::Done
}

fn end(tx: &mut Tx<'_>, id: &str, at: WallMs, summary: &str) {
    let Some(incident) = tx.state.incidents.get(id).cloned() else { return };
    if incident.end.is_some() {
        return;
    }
    let at = at.min(tx.now).max(incident.since);
    events::alert_ended(tx, &incident, at, summary);
    tx.state.put(Incident { end: Some((at, summary.to_owned())), ..Incident::clone(&incident) });
}

/// Records the events of an incident that a node has kept in its memory. It has sent the alerts
/// itself, so the incident is not stored.
pub(in crate::apply) fn report_leader_loss(
    tx: &mut Tx<'_>,
    node: &NodeId,
    loss: &LeaderLoss,
) -> Result<Reply, Fault> {
    let host = tx.state.nodes.get(node).ok_or_else(|| unknown_node(node))?.name.to_string();
    // A node repeats its report if the reply is lost.
    if tx.state.events.values().any(|event| event.incident.as_ref() == Some(&loss.incident)) {
        return Ok(Reply::Done);
    }
    let ending = format!("{host} has a leader again");
    let problem = Problem {
        kind: ProblemKind::NoLeader,
        subject: host,
        deployment: None,
        summary: loss.summary.clone(),
        hint: None,
        command: String::new(),
    };
    let until = loss.until.min(tx.now);
    let incident = Incident::new(loss.incident.clone(), problem, loss.since.min(until));
    events::alert_began(tx, &incident);
    events::alert_ended(tx, &incident, until, &ending);
    Ok(Reply::Done)
}

fn set_promise(tx: &mut Tx<'_>, name: &DeploymentName, mut promise: Option<Promise>) {
    if let Some(Promise::Broken { since, .. }) = &mut promise {
        *since = tx.now.min(*since);
    }
    if let Some(deployment) = tx.state.deployments.get(name) {
        tx.state.put(Deployment { promise, ..Deployment::clone(deployment) });
    }
}

/// Records that a user has applied the files that an automatic rollback restored. That creates no
/// revision, but ends the problem of the failed rollout.
pub(in crate::apply) fn acknowledge_rollback(tx: &mut Tx<'_>, name: &DeploymentName) {
    if !tx.state.predates(replay::INCIDENTS)
        && let Some(deployment) = tx.state.deployments.get(name)
        && tx.state.unacknowledged_rollback(deployment).is_some()
    {
        tx.state.put(Deployment { updated_at: tx.now, ..Deployment::clone(deployment) });
    }
}
