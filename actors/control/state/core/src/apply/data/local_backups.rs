//! Keeps the copies of the nodes' records of their local backups, and admits restores from those.
//!
//! Tested by `tests/state/data/local_backups.rs`.

use crate::apply::{Tx, events};
use crate::{LocalData, State};
use jaco_model::command::NewRestore;
use jaco_model::local_backup::{
    LOCAL_KEPT, LOCAL_TARGET, LocalBackup, LocalRepository, Omission, RepositoryKey,
};
use jaco_model::retired_deployment::RetiredPhase;
use jaco_model::{ErrorCode, Fault, NodeId, level};

pub(super) fn record(tx: &mut Tx<'_>, reported: &LocalRepository) {
    let old = tx.state.local_repositories.get(&reported.key).cloned();
    let retirement = tx.state.retirement_of(&reported.key);
    let is_erased = old.as_ref().is_some_and(|old| old.is_erased)
        || retirement.is_some_and(|retired| retired.phase == RetiredPhase::Erased);
    if let Some(old) = old.filter(|old| !old.is_erased) {
        for omission in lost_coverage(tx.state, &old, reported) {
            events::local_coverage_lost(tx, &reported.key, &omission);
        }
    }
    tx.state.put(LocalRepository { is_erased, ..reported.clone() });
}

/// Returns the data that the attempt before had, and that the last one has left out.
fn lost_coverage(state: &State, old: &LocalRepository, new: &LocalRepository) -> Vec<Omission> {
    let Some(last) = old.backups.last().map(|local| &local.backup) else { return Vec::new() };
    let mut omissions = new.omissions.clone();
    // The record has none of the manifest's reasons. If its last attempt stored nothing, they are known.
    if new.attempted_at != old.attempted_at && last.time >= old.attempted_at {
        omissions.extend(omissions_of_manifest(state, &new.key));
    }
    omissions.retain(|omission| {
        omission.services.iter().any(|service| {
            last.contents.members.contains_key(service)
                && old.omissions.iter().all(|known| !known.services.contains(service))
        })
    });
    omissions
}

fn omissions_of_manifest(state: &State, key: &RepositoryKey) -> Vec<Omission> {
    if state.incarnation_of(&key.deployment) != Some(key.incarnation) {
        return Vec::new();
    }
    let mut data = state.local_data(&key.deployment);
    data.retain(|own| own.group.node.as_ref() == Some(&key.node));
    let mut omissions = Vec::from_iter(data.iter().filter_map(LocalData::to_omission));
    omissions.retain(|omission| !omission.reason.is_harmless());
    omissions.dedup();
    omissions
}

pub(super) fn forget(tx: &mut Tx<'_>, key: &RepositoryKey, is_for_space: bool) {
    let Some(old) = tx.state.take::<LocalRepository>(key) else { return };
    let now = tx.now;
    let is_unexpired = |local: &LocalBackup| local.backup.time.after(LOCAL_KEPT) > now;
    // The event would be read by whoever has the name now.
    let is_present = tx.state.incarnation_of(&key.deployment) == Some(key.incarnation);
    if is_for_space && is_present && !old.is_erased && old.backups.iter().any(is_unexpired) {
        events::local_backups_evicted(tx, key);
    }
}

pub(super) fn remove_node(tx: &mut Tx<'_>, node: &NodeId) {
    for key in tx.state.local_repositories.clone().keys().filter(|key| key.node == *node) {
        tx.state.take::<LocalRepository>(key);
    }
}

/// Returns true if the name of a target stands for the local backups.
pub(super) fn is_meant(state: &State, target: &str) -> bool {
    target == LOCAL_TARGET && state.feature_level() >= level::LOCAL_BACKUPS
}

/// Fails unless the backup of a restore is one of its source deployment, and can be read now.
pub(super) fn check_restore(state: &State, new: &NewRestore) -> Result<(), Fault> {
    let name = &new.from.deployment;
    let id = &new.backup.id;
    let has_backup = |repository: &&LocalRepository| {
        new.from.is_project() && repository.backups.iter().any(|local| local.backup.id == *id)
    };
    let Some(repository) = state.local_repositories_of(name).find(has_backup) else {
        let message = format!("{name} has no local backup {id}; it may have expired");
        return Err(Fault::new(ErrorCode::NotFound, message).about_backup().with_name(id));
    };
    state.check_local_readable(repository)
}
