//! The reasons why data cannot be taken back. An undo never puts other data in its place, so each names
//! what a user can do instead.

use super::advice::command;
use super::changes::recorded_kind;
use super::choose;
use super::target_data::{Mounted, TargetData};
use crate::{DataGroup, State, host_of};
use jaco_model::entity::{Backup, GroupKey, RevisionRecord};
use jaco_model::local_backup::{LOCAL_TARGET, Omission};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, Revision, ServiceName, prose};

/// Adds the undo whose target is closest to `to` and not discarded, and the rollback of the code alone.
pub(super) fn with_ways_on(
    state: &State,
    name: &DeploymentName,
    to: Revision,
    fault: Fault,
) -> Fault {
    let mut ways = Vec::from_iter(fault.detail("hint").map(str::to_owned));
    let changes = state.revisions_of(name).filter(|record| recorded_kind(record).is_some());
    let mut targets = Vec::from_iter(changes.map(|record| state.code_before(record)));
    targets.retain(|other| *other != to && !state.has_returned_to(name, *other));
    targets.retain(|other| !state.is_discarded(name, *other));
    targets.sort_by_key(|other| other.0.abs_diff(to.0));
    if let Some(other) = targets.into_iter().find(|other| choose(state, name, *other).is_ok()) {
        ways.push(format!("`{}` returns to revision {other} instead", command(name, other)));
    }
    let is_earlier = state.current(name).is_some_and(|current| to < current.number);
    if is_earlier && state.revision(name, to).is_some() {
        ways.push(format!("`jaco rollback {name} --to {to}` takes only the code back"));
    }
    if ways.is_empty() {
        ways.push(format!("`jaco history {name}` lists the revisions and their backups"));
    }
    fault.with_deployment(name).with("hint", ways.join("; "))
}

pub(super) fn no_deploy(name: &DeploymentName) -> Fault {
    let message = format!("no kept revision of \"{name}\" has run new code on its data");
    let hint = format!("`jaco rollback {name}` takes only the code back");
    Fault::new(ErrorCode::NoPreviousRevision, message).with_deployment(name).with("hint", hint)
}

pub(super) fn not_kept(name: &DeploymentName, to: Revision) -> Fault {
    let message = format!("revision {to} of \"{name}\" is not kept");
    Fault::new(ErrorCode::RevisionNotFound, message).with("revision", to)
}

pub(super) fn before_upgrade(to: Revision) -> Fault {
    let message = format!("revision {to} is from before an upgrade of PostgreSQL's data");
    Fault::new(ErrorCode::Conflict, message)
}

pub(super) fn never_ran(to: Revision) -> Fault {
    let message = format!("the code of revision {to} has never run, so no data fits it");
    Fault::new(ErrorCode::Conflict, message)
}

pub(super) fn unchanged(to: Revision) -> Fault {
    let message = format!("no new code has run on the data since revision {to}");
    Fault::new(ErrorCode::Conflict, message)
}

pub(super) fn nothing_returns(to: Revision, staying: &[Omission]) -> Fault {
    let mut message = format!("revision {to} has no data to take back");
    for Omission { services, reason } in staying {
        message += &format!("; that of {} has no backup, because {reason}", prose::list(services));
    }
    Fault::new(ErrorCode::Conflict, message)
}

pub(super) fn no_longer_mounted(changed_in: &RevisionRecord, mounted: &Mounted) -> Fault {
    let number = changed_in.number;
    let message = format!(
        "revision {number} may have changed {mounted}, which the current one does not mount"
    );
    Fault::new(ErrorCode::Conflict, message).with("hint", way_to_mounts_of(changed_in))
}

/// That revision has no mount to which the data could return, so the hint names the target.
pub(super) fn changed_through_other_mount(
    changed_in: &RevisionRecord,
    mounted: &Mounted,
    target: &RevisionRecord,
) -> Fault {
    let message = format!(
        "revision {} may have changed {mounted} through a directory inside or around it, and the \
         current one has no mount to which it can return",
        changed_in.number
    );
    Fault::new(ErrorCode::Conflict, message).with("hint", way_to_mounts_of(target))
}

fn way_to_mounts_of(RevisionRecord { number, spec, .. }: &RevisionRecord) -> String {
    format!("run `jaco rollback {} --to {number}` first, and then this command", spec.name)
}

pub(super) fn several_instants(group: &DataGroup) -> Fault {
    let message = format!("no single backup or copy has the earlier data of all of {}", group.key);
    Fault::new(ErrorCode::Conflict, message)
}

pub(super) fn group_unreachable(state: &State, group: &DataGroup) -> Fault {
    let key = &group.key;
    let restore = state.command_for_group("restore", key);
    let Some(node) = group.node.as_ref().filter(|node| state.nodes.contains_key(*node)) else {
        let message = format!("no host of the cluster is known to have the data of {key}");
        let hint = format!("`{restore}` brings a backup back");
        return Fault::new(ErrorCode::NodeLost, message).with("hint", hint);
    };
    host_down(state, &format!("the data of {key}"), node)
}

