//! Sends reports until the state has them.

use crate::volumes::Volumes;
use jaco_model::command::{Command, DataReport, MoveReport, StandbyReport};
use jaco_model::entity::{DataOperation, DataPhase, Role, StandbyPhase, VolumeCopy};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use jaco_targets::Patience;
use jaco_volumes_core::standby_at;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The wait for this node's state after the leader has applied a report.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// The time for which a reader waits to report damage. The next backup finds its note in any case.
const DAMAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The least time between two reports of waits, so that a server that comes and goes cannot fill the
/// Raft log.
const WAIT_REPORT_INTERVAL: Duration = Duration::from_secs(2);

impl Volumes {
    /// Raises the alert of a repository if the error of one of its readers is damage.
    pub(crate) async fn report_if_damage(&self, target: &str, repository: &str, fault: &Fault) {
        // The node of a local repository starts it anew instead.
        if fault.code != ErrorCode::BackupInvalid || target == LOCAL_TARGET {
            return;
        }
        tracing::warn!(target, repository, %fault, "a repository of backups is damaged");
        let report = DataReport::Damaged {
            target: target.to_owned(),
            repository: repository.to_owned(),
            // The reader's hint is about its own request.
            fault: Fault::new(fault.code, fault.message.clone()),
        };
        let _ = timeout(DAMAGE_TIMEOUT, self.report(report)).await;
    }

    /// Keeps the state's record of an operation's wait for its target up to date.
    pub(crate) async fn report_waits(&self, operation: &DataOperation, patience: &Patience) -> ! {
        // An overwrite goes on after a restart of the daemon, which may have left a wait.
        let mut cause = operation.target_wait.clone();
        loop {
            cause = patience.next_cause(cause.as_ref()).await;
            let report = DataReport::TargetWait { operation: operation.id, cause: cause.clone() };
            // The last report of the operation meets the same error.
            let _ = self.report(report).await;
            sleep(WAIT_REPORT_INTERVAL).await;
        }
    }

    /// Returns once this node's state shows the report. It outlasts any time without a leader.
    pub(crate) async fn report(&self, report: DataReport) -> Result<(), Fault> {
        loop {
            let Some(node) = self.cluster.me() else { return Err(no_member()) };
            let command = Command::ReportData { node, report: Box::new(report.clone()) };
            match self.cluster.propose(command).await {
                Ok(()) => break,
                Err(fault) if fault.code.is_retryable() => sleep(RETRY_DELAY).await,
                Err(fault) => return Err(fault),
            }
        }
        // After a timeout the work is chosen again, which is safe.
        let _ = timeout(APPLY_TIMEOUT, self.until(|state| is_shown(state, &report))).await;
        Ok(())
    }
}

fn no_member() -> Fault {
    Fault::new(ErrorCode::NodeFenced, "this node is no longer a member")
}

