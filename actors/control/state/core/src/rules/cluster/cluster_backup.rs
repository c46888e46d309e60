//! The settings and the record of the cluster's backup schedule.

use crate::State;
use jaco_model::entity::{ClusterBackup, ClusterMeta};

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
}

impl State {
    /// Returns `None` unless the cluster has a backup schedule.
    pub fn backup_settings(&self) -> Option<BackupSettings<'_>> {
        BackupSettings::of(self.cluster.as_ref()?)
    }

    pub fn cluster_backup(&self) -> Option<&ClusterBackup> {
        self.cluster_backups.get(&()).map(AsRef::as_ref)
    }
}
