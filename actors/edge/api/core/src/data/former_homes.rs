//! Finds the replicas that a command takes away from their data, or does not lead back to it.
//!
//! The scheduler's dry run names their nodes, so a node that is full counts like one that is down.

use crate::decision::Findings;
use crate::facts::Facts;
use crate::request::Requester;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::command::Command;
use jaco_model::data::declared_parts;
use jaco_model::entity::{FormerHome, Instance, PartKind, RevisionRecord, Slot};
use jaco_model::{DeploymentName, ErrorCode, Fault, ReplicaId, Revision};
use jaco_scheduler::preview_commands;
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// Returns the replicas that it has listed, each once.
pub(super) fn check(
    facts: &Facts,
    name: &DeploymentName,
    command: Command,
    findings: &mut Findings,
) -> BTreeSet<ReplicaId> {
    let state = &*facts.state;
    let mut listed = BTreeSet::new();
    let Some(deployment) = state.deployments.get(name) else { return listed };
    let own = state.replicas.values().filter(|replica| replica.deployment == *name);
    let with_data = own.map(|replica| &replica.id).filter(|id| holder(state, id).is_some());
    let replicas = BTreeSet::from_iter(with_data.chain(deployment.former_homes.keys()));
    if replicas.is_empty() {
        return listed;
    }
    // The sender of a command that the state machine rejects gets the fault later.
    let Ok((after, _)) = facts.try_command(&Requester::local(), command.clone()) else {
        return listed;
    };
    let is_rollback = matches!(command, Command::Rollback(_));
    let restored = if is_rollback {
        after.current(name).and_then(|record| record.restored_from)
    } else {
        None
    };
    let Ok(plan) = preview_commands(state, name, &[command], &BTreeSet::new(), &facts.cancellation)
    else {
        return listed;
    };
    for replica in replicas {
        let homes = deployment.former_homes.get(replica).map(Vec::as_slice).unwrap_or_default();
        let change = plan.changes.iter().find(|change| change.replica == replica.as_str());
        let course = Course {
            replica,
            homes,
            awaiting: awaiting_homes(state, &after, name, homes, restored),
            holder: holder(state, replica),
            to: change.and_then(|change| change.to_host.as_deref().or(change.host.as_deref())),
            is_rollback,
        };
        let Some((kind, warning)) =
            course.missed_volumes(&after, name).or_else(|| course.left_data(state))
        else {
            continue;
        };
        if kind.data_change().is_some() {
            listed.insert(replica.clone());
        }
        findings.warn(kind, [warning]);
    }
    listed
}

/// Returns the last instance of a replica, if it has data on a live node that would not follow it.
fn holder<'a>(state: &'a State, id: &ReplicaId) -> Option<&'a Instance> {
    let replica = state.replicas.get(id)?;
    let last = state.present_or_last_instance(replica)?;
    let record =
        state.revision(&last.deployment, last.revision).or(state.current(&last.deployment))?;
    let service = record.spec.services.get(&last.service)?;
    let is_scratch_space = record.spec.has_scratch_volumes(service);
    let has_volumes = record.with_anonymous_volumes.contains(&last.service) && !is_scratch_space;
    let has_directory = declared_parts(&record.spec, service).iter().any(|(part, source)| {
        part.kind == PartKind::Directory
            && state.records_of(source).iter().any(|written| *written.node == last.node)
    });
    let is_carried = state.source_of_move(id).is_some() || *state.data_node(last) != last.node;
    ((has_volumes || has_directory) && !is_carried && state.is_alive(&last.node)).then_some(last)
}

/// Returns the last home of a slot that comes back, its home in the `restored` revision, or else
/// the homes that its placement allows again.
fn awaiting_homes<'a>(
    before: &State,
    after: &State,
    name: &DeploymentName,
    homes: &'a [FormerHome],
    restored: Option<Revision>,
) -> Vec<&'a FormerHome> {
    let Some(last) = homes.last() else { return Vec::new() };
    if !wants_slot(after, name, last) {
        return Vec::new();
    }
    if !wants_slot(before, name, last) {
        return vec![last];
    }
    if let Some(number) = restored
        && let Some(home) =
            homes.iter().find(|home| (home.entered_in..home.left_in).contains(&number))
    {
        return vec![home];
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
    let is_scratch_space = record.spec.has_scratch_volumes(service);
    let wanted = state.wanted_replicas(&state.deployments[name], service);
    !is_scratch_space && wanted.is_some_and(|replicas| index < replicas)
}

