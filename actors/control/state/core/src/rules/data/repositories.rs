//! The repositories that a target is known to have.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::ServiceName;

impl State {
    /// Returns true if this cluster has seen the group's repository in the group's target. For a
    /// project's group, the earlier one of a member counts too.
    pub fn has_repository(&self, group: &DataGroup) -> bool {
        let target = group.backup.as_ref().and_then(|backup| self.backup_targets.get(&backup.to));
        let has_seen = |service: &ServiceName| {
            let key = group.key.with_service(service);
            target.is_some_and(|target| target.repositories.contains(&key.to_string()))
        };
        has_seen(&group.key.service) || group.members().iter().any(has_seen)
    }
}
