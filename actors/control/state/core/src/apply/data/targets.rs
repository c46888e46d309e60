//! Backup targets: their addition and removal, and the checks of those that a command names.

use crate::State;
use crate::apply::Tx;
use crate::apply::node::invalid;
use crate::query::{command_for, kind_of};
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, BackupTarget};
use jaco_model::{ErrorCode, Fault, level};
use std::collections::BTreeSet;

pub(super) fn store(tx: &mut Tx<'_>, new: &BackupTarget) -> Result<Reply, Fault> {
    let name = &new.name;
    if name.is_empty() {
        return Err(invalid("a backup target needs a name", "name", "required"));
    }
    let old = tx.state.backup_targets.get(name);
    if let Some(old) = old.filter(|old| old.url != new.url) {
        check_movable(tx.state, old)?;
    }
    let mut target =
        BackupTarget { created_at: old.map_or(tx.now, |it| it.created_at), ..new.clone() };
    target.repositories.extend(old.into_iter().flat_map(|it| it.repositories.clone()));
    let owned = tx.state.owns_target(&target).to_string();
    tx.state.put(target);
    let facts = [("target", name.clone()), ("url", new.url.clone()), ("owned", owned)];
    tx.audit(AuditType::BackupTargetAdd, &facts);
    Ok(Reply::Done)
}

/// Fails unless a target can get another URL. The proposing node has checked what is there.
fn check_movable(state: &State, old: &BackupTarget) -> Result<(), Fault> {
    let name = &old.name;
    if state.feature_level() < level::TARGET_MOVES {
        let message = format!("backup target \"{name}\" exists already, at {}", old.url);
        let hint = format!("choose another name, or run `jaco volume target rm {name}` first");
        let fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "target");
        return Err(fault.with("name", name).with("hint", hint));
    }
    let Some(open) = state.open_operations().find(|open| open.target == *name) else {
        return Ok(());
    };
    let (kind, group) = (kind_of(open), &open.group);
    let message = format!("a {kind} of {group} uses backup target \"{name}\" at its present URL");
    let hint = format!("wait for its end, or run `{} --cancel`", command_for(kind, group));
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "target");
    Err(fault.with("name", name).with("hint", hint))
}

pub(super) fn remove(tx: &mut Tx<'_>, name: &str) -> Result<Reply, Fault> {
    let state = &*tx.state;
    state.find_target(name)?;
    let specs = state.deployments.keys().filter_map(|it| state.live_spec(it));
    let services = specs.flat_map(|spec| spec.services.values().map(move |it| (&spec.name, it)));
    let declared = services.filter(|(_, it)| it.backup.as_ref().is_some_and(|it| it.to == name));
    let open = state.open_operations().filter(|it| it.target == name);
    let users: BTreeSet<String> = declared
        .map(|(deployment, service)| format!("{deployment}/{}", service.name))
        .chain(open.map(|it| it.group.to_string()))
        .collect();
    if !users.is_empty() {
        let users = Vec::from_iter(users).join(", ");
        let message = format!("backup target \"{name}\" is used by {users}");
        let fault = Fault::new(ErrorCode::InUse, message).with("kind", "target").with("name", name);
        let hint = "change or remove `x-jaco.backup` there, and apply";
        return Err(fault.with("by", users).with("hint", hint));
    }
    tx.state.take::<BackupTarget>(&name.to_owned());
    tx.audit(AuditType::BackupTargetRemove, &[("target", name.to_owned())]);
    Ok(Reply::Done)
}

/// Records that a repository exists.
pub(super) fn record_repository(tx: &mut Tx<'_>, name: &str, repository: String) {
    if let Some(target) = tx.state.backup_targets.get(name) {
        let mut target = BackupTarget::clone(target);
        target.repositories.insert(repository);
        tx.state.put(target);
    }
}
