//! Finds the replicas that a command does not lead back to the anonymous volumes which they have left.
//!
//! The scheduler's dry run names their nodes, so a node that is full counts like one that is down.

use crate::decision::Findings;
use crate::facts::Facts;
use crate::request::Requester;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::{PlanView, Warning};
use jaco_model::command::Command;
use jaco_model::entity::{FormerHome, RevisionRecord, Slot};
use jaco_model::{DeploymentName, ErrorCode, Fault, ReplicaId};
use jaco_scheduler::preview_commands;
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// Finds nothing for a command that the state machine rejects, because its fault follows.
pub(super) fn check(
    facts: &Facts,
    name: &DeploymentName,
    command: Command,
    findings: &mut Findings,
) {
    let state = &*facts.state;
    let Some(deployment) = state.deployments.get(name) else { return };
    if deployment.former_homes.is_empty() {
        return;
    }
    let Ok((after, _)) = facts.try_command(&Requester::local(), command.clone()) else { return };
    let mut returning = Vec::new();
    for (replica, homes) in &deployment.former_homes {
        let awaiting = awaiting_homes(state, &after, name, homes);
        if !awaiting.is_empty() {
            returning.push((replica, awaiting));
        }
    }
    if returning.is_empty() {
        return;
    }
    let Ok(plan) = preview_commands(state, name, &[command], &BTreeSet::new()) else { return };
    for (replica, homes) in returning {
        match missed_volumes(state, &plan, replica, &homes) {
            Some(warning) => findings.warn(WarningKind::EmptyStart, [warning]),
            None => findings.warn(WarningKind::UnusedData, newer_volumes(&plan, replica)),
        }
    }
}

/// Returns the last home of a slot that comes back, or the homes that its placement allows again.
fn awaiting_homes<'a>(
    before: &State,
    after: &State,
    name: &DeploymentName,
    homes: &'a [FormerHome],
) -> Vec<&'a FormerHome> {
    let Some(last) = homes.last() else { return Vec::new() };
    if !wants_slot(after, name, last) {
        return Vec::new();
    }
    if !wants_slot(before, name, last) {
        return vec![last];
    }
    let is_allowed_again = |home: &&FormerHome| {
        before.revision(name, home.left_in).is_some_and(|record| !admits(before, record, home))
            && before.current(name).is_some_and(|record| !admits(before, record, home))
            && after.current(name).is_some_and(|record| admits(after, record, home))
    };
    homes.iter().filter(is_allowed_again).collect()
}

/// A global replica has only one possible node, and a job without a backup only scratch space.
fn wants_slot(state: &State, name: &DeploymentName, home: &FormerHome) -> bool {
    let Slot::Index(index) = home.slot else { return false };
    let Some(record) = state.current(name) else { return false };
    let Some(service) = record.spec.services.get(&home.service) else { return false };
    let is_scratch_space = record.spec.job(service).is_some() && service.backup.is_none();
    let wanted = state.wanted_replicas(&state.deployments[name], service);
    !is_scratch_space && wanted.is_some_and(|replicas| index < replicas)
}

fn admits(state: &State, record: &RevisionRecord, home: &FormerHome) -> bool {
    let Some(node) = state.nodes.get(&home.node) else { return false };
    record.spec.services.get(&home.service).is_some_and(|service| service.placement.admits(node))
}

fn missed_volumes(
    state: &State,
    plan: &PlanView,
    replica: &ReplicaId,
    homes: &[&FormerHome],
) -> Option<Warning> {
    let last = homes.last()?;
    let is_up = state.can_act(&last.node);
    let change = plan.changes.iter().find(|change| change.replica == replica.as_str());
    let event = match change.and_then(|change| change.to_host.as_ref().or(change.host.as_ref())) {
        Some(host) if homes.iter().any(|home| host_of(state, &home.node) == *host) => return None,
        Some(host) => format!("runs on {host}"),
        // The replica waits, and gets its node later.
        None if is_up && state.nodes[&last.node].schedulable => return None,
        None => "may start".to_owned(),
    };
    let host = host_of(state, &last.node);
    let cause = if is_up { "" } else { ", which is unavailable" };
    let message = format!(
        "{replica} {event} without the anonymous volumes that it has left on {host}{cause}"
    );
    let warning = Fault::new(ErrorCode::AlreadyExists, message).with_service(&last.service);
    Some(warning.with_host(host).with("hint", "to use them, place it there and restart it"))
}

/// Warns of the data that a replica has written while it was away from the home to which it returns.
fn newer_volumes(plan: &PlanView, replica: &ReplicaId) -> Option<Warning> {
    let change = plan.changes.iter().find(|change| change.replica == replica.as_str())?;
    let from = change.host.as_ref()?;
    let to = change.to_host.as_ref()?;
    let message = format!(
        "{replica} returns to its anonymous volumes on {to}, and leaves those on {from} unused"
    );
    let warning = Fault::new(ErrorCode::AlreadyExists, message);
    Some(warning.with_service(&change.service).with_host(from))
}
