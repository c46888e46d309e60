//! [`ScanScheduler`]: orders the scans of a standby's source, and says which of them may pause.
//!
//! The source's agent reads the files, but only its daemon sees the cluster and the containers. So the
//! agent asks for an order, performs that scan (`jaco_standby::SourceAgent`), and reports its finding.
//!
//! | the agent sends | the daemon calls |
//! |---|---|
//! | `NextScan` | [`ScanScheduler::next`] until a scan is due, and then [`ScanScheduler::begin`] |
//! | `Pause`, `Resume` | [`ScanScheduler::capturing`], [`ScanScheduler::captured`] |
//! | `PlainPoint`, `BeginBaseBackup`, `EndBaseBackup` | the methods of [`StreamedScans`] |
//! | `Wal` | [`ScanScheduler::wal_changed`] |
//! | `Scanned` | [`ScanScheduler::end`] |
//!
//! [`Cadence`] has the intervals, and [`Pauses`] the limits that the standby shares with backups. This
//! module adds the reasons to deviate from them.

mod streamed;

pub use streamed::{StreamState, StreamedScans, may_spare_server};

use crate::cadence::{Cadence, Circumstances, NextScan, Spacing};
use crate::pauses::{PausePurpose, Pauses, Share, SuspendedCheck};
use jaco_kit_core::Mono;
use jaco_model::entity::DataPhase;
use jaco_model::spec::{Capture, StandbySpec};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_queries::last_job_success;
use jaco_state::{DataGroup, State};
use jaco_wire::agent::{BusyFile, Finding, ScanOrder, ScanReport, WalState};
use std::time::Duration;

/// The scan that makes the first recovery point for a server's WAL, or shortens that WAL.
const FORCED: NextScan = NextScan::Capture { is_forced: true };

/// A source's memory of the scans of one group. It outlasts the connections to a standby, so that one
/// which keeps failing causes no further pauses.
#[derive(Debug, Default)]
pub struct ScanScheduler {
    /// The error of the last capture, as long as no recovery point has followed.
    pub fault: Option<Fault>,
    /// The agent's last news of PostgreSQL's WAL.
    pub wal: WalState,
    /// The file whose changes keep the standby old.
    pub held_back_by: Option<BusyFile>,
    pub streamed: StreamedScans,
    cadence: Cadence,
    /// The number of the present connection.
    connection: u64,
    running: Option<RunningScan>,
    /// The end of the latest job for which a recovery point was demanded.
    last_job: Option<WallMs>,
    /// News of the WAL has come between two scans, which ends the delay.
    is_woken: bool,
    /// A capture is due, and has to wait.
    is_capture_blocked: bool,
    /// The delay that the last scan has asked for.
    delay: Millis,
}

/// The reason why a standby is not refreshed more often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Brake {
    /// A pause is due, and waits for Docker to run this check.
    Healthcheck(SuspendedCheck),
    /// A stop is due, and waits for the dump of a backup.
    Backup,
    /// The files are copied only in captures. The scan of the next one begins `every` after the last.
    Captures { every: Duration, spacing: Spacing, preparation: Duration },
    /// Scans cost so much that they are this far apart.
    Scans(Millis),
}

#[derive(Debug)]
struct RunningScan {
    kind: NextScan,
    began: Mono,
    /// The start of its pause or its `tar`.
    capture_began: Option<Mono>,
}

/// The daemon's present view of a group.
#[derive(Clone, Copy, Debug)]
pub struct ScanFacts<'a> {
    pub state: &'a State,
    pub group: &'a DataGroup,
    pub stream: StreamState,
    /// A caller waits for a recovery point with all writes so far, as before a shutdown.
    pub is_requested: bool,
    /// True right after [`Pauses::observe_checks`]. That costs requests to the engine, so it is called
    /// only when [`ScanScheduler::next`] needs it.
    pub has_observed_checks: bool,
    pub now: Mono,
}

