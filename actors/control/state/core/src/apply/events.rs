//! Records the events that `jaco events` shows, in the command that makes the change.
//!
//! The functions that take a new version of an entity compare it with the stored one, so they are
//! called before it is stored. Events are no part of the state hash, and their texts may change.

mod alert;
mod audited;
mod daemon;
mod data;
mod local_backups;
mod replica;
mod retention;
mod retired_deployments;

pub(super) use alert::{alert_began, alert_ended};
pub(super) use audited::audited;
pub(super) use daemon::daemon_restarted;
pub(super) use data::{
    backup_not_started, backups_forgotten, copy_diverged, copy_kept, data_operation,
    standby_cloned, standby_entered, standby_given_up, standby_not_cloned, sync_entered, sync_left,
};
pub(super) use local_backups::{deploy_backup_ended, local_backups_evicted, local_coverage_lost};
pub(super) use replica::{instance, instance_ended, unclean_stop, waiting};
pub(super) use retired_deployments::{retired_volumes_lost, retirement_hindered};

use super::{Tx, replay};
use jaco_model::entity::{ClusterEvent, EventId, EventType, Node, Rollout, RolloutState, Run};
use jaco_model::{DeploymentName, Fault, NodeId, level};

/// Maximum size of a message, in bytes.
const MESSAGE_MAX: usize = 300;

/// Records the start and the end of a rollout.
pub(super) fn rollout(tx: &mut Tx<'_>, new: &Rollout) {
    let old = tx.state.rollouts.get(&(new.deployment.clone(), new.service.clone()));
    let from = old.filter(|old| old.to == new.to).map(|old| old.state);
    // A revision has a rollout also for each service that it leaves alone.
    if from == Some(new.state) || (new.total == 0 && new.reason.is_none()) {
        return;
    }
    let revision = new.to;
    let message = match new.state {
        RolloutState::InProgress => format!("revision {revision} started"),
        RolloutState::Completed => format!("revision {revision} completed"),
        RolloutState::Paused => format!("revision {revision} paused"),
        RolloutState::Aborted => format!("revision {revision} failed"),
    };
    let event = ClusterEvent {
        deployment: Some(new.deployment.clone()),
        service: Some(new.service.clone()),
        from: from.map(|state| state.as_str().to_owned()),
        ..event(tx, EventType::Rollout, new.state.as_str(), message)
    };
    record(tx, caused_by(event, new.reason.as_ref()));
}

/// Records the changes of a node's version, status and conditions.
pub(super) fn node(tx: &mut Tx<'_>, new: &Node) {
    let Some(old) = tx.state.nodes.get(&new.id).cloned() else { return };
    let mut changes = Vec::new();
    if let Some(to) = version_change(&old.facts.version, &new.facts.version) {
        changes.push((
            None,
            to,
            format!("{to} from {} to {}", old.facts.version, new.facts.version),
        ));
    }
    if old.status != new.status {
        let to = new.status.as_str();
        changes.push((Some(old.status.as_str()), to, to.to_owned()));
    }
    let before = Vec::from_iter(old.conditions());
    let after = Vec::from_iter(new.conditions());
    for &condition in after.iter().filter(|condition| !before.contains(condition)) {
        changes.push((None, condition, format!("reports {condition}")));
    }
    for &condition in before.iter().filter(|condition| !after.contains(condition)) {
        changes.push((Some(condition), "cleared", format!("no longer reports {condition}")));
    }
    for (from, to, message) in changes {
        let host = Some(new.name.clone());
        let from = from.map(str::to_owned);
        record(tx, ClusterEvent { host, from, ..event(tx, EventType::Node, to, message) });
    }
}

fn version_change(old: &str, new: &str) -> Option<&'static str> {
    if old == new || old.is_empty() || new.is_empty() {
        return None;
    }
    let is_lower = level::version_numbers(new) < level::version_numbers(old);
    Some(if is_lower { "downgraded" } else { "upgraded" })
}