pub(super) fn source_unreachable(state: &State, group: &DataGroup, node: &NodeId) -> Fault {
    host_down(state, &format!("the earlier data of {}", group.key), node)
}

fn host_down(state: &State, subject: &str, node: &NodeId) -> Fault {
    let host = host_of(state, node);
    let fault = Fault::new(ErrorCode::NodeLost, format!("{subject} is on {host}, which is down"));
    fault.with("hint", format!("bring {host} back")).with_host(host)
}

pub(super) fn other_code_may_run(
    state: &State,
    service: &ServiceName,
    revision: Revision,
    node: &NodeId,
) -> Fault {
    let host = host_of(state, node);
    let obstacle = if state.is_alive(node) { "cannot reach its engine" } else { "is down" };
    let message = format!(
        "{service} of revision {revision} may still run on {host}, which {obstacle}, and could reach \
         the earlier data"
    );
    let hint = format!("bring {host} back, or run `jaco node remove --force {host}` if it is gone");
    Fault::new(ErrorCode::NodeLost, message).with("hint", hint).with_host(host)
}

pub(super) fn no_backup(
    state: &State,
    group: &DataGroup,
    data: &TargetData,
    changed_in: &RevisionRecord,
    reason: &str,
) -> Fault {
    let fault = lack_of_backup(data.services(), changed_in, reason);
    let member = data.services().iter().find(|service| group.members().contains(service));
    let subject = member.map_or_else(|| group.key.clone(), |member| group.key.with_service(member));
    with_other_backups(state, group, &subject, changed_in, fault)
}

pub(super) fn ungrouped(changed_in: &RevisionRecord, omission: &Omission) -> Fault {
    let hint = format!(
        "if the new code has not changed that mount, `jaco volume restore {}/ --target \
         {LOCAL_TARGET} --at ID --skip-jobs` takes the other data back",
        changed_in.spec.name
    );
    lack_of_backup(&omission.services, changed_in, &omission.reason.to_string()).with("hint", hint)
}

fn lack_of_backup(services: &[ServiceName], changed_in: &RevisionRecord, reason: &str) -> Fault {
    let message = format!(
        "the data of {} has no backup from before revision {}, because {reason}",
        prose::list(services),
        changed_in.number
    );
    Fault::new(ErrorCode::NotFound, message).about_backup()
}

pub(super) fn copies_gone(state: &State, group: &DataGroup, undo: &RevisionRecord) -> Fault {
    let message = format!(
        "the copies of {} that revision {} has retired have expired, were removed, or have been in \
         use since",
        group.key, undo.number
    );
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "copy");
    with_other_backups(state, group, &group.key, undo, fault)
}

/// Names the newest local backup of `subject` from before a revision, and the group's target. It passes
/// over the data that an undo has discarded.
fn with_other_backups(
    state: &State,
    group: &DataGroup,
    subject: &GroupKey,
    before: &RevisionRecord,
    fault: Fault,
) -> Fault {
    let subgroup = state.subgroup(group, &subject.service);
    let repositories = state.local_repositories_of(&subject.deployment);
    let readable = repositories.filter(|repository| state.is_alive(&repository.key.node));
    let backups = readable.flat_map(|repository| &repository.backups).map(|local| &local.backup);
    let earlier = backups.filter(|backup| {
        backup.time <= before.applied_at && state.local_backup_of(&subgroup, backup).is_some()
    });
    let in_force = earlier.filter(|backup| {
        let number = state.revision_of_local_backup(&subject.deployment, backup);
        number.is_none_or(|number| !state.is_discarded(&subject.deployment, number))
    });
    let mut ways = Vec::new();
    if let Some(backup) = in_force.max_by_key(|backup| backup.time) {
        ways.push(way_to_backup(state, subject, backup));
    }
    if let Some(backup) = &group.backup {
        let list = state.command_for_group("backups", subject);
        ways.push(format!("`{list}` lists its backups in {}", backup.to));
    }
    if ways.is_empty() { fault } else { fault.with("hint", ways.join("; ")) }
}

/// The code goes back first and no job runs, or the code to undo would change the restored data too.
fn way_to_backup(state: &State, subject: &GroupKey, backup: &Backup) -> String {
    let name = &subject.deployment;
    let time = backup.time;
    let restore = format!(
        "{} --target {LOCAL_TARGET} --at {:.8} --skip-jobs",
        state.command_for_group("restore", subject),
        backup.id
    );
    let number = state.revision_of_local_backup(name, backup);
    match number.filter(|number| state.revision(name, *number).is_some()) {
        Some(number) => format!(
            "`jaco rollback {name} --to {number}` and then `{restore}` bring back its code and data \
             of {time}"
        ),
        None => format!("`{restore}` brings back its data of {time}, whose code is not kept"),
    }
}