impl ScanScheduler {
    /// Records a new agent, and returns the number of its connection.
    pub fn connect(&mut self, state: &State, group: &DataGroup, now: Mono) -> u64 {
        self.disconnect(self.connection, now);
        self.cadence.connected();
        *self = ScanScheduler {
            fault: self.fault.take(),
            streamed: std::mem::take(&mut self.streamed),
            cadence: std::mem::take(&mut self.cadence),
            connection: self.connection + 1,
            last_job: last_job_success(state, group),
            ..ScanScheduler::default()
        };
        self.connection
    }

    /// Records the end of an agent, which may be seen only after the start of the next one.
    pub fn disconnect(&mut self, connection: u64, now: Mono) {
        if connection == self.connection {
            self.streamed.disconnect(now);
        }
    }

    /// Returns the scan that is due, or the time to wait for. Returns `None` if that needs
    /// [`ScanFacts::has_observed_checks`].
    pub fn next(&mut self, facts: &ScanFacts<'_>, pauses: &mut Pauses) -> Option<NextScan> {
        let ScanFacts { state, group, now, .. } = *facts;
        if facts.is_requested {
            return Some(NextScan::Capture { is_forced: false });
        }
        // A job such as a migration is not run again after a failover, so its writes are urgent.
        let last_job = last_job_success(state, group);
        if last_job > self.last_job {
            self.last_job = last_job;
            self.cadence.demand_point(now);
        }
        let share = pauses.share(PausePurpose::Standby, now);
        let around = circumstances(state, group, share, self.streamed.may_capture(facts));
        let mut next = self.cadence.next(around, now);
        self.is_capture_blocked =
            matches!(next, NextScan::Capture { .. }) && !self.may_capture(next, facts, pauses)?;
        if self.is_capture_blocked {
            next = self.cadence.next(Circumstances { may_capture: false, ..around }, now);
        }
        let is_woken = std::mem::take(&mut self.is_woken);
        if matches!(next, NextScan::Wait(_)) && (is_woken || self.streamed.has_come_due(facts)) {
            return Some(NextScan::Scan);
        }
        Some(next)
    }

    fn may_capture(
        &self,
        kind: NextScan,
        facts: &ScanFacts<'_>,
        pauses: &mut Pauses,
    ) -> Option<bool> {
        Some(match facts.group.capture {
            Capture::Pause { .. } | Capture::Postgres => {
                if !facts.has_observed_checks {
                    return None;
                }
                // No commit reaches the standby until the WAL has its first recovery point.
                let is_urgent = kind == FORCED && self.wal.obstacle.is_some();
                pauses.may_pause(PausePurpose::Standby, is_urgent)
            }
            // A stop would cut the dump of a backup short.
            Capture::Stop { .. } => {
                let operation = facts.state.open_operation(&facts.group.key);
                operation.is_none_or(|operation| operation.phase != DataPhase::Capturing)
            }
            Capture::Live | Capture::Tar { .. } => true,
        })
    }

    /// Returns `None` while the standby is refreshed every few seconds.
    pub fn brake(
        &self,
        state: &State,
        group: &DataGroup,
        pauses: &Pauses,
        now: Mono,
    ) -> Option<Brake> {
        if self.is_capture_blocked {
            let is_stop = matches!(group.capture, Capture::Stop { .. });
            let check = pauses.awaited_check().cloned().map(Brake::Healthcheck);
            return if is_stop { Some(Brake::Backup) } else { check };
        }
        // A streamed database that is behind waits for a base backup, and not for a capture.
        let is_behind = self.cadence.is_behind() && !self.streamed.is_streamed();
        if self.held_back_by.is_some() || is_behind {
            let share = pauses.share(PausePurpose::Standby, now);
            let (every, spacing) = self.cadence.every(circumstances(state, group, share, true));
            return Some(Brake::Captures {
                every,
                spacing,
                preparation: self.cadence.preparation(),
            });
        }
        // A streamed database needs no scan to stay current.
        let needs_scans = !self.streamed.is_streamed() || state.is_divisible(group);
        (needs_scans && self.delay > StandbySpec::MIN_EVERY).then_some(Brake::Scans(self.delay))
    }

