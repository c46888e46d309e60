//! Judges whether the cluster's own state has a backup.

use super::{NEW_TARGET, with_target_step, writable_target};
use crate::backups::node_of_target;
use jaco_endpoints::view::AdviceTopic::ClusterBackup;
use jaco_endpoints::view::{Advice, AdviceResult, BackupRow};
use jaco_model::WallMs;
use jaco_model::entity::{ClusterMeta, NodeStatus};
use jaco_state::State;

/// The age up to which a backup counts.
const RECENT_MS: u64 = 7 * 86_400_000;

pub(super) fn advise(state: &State, schedules: &[BackupRow], now: WallMs) -> Advice {
    if state.is_partial() {
        let message = "This token may not see the backups of the cluster itself.";
        return Advice::not_checked(ClusterBackup, message);
    }
    if state.nodes.len() == 1 {
        return of_single_node(state, schedules, now);
    }
    of_schedules(state, schedules, now)
}

/// No other node has the state, so only a backup that leaves the host counts.
fn of_single_node(state: &State, schedules: &[BackupRow], now: WallMs) -> Advice {
    let is_remote = |target: &str| node_of_target(state, target).is_none();
    if let Some(row) = schedules.iter().find(|row| row.cluster_wide)
        && state.backup_settings().is_some_and(|settings| is_remote(settings.target))
    {
        return of_schedules(state, std::slice::from_ref(row), now);
    }
    let advice = of_schedules(state, schedules, now);
    if advice.result != AdviceResult::Fine {
        return advice;
    }
    let message = "The cluster is backed up on a schedule, but it is not known whether those \
                   backups leave its only host.";
    let instruction = "Give the cluster a schedule with a target on an SFTP server or in S3";
    let command = "jaco cluster set backup.schedule=@daily backup.to=TARGET";
    Advice::not_checked(ClusterBackup, message).step(instruction, [command])
}

fn of_schedules(state: &State, schedules: &[BackupRow], now: WallMs) -> Advice {
    let running = Vec::from_iter(
        schedules.iter().filter(|row| row.cluster_wide || !is_down(state, &row.host)),
    );
    if let Some(advice) = running.iter().copied().find_map(|row| working_schedule(row, now)) {
        return advice;
    }
    if let Some(advice) = running.iter().find_map(|row| failing_schedule(state, row)) {
        return advice;
    }
    let last = state.cluster.as_ref().and_then(|cluster| cluster.backed_up_at);
    let recent = last.filter(|time| is_recent(*time, now));
    match (recent, running.first()) {
        (Some(time), Some(row)) => Advice::fine(
            ClusterBackup,
            format!("The cluster was backed up at {time}, and {} has a schedule.", taker(row)),
        ),
        (Some(time), None) => {
            let message =
                format!("The cluster was backed up at {time}, but no running node has a schedule.");
            with_schedule_steps(Advice::to_do(ClusterBackup, message), state)
        }
        (None, Some(row)) => {
            stale_schedule(state, row).unwrap_or_else(|| unproven_schedule(state, row))
        }
        (None, None) => no_schedule(state, last),
    }
}

/// Names the node that takes the backups of a schedule.
fn taker(row: &BackupRow) -> &str {
    if row.cluster_wide { "the leader" } else { &row.host }
}

fn is_recent(time: WallMs, now: WallMs) -> bool {
    now.0.saturating_sub(time.0) <= RECENT_MS
}

fn is_down(state: &State, host: &str) -> bool {
    state.nodes.values().any(|node| node.name.as_str() == host && node.status == NodeStatus::Down)
}

fn working_schedule(row: &BackupRow, now: WallMs) -> Option<Advice> {
    let BackupRow { last_success: Some(time), error: None, .. } = row else { return None };
    let host = taker(row);
    let message = format!("The cluster is backed up on a schedule by {host}, last at {time}.");
    is_recent(WallMs::parse_rfc3339(time)?, now).then(|| Advice::fine(ClusterBackup, message))
}

fn stale_schedule(state: &State, row: &BackupRow) -> Option<Advice> {
    let BackupRow { last_success: Some(time), .. } = row else { return None };
    let host = taker(row);
    let message =
        format!("The last scheduled backup of the cluster is from {time}, more than a week ago.");
    let instruction = format!("Check `backup.schedule` on {host}, and read the daemon's log there");
    let advice = Advice::to_do(ClusterBackup, message).step(&instruction, ["journalctl -u jaco"]);
    Some(with_backup_step(advice, state))
}

fn failing_schedule(state: &State, row: &BackupRow) -> Option<Advice> {
    let host = taker(row);
    let message =
        format!("The scheduled backups of the cluster fail on {host}: {}.", row.error.as_ref()?);
    let advice = with_key_step(Advice::to_do(ClusterBackup, message), state);
    Some(advice.step(&format!("Read the daemon's log on {host}"), ["journalctl -u jaco"]))
}

fn unproven_schedule(state: &State, row: &BackupRow) -> Advice {
    let message = format!(
        "Backups of the cluster are scheduled on {}, but none of them has succeeded yet.",
        taker(row)
    );
    let advice = with_target_step(Advice::to_do(ClusterBackup, message), state);
    with_backup_step(with_key_step(advice, state), state)
}

fn no_schedule(state: &State, last: Option<WallMs>) -> Advice {
    let message = match last {
        Some(time) => format!("The last backup of the cluster itself is from {time}."),
        None => "The cluster itself has no backup, so its deployments, secrets and certificates \
                 exist only on its nodes."
            .to_owned(),
    };
    with_backup_step(with_schedule_steps(Advice::to_do(ClusterBackup, message), state), state)
}

/// Appends the step that adds a schedule, after those for the target and the key that it needs.
fn with_schedule_steps(advice: Advice, state: &State) -> Advice {
    let advice = with_target_step(advice, state);
    let target = writable_target(state).unwrap_or(NEW_TARGET);
    let command = format!("jaco cluster set backup.schedule=@daily backup.to={target}");
    with_key_step(advice, state).step("Add a schedule", [command])
}

/// Appends the step that creates the recovery key, unless the cluster has one.
fn with_key_step(advice: Advice, state: &State) -> Advice {
    let cluster = state.cluster.as_ref();
    if cluster.is_some_and(|cluster| cluster.settings.contains_key(ClusterMeta::RECOVERY_KEY)) {
        return advice;
    }
    let instruction = "Create the key that opens the backups, and keep it outside the cluster";
    advice.step(instruction, ["jaco cluster recovery-key create --key-file recovery.key"])
}

fn with_backup_step(advice: Advice, state: &State) -> Advice {
    let target = writable_target(state).unwrap_or(NEW_TARGET);
    advice.step("Take a backup now", [format!("jaco backup --to {target}")])
}
