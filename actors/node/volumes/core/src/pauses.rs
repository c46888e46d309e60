//! [`Pauses`]: the owner of all pauses of one group, for its standby and for its backups (ADR 0120).
//!
//! A service cannot tell for what it is paused. So the two costs of a pause are counted here for all
//! purposes together: its time in the [`Budget`], and the [`HealthChecks`] that it suspends.
//!
//! | a pause for | waits for the budget | waits for a healthcheck that has not passed |
//! |---|---|---|
//! | a standby | unless `standby.every` is given, or the recovery point is urgent | yes, but see [`Pauses::may_pause`] |
//! | a frequent backup | yes | yes |
//! | a scheduled backup | no, because a user has chosen its time | only if the last one has not waited |
//! | a nightly local backup | no, but it counts | as a scheduled one |
//! | a requested backup, or one before new code | no | no |
//!
//! The daemon and the simulator take the same steps for each of them:
//!
//! 1. Give [`Pauses::observe_checks`] the suspended checks, and run those that it returns.
//! 2. Ask [`Pauses::admit_backup`], or for a standby [`crate::ScanScheduler::next`].
//! 3. Report each hold to [`Pauses::held`], also one that has failed.
//!
//! The work within a pause is kept short by `jaco_refresh::ShortPause`, which the agents run.
//!
//! Tested by `tests/volumes/pauses.rs`.

mod budget;
mod health_checks;

pub use budget::Share;
pub use health_checks::SuspendedCheck;

use budget::Budget;
use health_checks::HealthChecks;
use jaco_kit_core::Mono;
use jaco_model::entity::{DataOperation, GroupKey};
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// A daemon's memory of the pauses of one group.
#[derive(Debug, Default)]
pub struct Pauses {
    budget: Budget,
    health_checks: HealthChecks,
    /// The purposes that have gone ahead of a check which is still awaited.
    have_skipped_check: BTreeSet<PausePurpose>,
}

/// The work for which a group is paused or stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PausePurpose {
    Standby,
    FrequentBackup,
    ScheduledBackup,
    RequestedBackup,
    NightlyBackup,
    /// A local backup for which a deploy or a user waits.
    AwaitedLocalBackup,
}

impl PausePurpose {
    pub fn of_backup(state: &State, operation: &DataOperation) -> PausePurpose {
        if jaco_queries::is_requested(state, operation) {
            PausePurpose::RequestedBackup
        } else {
            PausePurpose::ScheduledBackup
        }
    }
}

impl Pauses {
    /// Records the checks that are suspended now. Returns the containers in which one is to be run.
    pub fn observe_checks(&mut self, suspended: Vec<SuspendedCheck>, now: Mono) -> Vec<String> {
        self.health_checks.observe(suspended, now)
    }

    pub fn check_ran(&mut self, container: String, began: Mono, has_passed: bool) {
        self.health_checks.ran(container, began, has_passed);
    }

    /// Returns a check that the next pause has to leave to Docker.
    pub fn awaited_check(&self) -> Option<&SuspendedCheck> {
        self.health_checks.awaited()
    }

    /// Returns false while a pause would keep Docker from deciding on a check.
    ///
    /// An urgent pause goes ahead once for each purpose, which delays that decision by one interval at
    /// most. A schedule of backups could otherwise switch the check off, as could a WAL whose first
    /// recovery point keeps failing.
    pub fn may_pause(&mut self, purpose: PausePurpose, is_urgent: bool) -> bool {
        if self.awaited_check().is_none() {
            self.have_skipped_check.clear();
            return true;
        }
        is_urgent && self.have_skipped_check.insert(purpose)
    }

    /// Decides at the start of a backup whether it may pause. The error fails the backup only if that
    /// turns out to need a pause.
    pub fn admit_backup(&mut self, purpose: PausePurpose) -> Result<(), Fault> {
        use PausePurpose::{AwaitedLocalBackup, NightlyBackup, RequestedBackup, ScheduledBackup};
        let is_admitted = matches!(purpose, RequestedBackup | AwaitedLocalBackup)
            || self.may_pause(purpose, matches!(purpose, ScheduledBackup | NightlyBackup));
        match self.awaited_check() {
            Some(check) if !is_admitted => Err(awaits_check(check)),
            _ => Ok(()),
        }
    }

    /// Records a hold that has ended now.
    pub fn held(&mut self, purpose: PausePurpose, length: Duration, now: Mono) {
        self.budget.charge(purpose, length, now);
    }

    /// Returns the part of the budget that the other purposes leave to this one.
    pub fn share(&self, purpose: PausePurpose, now: Mono) -> Share {
        self.budget.share(purpose, now)
    }

    /// Returns true while the group has a standby or backups, whose pauses need this memory. A local
    /// backup has the key of a project's group.
    pub fn is_needed(state: &State, key: &GroupKey) -> bool {
        state.standbys.contains_key(key)
            || state.data_groups.contains_key(key)
            || (key.is_project() && state.live_spec(&key.deployment).is_some())
    }
}

fn awaits_check(check: &SuspendedCheck) -> Fault {
    Fault::new(ErrorCode::BackupFailed, check.reason_to_wait())
        .with("hint", "`jaco volume backup` makes a backup without waiting")
}
