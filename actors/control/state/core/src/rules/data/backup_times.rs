//! The commands of a backup, the start that it awaits, and the time of its next attempt.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::entity::{Failures, GroupOwner, GroupRecord};
use jaco_model::spec::{BackupSpec, Capture, Dump};
use jaco_model::{Millis, ServiceName, WallMs, level};

/// The delays after consecutive failures. The last one is repeated while the target fails. After any
/// other failure, the schedule starts the next attempt.
const RETRY_DELAYS: [Millis; 3] = [Millis::secs(300), Millis::secs(900), Millis::secs(3_600)];

/// The time in which the services start after the return of their node, or after an apply.
const START_TIME: Millis = Millis::secs(60);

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
///
/// Only a success ends the problem `backup_failed`. So the retry does not wait for its delay once
/// something has happened that may have removed the cause. Each such event leads to one attempt.
pub fn backup_retry_at(state: &State, record: &GroupRecord) -> Option<WallMs> {
    let failures = record.failures.as_ref()?;
    let delayed = retry_delay(state, failures).map(|delay| failures.at.after(delay));
    if state.feature_level() < level::PROMPT_RETRIES {
        return delayed;
    }
    let working = state.nodes.values().filter(|node| state.can_act(&node.id));
    let returns = working.filter_map(|node| node.liveness_since.max(node.engine_since));
    let applied = state.current(&record.key.deployment).map(|revision| revision.applied_at);
    let changed_at = returns.chain(applied).filter(|at| *at > failures.at).min();
    let after_change = changed_at.map(|at| at.after(START_TIME));
    [delayed, after_change, failures.remedied_at].into_iter().flatten().min()
}

fn retry_delay(state: &State, failures: &Failures) -> Option<Millis> {
    let n_retries = failures.count.checked_sub(1)? as usize;
    // Nothing tells the cluster when somebody makes room in a target.
    if state.feature_level() >= level::PROMPT_RETRIES && failures.fault.is_about_backup_target() {
        return RETRY_DELAYS.get(n_retries).or(RETRY_DELAYS.last()).copied();
    }
    RETRY_DELAYS.get(n_retries % (RETRY_DELAYS.len() + 1)).copied()
}
