//! The invariants of backups and restores of volumes.

use super::{INTERNAL, Violation, ensure};
use crate::State;
use crate::query::restore_of;
use jaco_model::entity::{DataPhase, Role};
use std::collections::BTreeSet;

const ONE_OPERATION: u8 = 240;
const ONE_PRIMARY: u8 = 241;
const LOCKED: u8 = 242;

impl State {
    pub(super) fn check_data(&self) -> Result<(), Violation> {
        let mut busy = BTreeSet::new();
        let mut filling = BTreeSet::new();
        for operation in self.open_operations() {
            let group = &operation.group;
            ensure(busy.insert(group), ONE_OPERATION, || format!("{group} has two operations"))?;
            ensure(self.nodes.contains_key(&operation.node), INTERNAL, || {
                format!("the operation of {group} has no node")
            })?;
            if operation.phase != DataPhase::Switched
                && let Some(restore) = restore_of(operation)
            {
                filling.extend(restore.copies.iter().map(|(_, key)| key));
            }
        }
        let mut primaries = BTreeSet::new();
        for (key, copy) in &self.volume_copies {
            let is_second = copy.role == Role::Primary && !primaries.insert((&key.name, &key.node));
            ensure(!is_second, ONE_PRIMARY, || format!("{} has two primaries", key.name))?;
            ensure((copy.role == Role::Filling) == filling.remove(key), ONE_PRIMARY, || {
                format!("copy {} of {} is {}", key.number, key.name, copy.role.as_str())
            })?;
        }
        ensure(filling.is_empty(), INTERNAL, || "a restore lacks a copy".to_owned())?;
        self.check_switched()
    }

    /// Checks that nothing runs on a group's data between a switch and its end.
    fn check_switched(&self) -> Result<(), Violation> {
        let switched =
            self.open_operations().filter(|operation| operation.phase == DataPhase::Switched);
        for operation in switched {
            let mut locks = self.restore_locks(&operation.group.deployment).into_iter();
            let Some(lock) = locks.find(|lock| lock.operation.id == operation.id) else { continue };
            // A revision since the switch may have added a running service to the group.
            let is_unchanged = self
                .current(&operation.group.deployment)
                .is_some_and(|record| record.applied_at < operation.changed_at);
            let runs = lock.instances().iter().any(|instance| instance.status.state.has_process());
            ensure(!(is_unchanged && runs), LOCKED, || {
                format!("{} runs during its switch", operation.group)
            })?;
        }
        Ok(())
    }
}
