//! The facts of the state that decide how a backup is made, and whether it can be.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::entity::{AuditType, BackupTarget, DataOperation, Desired, GroupKey};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault};

impl State {
    /// Fails unless the target exists and this cluster may write to it.
    pub fn check_target_writable(&self, name: &str) -> Result<(), Fault> {
        if self.owns_target(self.find_target(name)?) {
            return Ok(());
        }
        let message = format!(
            "this cluster only reads backup target \"{name}\": it belongs to another cluster, or \
             to this one before a rescue or restore"
        );
        let hint = format!(
            "once the other cluster is off, run `jaco volume target add {name} URL --take-over`"
        );
        Err(Fault::new(ErrorCode::TargetNotOwned, message).with("target", name).with("hint", hint))
    }

    /// Returns the commands with which the next epoch takes over the targets that this one owns.
    pub fn take_over_commands(&self) -> Vec<String> {
        let owned = self.backup_targets.values().filter(|target| self.owns_target(target));
        owned.map(|target| take_over_command(target)).collect()
    }

    /// Returns true if a user has asked for this backup. The audit log has that at every feature
    /// level, so the protection of such a backup does not wait for the end of an upgrade.
    pub fn is_requested(&self, operation: &DataOperation) -> bool {
        let group = operation.group.to_string();
        let since = self.audit().rev().take_while(|event| event.ts >= operation.created_at);
        let mut requests = since.filter(|event| event.kind == AuditType::VolumeBackup);
        requests.any(|event| event.payload.get("group") == Some(&group))
    }

    /// Returns the id of the group's last backup in a target, unless its size is in doubt.
    pub fn accepted_backup(&self, key: &GroupKey, target: &str) -> Option<&str> {
        self.group(key)?.backup.filter(|backup| backup.to == target)?;
        let record = self.data_groups.get(key).filter(|record| record.shrank_from.is_none())?;
        Some(&record.last_backup.as_ref()?.id)
    }

    /// Returns true if the group's backup has files and runs commands, and no container runs in
    /// which it could. A requested backup then takes the files as they are.
    pub fn lacks_backup_container(&self, group: &DataGroup) -> bool {
        let Some(backup) = group.backup.as_ref().filter(|backup| backup.files) else {
            return false;
        };
        let has_commands = backup.dump.is_some()
            || backup.before.is_some()
            || backup.after.is_some()
            || matches!(group.capture, Capture::Tar { .. });
        let is_running = self.group_instances(group).iter().any(|instance| {
            instance.service == group.key.service
                && instance.run.is_none()
                && instance.desired == Desired::Run
                && instance.status.state.has_process()
        });
        has_commands && !is_running
    }
}

fn take_over_command(BackupTarget { name, url, .. }: &BackupTarget) -> String {
    format!("jaco volume target add {name} '{}' --take-over", url.replace('\'', r"'\''"))
}
