//! The commands of a backup, the start that it awaits, and the time of its next attempt.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::entity::{GroupOwner, GroupRecord};
use jaco_model::spec::{BackupSpec, Capture, Dump};
use jaco_model::{Millis, ServiceName, WallMs};

/// The delays after consecutive failures. After the last one, the schedule starts the next attempt.
const RETRY_DELAYS: [Millis; 3] = [Millis::secs(300), Millis::secs(900), Millis::secs(3_600)];

impl State {
    /// Returns true if a backup takes its data from a command in a service that is stopped.
    pub fn awaits_start(&self, group: &DataGroup) -> bool {
        // One stopped member must not end the backups of all others, so they go without its dump.
        if group.key.is_project() && group.backup.as_ref().is_some_and(|backup| backup.files) {
            return false;
        }
        let services = group.streaming_services();
        let is_stopped = |service: &&ServiceName| self.is_stopped(&group.key.deployment, service);
        !services.is_empty() && services.iter().all(is_stopped)
    }
}

impl DataGroup {
    /// Returns the services in which a backup may run commands, each with its keys, by name.
    pub fn backup_commands(&self) -> Vec<(&ServiceName, &BackupSpec)> {
        match self.key.owner() {
            GroupOwner::Project => self.member_backups.iter().collect(),
            GroupOwner::Service(name) => self.backup.iter().map(|backup| (name, backup)).collect(),
        }
    }

    /// Returns the dumps of a backup, in the order of their files.
    pub fn dumps(&self) -> Vec<(&ServiceName, &Dump)> {
        let commands = self.backup_commands().into_iter();
        commands.filter_map(|(service, backup)| Some((service, backup.dump.as_ref()?))).collect()
    }

    /// Returns the services from which a backup reads a dump or a tar.
    pub fn streaming_services(&self) -> Vec<&ServiceName> {
        if matches!(self.capture, Capture::Tar { .. }) {
            return vec![&self.key.service];
        }
        self.dumps().into_iter().map(|(service, _)| service).collect()
    }

    /// Returns the patterns of `backup.exclude` that hold for the parts of a service.
    pub fn exclude_of(&self, service: &ServiceName) -> Vec<&str> {
        let backups = self.backup.iter().chain(self.member_backups.get(service));
        backups.flat_map(|backup| &backup.exclude).map(String::as_str).collect()
    }
}

/// Returns the time at which a failed backup is repeated.
pub fn backup_retry_at(record: &GroupRecord) -> Option<WallMs> {
    let failures = record.failures.as_ref()?;
    let attempt = failures.count.checked_sub(1)? as usize % (RETRY_DELAYS.len() + 1);
    Some(WallMs(failures.at.0.saturating_add(RETRY_DELAYS.get(attempt)?.0)))
}
