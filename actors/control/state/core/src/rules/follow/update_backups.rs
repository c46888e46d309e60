//! The backups that a follow takes before it gives services new images.

use crate::State;
use crate::rules::data::data_group::DataGroup;
use jaco_model::entity::{DataPhase, GroupKey};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, Millis, ServiceName, WallMs};
use std::collections::BTreeSet;

/// The time after the last backup of an update from which all are taken again.
const BACKUP_AGE_MAX: Millis = Millis::secs(15 * 60);

/// The progress of the backups before an update.
#[derive(Debug)]
pub enum UpdateBackups {
    Needed(Vec<GroupKey>),
    /// This group has an open operation.
    Busy(GroupKey),
    Failed(Fault),
    Done,
}

impl State {
    /// Judges the operations that were `started` for the update of some services of `spec`.
    pub fn update_backups(
        &self,
        spec: &DeploymentSpec,
        updated: &[&ServiceName],
        started: &[u64],
        now: WallMs,
    ) -> UpdateBackups {
        let groups = self.groups_to_back_up(spec, updated);
        let taken = Vec::from_iter(started.iter().filter_map(|id| self.data_operations.get(id)));
        if let Some(failed) = taken.iter().find(|backup| backup.phase == DataPhase::Failed)
            && let Some(cause) = &failed.fault
        {
            return UpdateBackups::Failed(not_backed_up(&failed.group, cause));
        }
        // This includes scheduled backups, whose dumps a rollout would interrupt.
        if let Some(busy) = groups.iter().find(|group| self.open_operation(group).is_some()) {
            return UpdateBackups::Busy(busy.clone());
        }
        let covers_all =
            groups.iter().all(|group| taken.iter().any(|backup| backup.group == *group));
        let is_recent = taken.iter().any(|backup| backup.changed_at.after(BACKUP_AGE_MAX) > now);
        if groups.is_empty() || (covers_all && is_recent) {
            return UpdateBackups::Done;
        }
        UpdateBackups::Needed(groups)
    }

    /// Includes the data of the services that the updated ones depend on, because a new version of an
    /// application migrates its database. A group that has never started has no data.
    fn groups_to_back_up(&self, spec: &DeploymentSpec, updated: &[&ServiceName]) -> Vec<GroupKey> {
        let mut concerned = BTreeSet::new();
        for service in updated {
            concerned.insert(*service);
            concerned.extend(spec.prerequisites_of(service));
        }
        let is_concerned = |group: &DataGroup| {
            group.backup.is_some()
                && group.node.is_some()
                && group.services.iter().any(|service| concerned.contains(service))
        };
        let groups = self.groups_of(&spec.name);
        groups.into_iter().filter(is_concerned).map(|group| group.key).collect()
    }
}

pub(crate) fn not_backed_up(group: &GroupKey, cause: &Fault) -> Fault {
    let message =
        format!("not updated, because the backup of {group} has failed: {}", cause.message);
    Fault::new(ErrorCode::BackupFailed, message).with("group", group)
}
