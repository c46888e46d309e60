//! Starts restores, and tracks them until their copies are whole.

use super::destinations::{self, Destination};
use super::{
    abandon, advance, audit, begin, copies, fail, find, local_backups, lost_operation, moves,
    promotions, standby_promotions, targets, tied_revisions, undo, upgrades,
};
use crate::apply::Tx;
use crate::apply::deploy::restart::request_replacement;
use crate::rules::data::data_group::DataGroup;
use crate::rules::data::data_operation::restore_of;
use crate::{State, host_of};
use jaco_model::command::NewRestore;
use jaco_model::data::DataSource;
use jaco_model::entity::{
    AuditType, DataOperation, DataPhase, DataWork, Desired, OverwrittenPart, Part, Replica,
    RestoreWork, Role, VolumeCopy,
};
use jaco_model::name::replica_in;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};

/// Starts the restores of an apply, whose revision is current already.
pub(in crate::apply) fn start_first(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    restores: &[NewRestore],
) -> Result<(), Fault> {
    for new in restores {
        let key = &new.group;
        if key.deployment != *name {
            let message = format!("an apply of \"{name}\" cannot restore {key}");
            return Err(crate::apply::cluster::node::invalid(message, "restores", "conflict"));
        }
        // The same command, run again while the restore goes on.
        if tx.state.open_operation(key).is_some_and(DataOperation::blocks_start) {
            continue;
        }
        if key.is_project() {
            super::project_members::admit_saved(tx, name, &new.backup.contents.parts);
        }
        check_no_data(tx.state, &find(tx, key)?, &new.node)?;
        start(tx, new, true)?;
    }
    Ok(())
}

/// Rejects a first restore onto `onto` of a group that has data on a member.
fn check_no_data(state: &State, group: &DataGroup, onto: &NodeId) -> Result<(), Fault> {
    let member = group.node.as_ref().filter(|node| state.nodes.contains_key(*node));
    let Some(node) = member else { return Ok(()) };
    // A record may outlast its data, which only the node can tell. Should there be data after
    // all, a restore on that node keeps it as a retired copy.
    if node == onto && state.group_instances(group).is_empty() {
        return Ok(());
    }
    let key = &group.key;
    let message = format!("{key} has data on {} already", host_of(state, node));
    let restore = state.command_for_group("restore", key);
    let hint = format!("apply without --restore-from; `{restore}` then replaces the data");
    let fault = Fault::new(ErrorCode::AlreadyExists, message).about_data();
    Err(fault.with_name(key).with("hint", hint))
}

pub(super) fn start(tx: &mut Tx<'_>, new: &NewRestore, blocks_start: bool) -> Result<u64, Fault> {
    let key = &new.group;
    let node = &new.node;
    let group = find(tx, key)?;
    check_source(tx, new)?;
    let member = new.member.as_ref();
    let stopped = tx.state.stopped_by_restore(&group, member, node);
    if !tx.rights().privileged {
        tx.state.check_unprivileged_restore(&stopped)?;
    }
    let lost = lost_operation(tx.state, key)?;
    let destinations = destinations::of(tx.state, &group, member, &new.backup, node)?;
    if let Some(member) = member {
        check_covers_lock(tx.state, &tx.state.subgroup(&group, member))?;
    }

    let failed_first = tx.state.restore_locking_group(key).cloned();
    for earlier in lost.iter().chain(&failed_first) {
        abandon(tx, earlier, Fault::new(ErrorCode::RunCanceled, "a restore has taken its place"));
    }
    let (in_place, copied): (Vec<_>, Vec<_>) = destinations
        .into_iter()
        .partition(|to| new.options.overwrites && can_overwrite(tx.state, &group, to, node));
    let data_as_of = new.backup.time_after(new.replay.as_ref());
    let work = RestoreWork {
        repository: new.from.to_string(),
        backup: new.backup.clone(),
        copies: copies::add_filling(tx, key, node, copied, data_as_of),
        blocks_start: blocks_start || failed_first.is_some(),
        has_incomplete_files: failed_first.is_some_and(|failed| failed.has_incomplete_files()),
        skips_jobs: new.options.skips_jobs,
        overwritten: in_place.into_iter().map(overwritten_part).collect(),
        member: new.member.clone(),
        replay: new.replay.clone(),
        revision: None,
    };
    targets::record_repository(tx, &new.target, work.repository.clone());
    let id = begin(tx, key, &new.target, node, DataWork::Restore(work));
    audit_start(tx, new);
    Ok(id)
}

