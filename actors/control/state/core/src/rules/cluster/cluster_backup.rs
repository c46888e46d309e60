//! The cluster's backup schedule: its settings, the backup that is due, and its status.

use crate::State;
use jaco_model::WallMs;
use jaco_model::entity::{BackupSchedule, ClusterBackup, ClusterMeta};
use jaco_model::timetable::Timetable;

/// The values of the cluster's `backup.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupSettings<'a> {
    pub cron: &'a str,
    pub target: &'a str,
    pub keep: usize,
}

impl<'a> BackupSettings<'a> {
    /// Returns `None` without a schedule.
    pub(crate) fn of(cluster: &'a ClusterMeta) -> Option<BackupSettings<'a>> {
        let value = |key: &str| cluster.settings.get(key).map_or("", |text| text.trim());
        let cron = value(ClusterBackup::SCHEDULE);
        if cron.is_empty() {
            return None;
        }
        let keep = value(ClusterBackup::KEEP).parse().unwrap_or(ClusterBackup::KEEP_DEFAULT);
        Some(BackupSettings { cron, target: value(ClusterBackup::TARGET), keep })
    }

    fn timetable(&self) -> Option<Timetable> {
        Timetable::parse(self.cron, "UTC").ok()
    }
}

impl State {
    /// Returns `None` unless the cluster has a backup schedule.
    pub fn backup_settings(&self) -> Option<BackupSettings<'_>> {
        BackupSettings::of(self.cluster.as_ref()?)
    }

    pub(crate) fn cluster_backup(&self) -> Option<&ClusterBackup> {
        self.cluster_backups.get(&()).map(AsRef::as_ref)
    }

    /// Returns the time of the schedule for which the leader must take a backup now. One backup
    /// makes up for all that were missed.
    pub fn due_cluster_backup(&self, now: WallMs) -> Option<WallMs> {
        let settings = self.backup_settings()?;
        let record = self.cluster_backup()?;
        if self.is_paused() || self.check_target_writable(settings.target).is_err() {
            return None;
        }
        let latest = settings.timetable()?.last_until(now)?;
        match &record.failure {
            None => (latest > record.done_until).then_some(latest),
            Some(failure) if latest > failure.due => Some(latest),
            Some(failure) => (now >= failure.retry_at).then_some(failure.due),
        }
    }

    /// Returns the earliest time of the schedule that has no backup. It may be in the future.
    pub fn next_cluster_backup(&self) -> Option<WallMs> {
        self.backup_settings()?.timetable()?.next_after(self.cluster_backup()?.done_until)
    }

    /// Describes the cluster's schedule as a node describes its own.
    pub fn cluster_backup_status(&self) -> Option<BackupSchedule> {
        let settings = self.backup_settings()?;
        let record = self.cluster_backup()?;
        let failure = match self.check_target_writable(settings.target) {
            Ok(()) => record.failure.as_ref().map(|failure| failure.cause.clone()),
            Err(fault) => Some(fault.message),
        };
        let cron = settings.cron.to_owned();
        Some(BackupSchedule { cron, succeeded_at: record.succeeded_at, failure })
    }
}
