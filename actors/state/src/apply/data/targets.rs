//! Backup targets: their addition and removal, and the checks of those that a command names.

use crate::State;
use crate::apply::Tx;
use crate::apply::node::invalid;
use jaco_model::command::Reply;
use jaco_model::entity::{AuditType, BackupTarget};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeSet;

pub(super) fn store(tx: &mut Tx<'_>, new: &BackupTarget) -> Result<Reply, Fault> {
    let name = &new.name;
    if name.is_empty() {
        return Err(invalid("a backup target needs a name", "name", "required"));
    }
    let old = tx.state.backup_targets.get(name);
    if let Some(old) = old.filter(|it| it.url != new.url) {
        let message = format!("backup target \"{name}\" exists already, at {}", old.url);
        let hint = format!("choose another name, or run `jaco volume target rm {name}` first");
        let fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "target");
        return Err(fault.with("name", name).with("hint", hint));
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

/// Fails unless the target exists and this cluster may write to it.
pub(super) fn check_writable(state: &State, name: &str) -> Result<(), Fault> {
    if state.owns_target(state.find_target(name)?) {
        return Ok(());
    }
    let message = format!(
        "this cluster only reads backup target \"{name}\": it belongs to another cluster, or to \
         this one before a rescue or restore"
    );
    let hint = format!(
        "once the other cluster is off, run `jaco volume target add {name} URL --password-file \
         FILE --take-over`"
    );
    Err(Fault::new(ErrorCode::TargetNotOwned, message).with("target", name).with("hint", hint))
}

/// Records that a repository exists.
pub(super) fn record_repository(tx: &mut Tx<'_>, name: &str, repository: String) {
    if let Some(target) = tx.state.backup_targets.get(name) {
        let mut target = BackupTarget::clone(target);
        target.repositories.insert(repository);
        tx.state.put(target);
    }
}