/// Fails unless the caller may read the backup of a restore, and its store exists.
fn check_source(tx: &Tx<'_>, new: &NewRestore) -> Result<(), Fault> {
    if local_backups::is_meant(tx.state, &new.target) {
        return local_backups::check_restore(tx.state, new);
    }
    let deployments = [&new.group.deployment, &new.from.deployment];
    tx.state.check_target_reach(tx.rights(), deployments, &new.target)?;
    tx.state.find_target(&new.target).map(drop)
}

/// Rejects the restore of one member in place of an operation that keeps others stopped. They would
/// start without their data, or on incomplete files.
fn check_covers_lock(state: &State, restored: &DataGroup) -> Result<(), Fault> {
    let Some(earlier) = state.restore_locking_group(&restored.key) else { return Ok(()) };
    let mut locked = state.group_affected_by(earlier).into_iter().flat_map(|group| group.services);
    let Some(other) = locked.find(|service| !restored.services.contains(service)) else {
        return Ok(());
    };
    let message =
        format!("{}/{other} waits for its data, which must come first", restored.key.deployment);
    let fault = Fault::new(ErrorCode::InUse, message).with("operation", "restore");
    Err(fault.with("hint", state.ways_after_failure(earlier)))
}

pub(super) fn audit_start(tx: &mut Tx<'_>, new: &NewRestore) {
    let mut facts = vec![
        ("target", new.target.clone()),
        ("from", new.from.to_string()),
        ("backup", new.backup.id.clone()),
        ("host", host_of(tx.state, &new.node)),
    ];
    facts.extend(new.member.iter().map(|member| ("member", member.to_string())));
    let until = new.backup.replayed_until(new.replay.as_ref());
    facts.extend(until.map(|until| ("until", until.to_string())));
    if new.options.skips_jobs {
        facts.push(("skip_jobs", "true".to_owned()));
    }
    if new.options.overwrites {
        facts.push(("overwrite", "true".to_owned()));
    }
    audit(tx, AuditType::VolumeRestore, &new.group, &facts);
}

/// Returns false for a volume that the node does not have. It gets a new copy.
fn can_overwrite(state: &State, group: &DataGroup, to: &Destination, node: &NodeId) -> bool {
    let is_at_home = group.node.as_ref() == Some(node);
    match &to.source {
        DataSource::Directory(_) => true,
        DataSource::File(_) => false,
        DataSource::Anonymous(_) => is_at_home,
        DataSource::Volume { name, .. } => {
            let volume = state.volumes.get(&(name.clone(), node.clone()));
            is_at_home && volume.is_some_and(|volume| !volume.removing && !state.is_missing(volume))
        }
    }
}

fn overwritten_part(Destination { saved, part, name, .. }: Destination) -> OverwrittenPart {
    OverwrittenPart { saved, part, name }
}

/// Enters the phase `stopping`, unless the switch could not follow. `anonymous` names the anonymous
/// volumes that the copies replace.
pub(super) fn filled(tx: &mut Tx<'_>, operation: &DataOperation, anonymous: &[(Part, String)]) {
    if let Err(fault) = check_again(tx.state, operation) {
        return fail(tx, operation, fault);
    }
    copies::record_anonymous(tx, operation, anonymous);
    if operation.is_undo() {
        return undo::filled(tx, operation);
    }
    advance(tx, operation, DataPhase::Stopping);
}

/// Ends a restore whose node has written the parts in place.
pub(super) fn overwritten(tx: &mut Tx<'_>, operation: &DataOperation) {
    let Some(restore) = restore_of(operation) else { return };
    for part in &restore.overwritten {
        if let Some(primary) = tx.state.primary_copy(&part.name, &operation.node).cloned() {
            tx.state.put(VolumeCopy { data_as_of: restore.data_as_of(), ..primary });
        }
    }
    advance(tx, operation, DataPhase::Succeeded);
}

