//! [`OwnHealth`]: schedules a node's checks of itself, and derives its defects from their outcomes.

use super::lag::Lag;
use super::{AwakeClock, one_line};
use jaco_kit_core::Mono;
use jaco_model::entity::{Defect, Defects};
use std::time::Duration;

/// The time between two runs of a periodic check, and of any check that fails.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// The shortest time between two trial starts on a host that passes them. A service with a bad
/// command gives a reason for one again and again.
const TRIAL_GAP: Duration = Duration::from_secs(30);

/// A standstill of this length makes the routes of the node worth a correction.
const OUTDATED_AFTER: Duration = Duration::from_secs(5);

/// A standstill of this length is a defect. The leader waits longer, so that it learns the cause.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(20);

/// A check of the disk that has taken this long explains a stalled log.
const DISK_SUSPECT_AFTER: Duration = Duration::from_secs(5);

/// The patience with a check of the disk on an overloaded host. It ends before [`RESTART_AFTER`].
const OVERLOADED_HANGS_AFTER: Duration = Duration::from_secs(100);

/// A standstill of this length on a working disk is taken for a hang of the daemon itself.
const RESTART_AFTER: Duration = Duration::from_mins(2);

/// An attempt at something that every host must be able to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Tests that the data directory takes writes.
    Disk,
    /// Starts a container that is known to be good. It runs only after [`OwnHealth::doubt_starts`].
    Start,
    /// Tests that packets reach the host's containers.
    Packets,
}

/// The result of a [`Check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    /// The text is the cause.
    Failed(String),
    /// The check could not run, as without an engine.
    Unknown,
}

impl Check {
    const ALL: [Check; 3] = [Check::Disk, Check::Start, Check::Packets];

    fn defect(self) -> Defect {
        match self {
            Check::Disk => Defect::DiskFailing,
            Check::Start => Defect::StartsFailing,
            Check::Packets => Defect::PacketsDropped,
        }
    }

    /// Returns the number of failures in a row that make a defect. Packets also get lost while a
    /// container or a tunnel is being replaced.
    fn failures_needed(self) -> u32 {
        match self {
            Check::Disk => 1,
            Check::Start => 2,
            Check::Packets => 3,
        }
    }
}

/// The health of this node, as far as the node can tell.
#[derive(Debug)]
pub struct OwnHealth {
    clock: AwakeClock,
    /// The time of the last call, by `clock`.
    now: Mono,
    /// In the order of [`Check::ALL`].
    checks: [CheckState; 3],
    /// The earliest time of a trial start after one that has passed.
    next_trial: Mono,
    /// The error of the write that has stopped raft.
    write_error: Option<String>,
    lag: Lag,
    /// The time at which the applied index last rose.
    progress_at: Mono,
    applied: u64,
}

#[derive(Debug, Default)]
struct CheckState {
    due: Option<Mono>,
    running_since: Option<Mono>,
    /// The last time during the current run at which the host was overloaded.
    overloaded_at: Option<Mono>,
    /// False until the check has passed or failed in this process.
    has_result: bool,
    failures: u32,
    /// The cause of the last failure.
    cause: String,
}

impl Default for OwnHealth {
    fn default() -> OwnHealth {
        let periodic = || CheckState { due: Some(Mono(0)), ..CheckState::default() };
        OwnHealth {
            clock: AwakeClock::default(),
            now: Mono(0),
            checks: [periodic(), CheckState::default(), periodic()],
            next_trial: Mono(0),
            write_error: None,
            lag: Lag::default(),
            progress_at: Mono(0),
            applied: 0,
        }
    }
}

impl OwnHealth {
    /// A check of the disk that takes this long, while no entry is stored either, is a hang.
    pub const DISK_HANGS_AFTER: Duration = Duration::from_secs(30);

    /// Advances the time, and returns the checks to begin. Call it at least every two seconds.
    /// `newest` is the highest index that a peer is known to have applied.
    pub fn advance(&mut self, now: Mono, applied: u64, newest: u64) -> Vec<Check> {
        self.now = self.clock.read(now);
        self.lag.observe(self.now, applied, newest);
        if applied > self.applied {
            self.applied = applied;
            self.progress_at = self.now;
        }
        let mut begun = Vec::new();
        for (check, state) in Check::ALL.into_iter().zip(&mut self.checks) {
            if state.running_since.is_none() && state.due.take_if(|at| *at <= self.now).is_some() {
                state.running_since = Some(self.now);
                state.overloaded_at = None;
                begun.push(check);
            }
        }
        begun
    }

    /// Takes over the defects that the state lists from before a restart. Each lasts until its check
    /// has passed.
    pub fn inherit(&mut self, listed: &Defects) {
        for (check, state) in Check::ALL.into_iter().zip(&mut self.checks) {
            let Some(cause) = listed.get(&check.defect()) else { continue };
            if !std::mem::replace(&mut state.has_result, true) {
                state.failures = check.failures_needed();
                state.cause.clone_from(cause);
                state.due = Some(self.now);
            }
        }
    }

