//! Backup targets: their addition and removal, and the checks of those that a command names.

use crate::State;
use crate::apply::cluster::node::invalid;
use crate::apply::{Tx, replay};
use crate::rules::data::data_operation::kind_of;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, BackupTarget};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;

pub(super) fn store(tx: &mut Tx<'_>, new: &BackupTarget) -> Result<Reply, Fault> {
    let name = &new.name;
    if name.is_empty() {
        return Err(invalid("a backup target needs a name", "name", "required"));
    }
    if super::local_backups::is_meant(tx.state, name) {
        let message =
            format!("{name} stands for the local backups, so no target can have that name");
        return Err(invalid(message, "name", "conflict"));
    }
    let old = tx.state.backup_targets.get(name);
    if let Some(old) = old.filter(|old| old.url != new.url) {
        check_movable(tx.state, old)?;
    }
    let mut target = BackupTarget { created_at: tx.now, ..new.clone() };
    if let Some(old) = old {
        target.created_at = old.created_at;
        target.repositories.extend(old.repositories.clone());
    }
    let owned = tx.state.owns_target(&target).to_string();
    tx.state.put(target);
    super::backups::record_remedy_of_target(tx, name);
    let facts = [("target", name.clone()), ("url", new.url.clone()), ("owned", owned)];
    tx.audit(AuditType::BackupTargetAdd, &facts);
    Ok(Reply::Done)
}

/// Fails unless a target can get another URL. The proposing node has checked what is there.
fn check_movable(state: &State, old: &BackupTarget) -> Result<(), Fault> {
    let name = &old.name;
    replay::refuse_target_move(state, old)?;
    let Some(open) = state.open_operations().find(|open| open.target == *name) else {
        return Ok(());
    };
    let kind = kind_of(open);
    let group = &open.group;
    let message = format!("a {kind} of {group} uses backup target \"{name}\" at its present URL");
    let hint = state.advice_to_wait(open);
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "target");
    Err(fault.with_name(name).with("hint", hint))
}

pub(super) fn remove(tx: &mut Tx<'_>, name: &str) -> Result<Reply, Fault> {
    let state = &*tx.state;
    state.find_target(name)?;
    let users = users_of(state, name);
    if !users.is_empty() {
        let users = Vec::from_iter(users).join(", ");
        let message = format!("backup target \"{name}\" is used by {users}");
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", "target").with_name(name);
        let hint = "change or remove `x-jaco.backup` there, and apply";
        return Err(fault.with_user(users).with("hint", hint));
    }
    crate::apply::cluster::cluster_backup::check_target_unused(state, name)?;
    tx.state.take::<BackupTarget>(&name.to_owned());
    tx.audit(AuditType::BackupTargetRemove, &[("target", name.to_owned())]);
    Ok(Reply::Done)
}

/// Returns the services that are backed up to a target, and the groups whose operations use it.
fn users_of(state: &State, target: &str) -> BTreeSet<String> {
    let mut users = BTreeSet::new();
    for spec in state.deployments.keys().filter_map(|name| state.live_spec(name)) {
        if spec.project_backup().is_some_and(|backup| backup.to == target) {
            users.insert(spec.name.to_string());
        }
        for service in spec.services.values() {
            if service.backup.as_ref().is_some_and(|backup| backup.to == target) {
                users.insert(format!("{}/{}", spec.name, service.name));
            }
        }
    }
    let operations = state.open_operations().filter(|operation| operation.target == target);
    users.extend(operations.map(|operation| operation.group.to_string()));
    users
}

/// Records that a repository exists.
pub(super) fn record_repository(tx: &mut Tx<'_>, name: &str, repository: String) {
    if let Some(target) = tx.state.backup_targets.get(name) {
        let mut target = BackupTarget::clone(target);
        target.repositories.insert(repository);
        tx.state.put(target);
    }
}