/// Records the end of an upgrade, once the level is stored. A new cluster rises from level 1.
pub(super) fn level_raised(tx: &mut Tx<'_>, from: u32) {
    let to = tx.state.feature_level();
    if from < replay::EVENTS {
        return;
    }
    let message = format!("all nodes are upgraded: feature level raised from {from} to {to}");
    let event = event(tx, EventType::Node, "level_raised", message);
    record(tx, event);
}

/// Records a move of the entry, as an event of the new holder, or else of the old one.
pub(super) fn entry_moved(
    tx: &mut Tx<'_>,
    from: Option<&NodeId>,
    to: Option<&NodeId>,
    reason: &str,
) {
    let name = |id: &NodeId| tx.state.nodes.get(id).map(|node| node.name.clone());
    let (host, message) = match (from.and_then(name), to.and_then(name)) {
        (Some(old), Some(new)) => (new, format!("takes the entry from {old} ({reason})")),
        (None, Some(new)) => (new, "takes the entry".to_owned()),
        (Some(old), None) => (old, format!("gives the entry up ({reason})")),
        (None, None) => return,
    };
    let event = event(tx, EventType::Node, "entry_moved", message);
    record(tx, ClusterEvent { host: Some(host), ..event });
}

/// Records a new run, or a new state of one.
pub(super) fn run(tx: &mut Tx<'_>, new: &Run) {
    let from = tx.state.runs.get(&new.id).map(|old| old.state);
    if from == Some(new.state) {
        return;
    }
    let to = new.state.as_str();
    let event = ClusterEvent {
        deployment: Some(new.deployment.clone()),
        service: Some(new.service.clone()),
        instance: new.instance.clone(),
        host: new.host.clone(),
        from: from.map(|state| state.as_str().to_owned()),
        run: Some(new.id.clone()),
        ..event(tx, EventType::Run, to, format!("{} {to}", new.id))
    };
    record(tx, caused_by(event, new.fault.as_ref()));
}

/// Records the end of a deletion.
pub(super) fn purged(tx: &mut Tx<'_>, name: &DeploymentName) {
    let event = event(tx, EventType::Deployment, "deleted", "deleted".to_owned());
    record(tx, ClusterEvent { deployment: Some(name.clone()), ..event });
}

/// Builds the next event, without a subject.
fn event(tx: &Tx<'_>, kind: EventType, to: &str, message: String) -> ClusterEvent {
    let epoch = tx.state.cluster.as_ref().map_or(0, |cluster| cluster.epoch);
    let first = EventId { epoch, index: tx.index, ordinal: 0 };
    let last = tx.state.events.get_max().map(|(id, _)| *id).filter(|last| *last >= first);
    ClusterEvent {
        id: last.map_or(first, |last| EventId { ordinal: last.ordinal.saturating_add(1), ..last }),
        ts: tx.now,
        kind,
        deployment: None,
        service: None,
        replica: None,
        instance: None,
        run: None,
        host: None,
        domain: None,
        from: None,
        to: to.to_owned(),
        code: None,
        alert: None,
        incident: None,
        message,
    }
}

fn caused_by(event: ClusterEvent, cause: Option<&Fault>) -> ClusterEvent {
    let Some(cause) = cause else { return event };
    let message = format!("{}: {}", event.message, cause.message);
    ClusterEvent { code: Some(cause.code), message, ..event }
}

/// Stores an event, and drops older ones if there are too many.
fn record(tx: &mut Tx<'_>, event: ClusterEvent) {
    // A message can quote the output of a container.
    let kept = &event.message[..event.message.floor_char_boundary(MESSAGE_MAX)];
    let mark = if kept.len() < event.message.len() { "…" } else { "" };
    let message = kept.replace(char::is_control, " ") + mark;
    tx.state.put(ClusterEvent { message, ..event });
    for id in retention::surplus(tx.state, tx.now) {
        tx.state.take::<ClusterEvent>(&id);
    }
}
