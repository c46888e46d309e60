//! Keeps what the data of a deleted deployment needs, and removes it with that data (ADR 0123).
//!
//! Tested by `tests/previews/deletions.rs` of the API's core.

use super::resource;
use crate::apply::Tx;
use crate::apply::data::{copies, volume};
use crate::{DeletedDeployment, State};
use jaco_model::DeploymentName;
use jaco_model::entity::{AuditType, Deployment};

/// Stores the record of a deployment that is about to be purged without its volumes.
pub(super) fn record(tx: &mut Tx<'_>, deployment: &Deployment) {
    if let Some(remains) = tx.state.remains_of(deployment, tx.now) {
        tx.state.put(remains);
    }
}

/// Removes the secrets and configs of a deleted deployment that has no data left, and then its record
/// once no service is retired either.
pub(in crate::apply) fn release(tx: &mut Tx<'_>, name: &DeploymentName) {
    let Some(deleted) = tx.state.deleted_deployments.get(name).cloned() else { return };
    if tx.state.has_data_of(&deleted) {
        return;
    }
    // A later one is meant for the next apply.
    resource::remove_objects(tx, name, |object| object.updated_at <= deleted.deleted_at);
    if deleted.retired.is_empty() {
        tx.state.take::<DeletedDeployment>(name);
    }
}

/// Removes all that a deletion with volumes would have removed in the first place.
pub(super) fn erase(tx: &mut Tx<'_>, name: &DeploymentName, purge: bool) {
    tx.state.take::<DeletedDeployment>(name);
    copies::release_retired(tx, name);
    for remaining in Vec::from_iter(tx.state.remaining_volumes(name).cloned()) {
        if purge || !State::cannot_set_aside(&remaining) {
            volume::discard(tx, &remaining);
        }
    }
    resource::remove_objects(tx, name, |_| true);
    tx.state.erase_logs(name);
    tx.mark_changed(name);
    tx.audit(AuditType::Delete, &[("deployment", name.to_string()), ("volumes", true.to_string())]);
}