/// Returns true if the state is past the point at which the report changes it.
fn is_shown(state: &State, report: &DataReport) -> bool {
    let has_reached = |id: &u64, phase| {
        state.data_operations.get(id).is_none_or(|operation| operation.phase >= phase)
    };
    match report {
        DataReport::Phase { operation, phase } => has_reached(operation, *phase),
        // Nothing on this node reads it before the next operation.
        DataReport::Opened { .. } | DataReport::Damaged { .. } | DataReport::TargetWait { .. } => {
            true
        }
        DataReport::FrequentBackup { group, progress, .. } => {
            let record = state.data_groups.get(group);
            record.is_none_or(|record| record.frequent.as_ref() == Some(progress))
        }
        DataReport::Standby { id, step } => is_step_shown(state, *id, step),
        DataReport::Halted { group, is_halted } => {
            let standby = state.standbys.get(group);
            standby.is_none_or(|standby| standby.halted_since.is_some() == *is_halted)
        }
        DataReport::UncleanBoot { boot_id } => {
            state.nodes.values().any(|node| node.unclean_boot_id.as_ref() == Some(boot_id))
        }
        // The marks that follow wait for the state themselves.
        DataReport::Found { .. } => true,
        // One that does not apply never shows, so its sender watches the state.
        DataReport::Sync { .. }
        | DataReport::LocalRepository(_)
        | DataReport::LocalRepositoryGone { .. }
        | DataReport::Retired { .. }
        | DataReport::DeployBackup { .. } => true,
        DataReport::Examined { instance, volatility, replaced_mounts } => {
            state.instances.get(instance).is_none_or(|known| {
                known.status.volatility == *volatility
                    && known.status.replaced_mounts == *replaced_mounts
            })
        }
        DataReport::Checked { copies, .. } => {
            let mut takeovers =
                copies.iter().filter_map(|key| state.volume_copies.get(key)?.takeover);
            takeovers.all(|takeover| takeover.checked_at.is_some())
        }
        DataReport::Filled { operation, .. } | DataReport::Settled { operation, .. } => {
            has_reached(operation, DataPhase::Filled)
        }
        DataReport::Move { operation, step } => match step {
            MoveReport::Listed { .. } => has_reached(operation, DataPhase::Filling),
            MoveReport::Close { .. } => {
                let work = state.data_operations.get(operation).and_then(|open| open.as_move());
                work.is_some_and(|work| work.estimate.is_some())
                    || has_reached(operation, DataPhase::Stopping)
            }
            MoveReport::Finished => has_reached(operation, DataPhase::Switched),
        },
        DataReport::BackedUp { operation, .. }
        | DataReport::Failed { operation, .. }
        | DataReport::Upgraded { operation }
        | DataReport::Overwritten { operation } => {
            let operation = state.data_operations.get(operation);
            operation.is_none_or(|operation| {
                operation.phase >= DataPhase::Switched && !operation.is_overwriting()
            })
        }
        DataReport::Kept { copy } => {
            state.volume_copies.get(copy).is_none_or(|copy| !copy.is_expired)
        }
        DataReport::Marked { copy, role } => {
            state.volume_copies.get(copy).is_none_or(|copy| is_past_mark(copy, *role))
        }
    }
}

fn is_step_shown(state: &State, id: u64, step: &StandbyReport) -> bool {
    let Some((standby, place)) = standby_at(state, id) else { return true };
    match step {
        StandbyReport::Listed { .. } => place.phase == StandbyPhase::Filling,
        StandbyReport::Whole { .. } => place.phase.is_whole(),
        StandbyReport::Stale { .. } => place.phase != StandbyPhase::Current,
        StandbyReport::Current => place.phase != StandbyPhase::Stale,
        StandbyReport::Hindered { cause } => standby.fault == *cause,
        StandbyReport::Booted { boot_id, .. } => {
            standby.boot.as_ref().is_some_and(|boot| boot.boot_id == *boot_id)
        }
        StandbyReport::Resumed => standby.boot.is_none(),
        StandbyReport::Judged { age_fault } => standby.age_fault == *age_fault,
        StandbyReport::WalDamaged => standby.sync.record.is_none(),
        StandbyReport::FreshFiles { .. } => {
            standby.sync.held().is_none_or(|record| record.has_fresh_files)
        }
        StandbyReport::OldFiles { .. } => {
            standby.sync.held().is_none_or(|record| record.has_old_files)
        }
        StandbyReport::Cloned { .. } | StandbyReport::NotCloned { .. } => !place.awaits_clones(),
        // Each of them ends the place.
        StandbyReport::Diverged { .. } | StandbyReport::Gone | StandbyReport::Unfit => false,
    }
}

/// Returns true if the report of `reported` has marked a copy, or no longer applies to it.
fn is_past_mark(copy: &VolumeCopy, reported: Role) -> bool {
    // A retired copy that the node lacks is reported as removed.
    let is_gone = copy.role.is_set_aside() && reported == Role::Removing;
    let applies = copy.role == reported || is_gone;
    copy.is_marked || !applies
}