fn admits(state: &State, record: &RevisionRecord, home: &FormerHome) -> bool {
    let Some(node) = state.nodes.get(&home.node) else { return false };
    record.spec.services.get(&home.service).is_some_and(|service| service.placement.admits(node))
}

/// The nodes on which a replica has data, and the one that the dry run gives it.
struct Course<'a> {
    replica: &'a ReplicaId,
    homes: &'a [FormerHome],
    /// Those of `homes` to which the user may expect it to return.
    awaiting: Vec<&'a FormerHome>,
    holder: Option<&'a Instance>,
    to: Option<&'a str>,
    is_rollback: bool,
}

impl Course<'_> {
    fn ends_at(&self, state: &State, home: &FormerHome) -> bool {
        self.to == Some(host_of(state, &home.node).as_str())
    }

    fn returns(&self, state: &State) -> bool {
        self.awaiting.iter().any(|home| self.ends_at(state, home))
    }

    /// Warns of a replica that reaches none of the homes that await it.
    fn missed_volumes(
        &self,
        after: &State,
        name: &DeploymentName,
    ) -> Option<(WarningKind, Warning)> {
        if self.returns(after) {
            return None;
        }
        let last = self.awaiting.last()?;
        let is_up = after.can_act(&last.node);
        let is_open = is_up && after.nodes[&last.node].schedulable;
        let event = match self.to {
            Some(host) => format!("runs on {host}"),
            // The replica waits, and gets its node later.
            None if is_open => return None,
            None => "may start".to_owned(),
        };
        let host = host_of(after, &last.node);
        let cause = if is_up { "" } else { ", which is unavailable" };
        let mut message = format!(
            "{} {event} without the anonymous volumes that it has left on {host}{cause}",
            self.replica
        );
        let mut kind = WarningKind::EmptyStart;
        let from = self.holder.map(|instance| host_of(after, &instance.node));
        match from.zip(self.to) {
            Some((from, to)) if from != to => {
                message = format!("{message}, and leaves its data on {from}");
            }
            Some(_) if !self.is_rollback => kind = WarningKind::DataAdvice,
            Some(_) | None => {}
        }
        message += &self.older_volumes(after);
        let hint = match revision_leading_to(after, name, last) {
            Some(number) if is_open => {
                format!("to use them, run `jaco rollback {name} --to {number}`")
            }
            Some(_) | None => "to use them, place it there and restart it".to_owned(),
        };
        let warning = Fault::new(ErrorCode::AlreadyExists, message).with_service(&last.service);
        Some((kind, warning.with_host(host).with("hint", hint)))
    }

    /// Warns of the data on the node that a replica leaves, for whatever reason.
    fn left_data(&self, state: &State) -> Option<(WarningKind, Warning)> {
        let replica = self.replica;
        let holder = self.holder?;
        let from = host_of(state, &holder.node);
        let to = self.to.filter(|to| *to != from)?;
        let (kind, message) = if self.returns(state) {
            let message = format!(
                "{replica} returns to its anonymous volumes on {to}, and leaves those on {from} unused"
            );
            (WarningKind::UnusedData, message)
        } else {
            let older = self.older_volumes(state);
            let message =
                format!("{replica} moves to {to} without the data that it has on {from}{older}");
            (WarningKind::EmptyStart, message)
        };
        let warning = Fault::new(ErrorCode::AlreadyExists, message);
        Some((kind, warning.with_service(&holder.service).with_host(from)))
    }

    /// Returns the end of a message, which is empty unless the replica has been on its node before.
    fn older_volumes(&self, state: &State) -> String {
        match self.to {
            Some(to) if self.homes.iter().any(|home| self.ends_at(state, home)) => {
                format!("; it gets the older volumes of an earlier stay on {to}")
            }
            Some(_) | None => String::new(),
        }
    }
}

/// Returns the last revision whose rollback undoes the placement that keeps a replica from `home`.
fn revision_leading_to(state: &State, name: &DeploymentName, home: &FormerHome) -> Option<u64> {
    if admits(state, state.current(name)?, home) {
        return None;
    }
    (home.entered_in.0..home.left_in.0).rfind(|number| {
        state.revision(name, Revision(*number)).is_some_and(|record| admits(state, record, home))
    })
}
