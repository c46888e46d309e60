//! The local backups that a node must keep, although newer ones would displace them.

use jaco_model::entity::DataWork;
use jaco_model::local_backup::{LOCAL_TARGET, RepositoryKey};
use jaco_state::State;
use std::collections::BTreeSet;

/// Returns the requests of [`State::kept_deploys`]. An earlier incarnation has no deploy to take back.
pub fn needed_local_backups(state: &State, key: &RepositoryKey) -> BTreeSet<u64> {
    if state.incarnation_of(&key.deployment) != Some(key.incarnation) {
        return BTreeSet::new();
    }
    state.kept_deploys(&key.deployment).into_iter().map(|(_, code)| code.request).collect()
}

/// Returns true while a restore from the local backup with this id is open.
pub fn is_local_backup_read(state: &State, id: &str) -> bool {
    state.open_operations().any(|operation| {
        operation.target == LOCAL_TARGET
            && matches!(&operation.work, DataWork::Restore(restore) if restore.backup.id == id)
    })
}
