//! The start that a backup awaits, and the time of its next attempt.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::entity::GroupRecord;
use jaco_model::spec::Capture;
use jaco_model::{Millis, WallMs};

/// The delays after consecutive failures. After the last one, the schedule starts the next attempt.
const RETRY_DELAYS: [Millis; 3] = [Millis::secs(300), Millis::secs(900), Millis::secs(3_600)];

impl State {
    /// Returns true if a backup takes its data from a command in a service that is stopped.
    pub fn awaits_start(&self, group: &DataGroup) -> bool {
        group.needs_container() && self.is_stopped(&group.key.deployment, &group.key.service)
    }
}

impl DataGroup {
    /// Returns true if a backup takes data from a command in the group's first service.
    pub fn needs_container(&self) -> bool {
        let has_dump = self.backup.as_ref().is_some_and(|backup| backup.dump.is_some());
        has_dump || matches!(self.capture, Capture::Tar { .. })
    }
}

/// Returns the time at which a failed backup is repeated.
pub fn backup_retry_at(record: &GroupRecord) -> Option<WallMs> {
    let failures = record.failures.as_ref()?;
    let attempt = failures.count.checked_sub(1)? as usize % (RETRY_DELAYS.len() + 1);
    Some(WallMs(failures.at.0.saturating_add(RETRY_DELAYS.get(attempt)?.0)))
}