    /// Returns the order for a result of [`ScanScheduler::next`]. `time` is the cluster's, and
    /// `must_stop_writers` is true while a service with `capture: stop` runs.
    pub fn begin(
        &mut self,
        kind: NextScan,
        facts: &ScanFacts<'_>,
        time: WallMs,
        must_stop_writers: bool,
    ) -> ScanOrder {
        self.running = Some(RunningScan { kind, began: facts.now, capture_began: None });
        let may_capture = matches!(kind, NextScan::Capture { .. });
        ScanOrder {
            now: time,
            is_quiescent_allowed: !must_stop_writers,
            capture: may_capture.then(|| facts.group.capture.clone()),
            is_forced: kind == FORCED,
            stream: self.streamed.begin_scan(facts),
        }
    }

    /// Records that a pause or a `tar` begins or goes on. The rehearsals before it do not count,
    /// because the default `every` is a multiple of its length.
    pub fn capturing(&mut self, now: Mono) {
        let began =
            self.running.as_mut().map_or(now, |scan| *scan.capture_began.get_or_insert(now));
        self.cadence.capturing(now.since(began), now);
        if let Some(scan) = &self.running {
            self.cadence.prepared(began.since(scan.began));
        }
    }

    /// Records the exact length of a pause that has ended.
    pub fn captured(&mut self, length: Millis, now: Mono) {
        self.cadence.capturing(length.std(), now);
    }

    /// Records news of the WAL. Between two scans, it makes the next one due.
    pub fn wal_changed(&mut self, wal: WalState, now: Mono) {
        if self.streamed.is_streamed() {
            self.streamed.set_demand(wal.is_point_due);
        } else if wal.is_point_due {
            self.cadence.force_point(now);
        }
        self.wal = wal;
        self.is_woken |= self.running.is_none();
    }

    /// Records the end of a scan. Fails unless the standby's files have all writes up to its start.
    ///
    /// That result is for a caller who has asked for all files, such as a move. A scan that leaves a
    /// database to its WAL has succeeded, but does not satisfy such a caller.
    pub fn end(&mut self, report: ScanReport, now: Mono) -> Result<(), Fault> {
        let RunningScan { kind, began, .. } = self.running.take().ok_or_else(no_point)?;
        // A capture that was never tried must not delay the next one.
        let kind = if self.streamed.has_only_waited() { NextScan::Scan } else { kind };
        self.streamed.end_scan(now);
        self.cadence.scanned(kind, &report, began, now);
        self.delay = report.delay;
        // The files that have disturbed a forced point are covered by the WAL from now on.
        let has_begun_wal = kind == FORCED && matches!(report.finding, Finding::Captured { .. });
        self.held_back_by = if has_begun_wal { None } else { report.held_back_by };
        match report.finding {
            Finding::Unchanged | Finding::Quiescent | Finding::Captured { .. } => {
                self.fault = None;
                self.is_capture_blocked = false;
                Ok(())
            }
            Finding::Failed(fault) => Err(self.fault.insert(fault).clone()),
            // The files were quiescent after all, so the pause that has failed is not needed.
            Finding::CoveredByWal if !self.wal.is_point_due => {
                self.fault = None;
                Err(no_point())
            }
            Finding::CoveredByWal | Finding::Busy | Finding::Filled => Err(no_point()),
        }
    }
}

fn circumstances(
    state: &State,
    group: &DataGroup,
    share: Share,
    may_capture: bool,
) -> Circumstances {
    Circumstances {
        every: group.standby.as_ref().and_then(|spec| spec.every).map(Millis::std),
        is_whole: state.whole_standby(&group.key).is_some(),
        pause_share: matches!(group.capture, Capture::Pause { .. }).then_some(share),
        may_capture,
    }
}

fn no_point() -> Fault {
    Fault::new(ErrorCode::Conflict, "the files were still changing, so the standby lacks writes")
}
