//! The repositories that a target is known to have.

use super::data_group::DataGroup;
use crate::State;

impl State {
    /// Returns true if this cluster has seen the group's repository in the group's target.
    pub fn has_repository(&self, group: &DataGroup) -> bool {
        let target = group.backup.as_ref().and_then(|backup| self.backup_targets.get(&backup.to));
        target.is_some_and(|target| target.repositories.contains(&group.key.to_string()))
    }
}