/// Repeats the checks of the start of a restore, promotion or upgrade.
pub(super) fn check_again(state: &State, operation: &DataOperation) -> Result<(), Fault> {
    let group = state.group(&operation.group).filter(|group| still_fits(state, group, operation));
    let group = group.ok_or_else(|| changed(operation))?;
    match &operation.work {
        DataWork::Restore(restore) if operation.is_undo() => {
            let all = undo::destinations_of(state, &group, restore).unwrap_or_default();
            destinations::check(state, &group, restore.member.as_ref(), &all, &operation.node)
        }
        DataWork::Restore(restore) => {
            let member = restore.member.as_ref();
            destinations::of(state, &group, member, &restore.backup, &operation.node).map(drop)
        }
        DataWork::Promote(work) => {
            standby_promotions::check_still_lost(state, &group, operation)?;
            let stopped = state.stopped_by_restore(&group, work.member.as_ref(), &operation.node);
            promotions::check_switch(state, &stopped, work, &operation.node)
        }
        DataWork::Upgrade(work) => upgrades::check_again(state, &group, work),
        DataWork::Backup(_) | DataWork::Move(_) => Err(changed(operation)),
    }
}

/// Returns true if an operation would still replace the same parts of its group.
pub(super) fn still_fits(state: &State, group: &DataGroup, operation: &DataOperation) -> bool {
    if !tied_revisions::is_next(state, operation) {
        return false;
    }
    match &operation.work {
        DataWork::Restore(restore) if operation.is_undo() => {
            undo::destinations_of(state, group, restore).is_some()
        }
        DataWork::Restore(restore) => destinations::still_fit(state, group, restore),
        DataWork::Promote(work) => promotions::destinations(state, group, work).is_some(),
        DataWork::Move(work) => moves::destinations(state, group, work).is_some(),
        DataWork::Upgrade(work) => upgrades::still_fits(state, group, work),
        DataWork::Backup(_) => false,
    }
}

/// Builds the error of an operation whose group has other data by now, or none.
pub(super) fn changed(operation: &DataOperation) -> Fault {
    super::failure(operation, format!("{} was changed or removed meanwhile", operation.group))
}

/// Returns the copies that an operation makes the primaries, as far as they still exist.
pub(super) fn copies_of(state: &State, operation: &DataOperation) -> Vec<VolumeCopy> {
    let copies = operation.incoming().into_iter().filter_map(|key| state.volume_copies.get(key));
    copies.map(|copy| VolumeCopy::clone(copy)).collect()
}

/// Undoes an operation that ends before its switch. The copies of a restore or move are removed, and
/// a standby and those of a promotion keep their role.
pub(super) fn undo(tx: &mut Tx<'_>, operation: &DataOperation) {
    for copy in copies_of(tx.state, operation) {
        match copy.role {
            Role::Filling => copies::set_role(tx, &copy, Role::Removing),
            Role::Retired | Role::Diverged | Role::Standby
                if operation.phase < DataPhase::Switched => {}
            _ => continue,
        }
        // The record from `copies::record_anonymous`: the original has no marker, and stays in use. One that was
        // promoted has an epoch.
        let primary = tx.state.primary_copy(&copy.key.name, &copy.key.node);
        let original = primary.filter(|primary| primary.key.number == 0 && primary.epoch == 0);
        if let Some(key) = original.map(|original| original.key.clone()) {
            tx.state.take::<VolumeCopy>(&key);
        }
    }
    if matches!(operation.phase, DataPhase::Stopping | DataPhase::Finishing) {
        if let Some(group) = tx.state.group_affected_by(operation) {
            request_start(tx, &group);
        }
        request_start_of_locked(tx, operation);
    }
}

/// Requests the next instance of each slot that has stopped. A requested instance waits for
/// `depends_on`; an automatic replacement would not.
pub(super) fn request_start(tx: &mut Tx<'_>, group: &DataGroup) {
    let state = tx.state.clone();
    for (service, slot) in state.group_slots(group) {
        let id = replica_in(&group.key.deployment, &service.name, &slot);
        if let Some(replica) = state.replicas.get(&id) {
            request_if_stopped(tx, &state, replica);
        }
    }
}

/// Does the same for all services that an undo has stopped.
pub(super) fn request_start_of_locked(tx: &mut Tx<'_>, operation: &DataOperation) {
    let Some(tied) = operation.tied_revision() else { return };
    let state = tx.state.clone();
    for service in &tied.locked_services {
        for replica in state.replicas_of(&(operation.group.deployment.clone(), service.clone())) {
            request_if_stopped(tx, &state, replica);
        }
    }
}

fn request_if_stopped(tx: &mut Tx<'_>, before: &State, replica: &Replica) {
    if before.interruption(replica).is_none()
        && before.instances_of(&replica.id).all(|instance| instance.desired == Desired::Stop)
    {
        request_replacement(tx, replica);
    }
}