    /// Requests a trial start, because a container has not started or the engine's rules may be gone.
    pub fn doubt_starts(&mut self) {
        let trial = &mut self.checks[Check::Start as usize];
        trial.due.get_or_insert(self.next_trial);
    }

    /// Records the outcome of a check that [`OwnHealth::advance`] has begun.
    pub fn checked(&mut self, check: Check, outcome: Outcome) {
        let state = &mut self.checks[check as usize];
        let later = self.now.plus(CHECK_EVERY);
        state.running_since = None;
        state.has_result |= outcome != Outcome::Unknown;
        match outcome {
            Outcome::Passed if check == Check::Start => {
                state.failures = 0;
                self.next_trial = self.now.plus(TRIAL_GAP);
                // A doubt may have come up during the trial.
                state.due = state.due.and(Some(self.next_trial));
            }
            Outcome::Passed => {
                state.failures = 0;
                state.due = Some(later);
            }
            Outcome::Failed(cause) => {
                state.failures = state.failures.saturating_add(1);
                state.cause = one_line(&cause);
                // A rollout gives up within seconds on a replica that does not start.
                let is_urgent = check == Check::Start && state.failures < check.failures_needed();
                state.due = Some(if is_urgent { self.now } else { later });
            }
            Outcome::Unknown => state.due = Some(later),
        }
    }

    /// Records that the host is overloaded, so that the check of the disk may be waiting for a
    /// processor. A hang that was found before stays.
    pub fn note_overload(&mut self) {
        if self.blocked_disk().is_none() {
            self.checks[Check::Disk as usize].overloaded_at = Some(self.now);
        }
    }

    /// Records that raft has stopped for good, because it could not write.
    pub fn write_failed(&mut self, error: &str) {
        self.write_error = Some(one_line(error));
    }

    /// Returns the defects of this node. The result changes only with the kind or cause of a defect.
    pub fn defects(&self) -> Defects {
        let mut defects = Defects::new();
        for (check, state) in Check::ALL.into_iter().zip(&self.checks) {
            if state.failures >= check.failures_needed() {
                defects.insert(check.defect(), state.cause.clone());
            }
        }
        if let Some(cause) = self.blocked_disk() {
            defects.insert(Defect::DiskFailing, cause.to_owned());
            defects.insert(Defect::LogStalled, "it cannot store the entries".to_owned());
        } else if self.lag.standstill() >= STALLED_AFTER || self.is_blocked_by_load() {
            let cause = if self.starved_wait().is_some() { Defect::OVERLOADED } else { STANDSTILL };
            defects.insert(Defect::LogStalled, cause.to_owned());
        }
        defects
    }

    /// Returns true if the cluster has changes that this node will not apply soon.
    pub fn is_outdated(&self) -> bool {
        self.lag.is_behind()
            && (self.write_error.is_some() || self.lag.standstill() >= OUTDATED_AFTER)
    }

    /// Returns true if only a new process can help. On a full or hanging disk it could not even
    /// start, while this one still serves DNS and routes, and names the cause.
    pub fn needs_restart(&self) -> bool {
        self.lag.standstill() >= RESTART_AFTER
            && !self.defects().contains_key(&Defect::DiskFailing)
            && !self.is_blocked_by_load()
    }

    /// Returns true if an overloaded host has stored nothing for so long that its disk may hang.
    pub fn is_blocked_by_load(&self) -> bool {
        self.starved_wait().is_some_and(|waited| waited >= OVERLOADED_HANGS_AFTER)
    }

    /// Returns the wait for the disk as long as the load can explain it.
    fn starved_wait(&self) -> Option<Duration> {
        let calm_for = self.now.since(self.checks[Check::Disk as usize].overloaded_at?);
        if calm_for < OwnHealth::DISK_HANGS_AFTER { self.disk_wait() } else { None }
    }

    /// Returns the time for which the check of the disk has run without an entry being stored. A
    /// disk that still stores entries is only slow.
    fn disk_wait(&self) -> Option<Duration> {
        let began = self.checks[Check::Disk as usize].running_since?;
        Some(self.now.since(began.max(self.progress_at)))
    }

    /// Returns the reason why no entry can be stored, if the disk is that reason.
    fn blocked_disk(&self) -> Option<&str> {
        if let Some(error) = &self.write_error {
            return Some(error);
        }
        if self.starved_wait().is_some() {
            return None;
        }
        let waited = self.disk_wait()?;
        let is_stalled = self.lag.standstill() >= STALLED_AFTER;
        let limit = if is_stalled { DISK_SUSPECT_AFTER } else { OwnHealth::DISK_HANGS_AFTER };
        (waited >= limit).then_some("the disk of its data directory hangs or is frozen")
    }
}

/// The cause of a stalled log about which nothing more is known.
pub(super) const STANDSTILL: &str = "it responds, but has stopped applying changes";
