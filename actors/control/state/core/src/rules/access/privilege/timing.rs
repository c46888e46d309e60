//! Decides whether a new revision changes when, how often or for how long a service runs.
//!
//! A command that is harmless once a night may not be so every minute, without end, or twice at once.

use jaco_model::spec::{BackupSpec, RestartCondition, RestartPolicy, ServiceSpec};
use std::mem::discriminant;

/// Returns the verb for the change from `old` to `new`, or `None` if the service runs as before.
pub(super) fn difference(new: &ServiceSpec, old: &ServiceSpec) -> Option<&'static str> {
    #[rustfmt::skip]
    let ServiceSpec {
        mode, restart, job, depends_on, singleton, on_node_loss, partition_grace, schedules,
        capture, backup, standby,
        // `difference.rs` compares these.
        name: _, container: _, probe: _, ports: _, labels: _, placement: _, follow_image: _,
        // These only pace the replacement of its containers, which `restart` may ask for.
        start_limit: _, is_start_limit_fixed: _, drain_timeout: _, update: _, rollback: _, rebalance: _,
    } = new;
    // An entry of `cron` may go. Without its own schedule, the service would run all the time.
    let keeps_schedules = schedules.iter().all(|schedule| old.schedules.contains(schedule))
        && new.is_scheduled() == old.is_scheduled();
    if !keeps_schedules {
        return Some("change the schedule of");
    }
    if let Some(backup) = backup
        && (*capture != old.capture || !keeps_backup(backup, old.backup.as_deref()))
    {
        return Some("change the backup of");
    }
    // `backup::added_standbys` compares the standby itself, for the whole group.
    if standby.is_some() && *capture != old.capture {
        return Some("change the standby of");
    }
    // The number of replicas is free, as it is for `scale`.
    let runs_as_before = discriminant(mode) == discriminant(&old.mode)
        && (*restart == old.restart || has_default_of_scaling(new, old))
        && *job == old.job
        && *depends_on == old.depends_on
        && *singleton == old.singleton
        && *on_node_loss == old.on_node_loss
        && *partition_grace == old.partition_grace;
    if runs_as_before { None } else { Some("change the start conditions of") }
}

/// Returns true if the restart policies differ only as the defaults with and without a `deploy`
/// section do, which a service gets or loses with its number of replicas.
fn has_default_of_scaling(new: &ServiceSpec, old: &ServiceSpec) -> bool {
    let is_default = |service: &ServiceSpec| {
        matches!(
            service.restart.condition,
            RestartCondition::Any | RestartCondition::UnlessCompleted
        )
    };
    new.mode != old.mode
        && is_default(new)
        && is_default(old)
        && RestartPolicy { condition: old.restart.condition, ..new.restart } == old.restart
}

/// A backup runs commands in the service, and its retention deletes the service's data.
pub(super) fn keeps_backup(new: &BackupSpec, old: Option<&BackupSpec>) -> bool {
    old.is_some_and(|old| {
        new.schedule == old.schedule
            && new.timezone == old.timezone
            && new.keep == old.keep
            && new.files == old.files
            && new.exclude == old.exclude
            && new.timeout == old.timeout
    })
}
