//! [`Synchronizer`]: turns synchronous replication on and off, on the node of the primary (ADR 0102).
//!
//! A failover loses nothing only while every commit waits for the standby. Yet the primary must go on
//! alone if the standby fails, and it cannot tell that from a partition in which the standby is being
//! promoted. Raft decides between the two: the cluster's state has a numbered **sync record**, and a
//! failover without loss needs that record to be **held**. Until a group has first been in sync, it
//! fails over as with `auto`. After that, it fails over by itself only with a held record.
//!
//! To enter sync:
//!
//! 1. Once the standby has kept up for a while, report `Wanted`, which creates the sync record.
//! 2. `Prove`: the WAL receiver sets `synchronous_standby_names`, and observes a commit that waits.
//!    Every commit that has not waited lies before the LSN that it returns.
//! 3. Once the standby has a base backup and has confirmed the WAL up to that LSN, report `Held`.
//!
//! To leave sync:
//!
//! 1. Report `Withdrawn`, which removes the sync record. Commits still wait.
//! 2. `Release` them once this node's state lacks the record, but still has the server's instance.
//!    A completed promotion removes the record too, but also that instance.
//!
//! So while the record is held, the standby has each acknowledged commit that has waited for it. A
//! timeout only requests leaving; Raft must commit that request. A primary that is cut off from both
//! the majority and its standby therefore acknowledges no such commit. [`crate::promotion`] has the
//! standby's half of the argument.
//!
//! If the WAL receiver is gone and `docker exec` fails too, nothing can release the commits. The node
//! then keeps the record and **halts** the group, so that the standby takes over.
//!
//! A commit does not wait in a session with `synchronous_commit` `local` or `off`, or once a client
//! cancels the wait. Nor does it after a user has reset the setting, which this node finds by polling
//! and answers with a withdrawal. Only the lease ends such commits on a primary that is cut off, and
//! the switch does not await that lease if PostgreSQL is the only writer. They can then overlap with
//! the new primary for up to 15 s, and stay only in the old copy.

mod message;
mod progress;
mod reports;
mod server;
mod terms;

pub use message::{SyncEffect, SyncInput, SyncPlan};
pub use progress::{SLOT_KEPT_FOR, must_give_up_slot};
pub use terms::{SyncTerms, synchronized_groups};

use jaco_kit_core::Mono;
use jaco_model::InstanceId;
use jaco_model::command::SyncReport;
use jaco_model::entity::{OutOfSync, SyncRecord};
use jaco_wire::agent::{WalConfirmation, WalReceiverObstacle};
use progress::Progress;
use reports::{Reports, unfit};
use server::{Exec, Server, Setting};
use std::time::Duration;

/// A longer gap between two inputs is a stall of this node, and does not count against the standby.
const STEP_MAX: Duration = Duration::from_secs(1);
/// The time for which the services of a halted group wait for the standby to take over.
const HALT_MAX: Duration = Duration::from_mins(3);

/// The decisions of one daemon about one group.
#[derive(Debug, Default)]
pub struct Synchronizer {
    terms: SyncTerms,
    has_caught_up: bool,
    plan: SyncPlan,
    server: Server,
    progress: Progress,
    /// The end of the present sync record, once it is decided.
    ending: Option<Ending>,
    /// The reason why the last attempt to enter sync has failed. The checks of the server do not show
    /// it, so it is kept until an attempt succeeds or the server ends.
    failed_entry: Option<OutOfSync>,
    reports: Reports,
    last_input: Option<Mono>,
}

#[derive(Debug)]
enum Ending {
    Withdrawal(OutOfSync),
    /// Nothing can release the commits, so the sync record stays and the standby takes over.
    Halt {
        since: Mono,
    },
}

impl Synchronizer {
    /// `may_commits_wait` is true if an earlier daemon began a proof, and completed no release since.
    pub fn new(terms: SyncTerms, may_commits_wait: bool) -> Synchronizer {
        let server = Server::new(may_commits_wait || terms.record.is_some());
        Synchronizer { terms, server, ..Synchronizer::default() }
    }

    pub fn step(&mut self, now: Mono, input: SyncInput) -> Vec<SyncEffect> {
        let before = self.last_input.replace(now).unwrap_or(now);
        let passed = now.since(before).min(STEP_MAX);
        self.server.pass(passed);
        self.progress.pass(passed, self.server.has_wal_receiver());
        let mut effects = Vec::new();
        self.handle(now, input, &mut effects);
        if self.plan != SyncPlan::Run || self.server.sound_check().is_none() {
            self.progress.begin_again();
        }
        let report = match self.terms.record.clone() {
            Some(record) => self.advance_record(now, &record, &mut effects),
            None => self.advance_without_record(now, &mut effects),
        };
        effects.extend(self.reports.due(now, report).map(SyncEffect::Report));
        effects
    }

    /// Returns true if the standby may get a recovery point that the streamed WAL does not continue. The
    /// group then stays out of sync until it has a later base backup.
    pub fn give_up_point(&mut self) -> bool {
        if self.terms.record.is_some() {
            return false;
        }
        self.progress.give_up_point();
        true
    }

    /// Returns true if a commit might hang without this daemon.
    pub fn may_commits_wait(&self) -> bool {
        self.server.may_commits_wait()
    }

    /// Returns true while the node must end the group's processes, and then report a halt.
    pub fn is_halting(&self) -> bool {
        matches!(self.ending, Some(Ending::Halt { .. }))
    }

    /// Returns true once the group needs neither a WAL receiver nor this core.
    pub fn is_finished(&self) -> bool {
        !self.terms.is_wanted && self.terms.record.is_none() && !self.may_commits_wait()
    }

    fn handle(&mut self, now: Mono, input: SyncInput, effects: &mut Vec<SyncEffect>) {
        match input {
            SyncInput::Tick => {}
            SyncInput::Terms(terms) => self.set_terms(*terms),
            SyncInput::CaughtUp => self.has_caught_up = true,
            SyncInput::Plan(plan) => self.plan = plan,
            SyncInput::StandbyLeaves => self.leave(OutOfSync::DaemonRestart),
            SyncInput::ServerFound(instance) => {
                let record = self.terms.record.as_ref();
                let is_recorded = record.is_some_and(|record| record.server == instance);
                self.server.found(instance, is_recorded);
            }
            SyncInput::ServerGone(obstacle) => {
                self.failed_entry = None;
                self.server.gone(obstacle);
            }
            SyncInput::WalReceiverStarted => self.server.wal_receiver_started(),
            SyncInput::WalReceiverEnded(obstacle) => self.server.wal_receiver_ended(obstacle),
            SyncInput::Checked(result) => {
                if let Ok(check) = &result
                    && self.progress.checked(now, check)
                {
                    // A WAL receiver exits with its server, so it sees a second run only if the
                    // tablespaces have changed.
                    let is_same_wal_receiver = self.server.sound_check().is_some();
                    self.leave(if is_same_wal_receiver {
                        OutOfSync::Tablespaces
                    } else {
                        OutOfSync::ServerStart
                    });
                }
                self.server.checked(result);
            }
            SyncInput::StreamFailed(WalReceiverObstacle::Gap) => self.leave(OutOfSync::WalGap),
            SyncInput::StreamFailed(obstacle) => self.server.stream_failed(obstacle),
            SyncInput::Confirmed { standby, run, wal, beat_sent } => {
                if self.terms.standby == Some(standby) && self.progress.run() == Some(run) {
                    self.confirmed(&wal, beat_sent, effects);
                }
            }
            SyncInput::PointSealed { start } => self.progress.point_sealed(start),
            SyncInput::Proved(Ok(position)) => {
                self.failed_entry = None;
                self.server.proved(position);
            }
            SyncInput::Proved(Err(obstacle)) => {
                self.progress.count_departure(now);
                self.failed_entry = Some(unfit(&obstacle));
                self.leave(unfit(&obstacle));
            }
            SyncInput::Released { is_done } => self.server.released(is_done),
            SyncInput::ExecTried { works } => self.server.exec_tried(works),
        }
    }

    fn set_terms(&mut self, terms: SyncTerms) {
        let number = |terms: &SyncTerms| terms.record.as_ref().map(|record| record.number);
        if self.terms.record.is_some() && number(&terms) != number(&self.terms) {
            self.ending = None;
            self.progress.begin_again();
        }
        if terms.standby != self.terms.standby {
            self.progress.forget_standby();
        }
        self.terms = terms;
    }

    fn confirmed(
        &mut self,
        wal: &WalConfirmation,
        beat_sent: Option<Mono>,
        effects: &mut Vec<SyncEffect>,
    ) {
        self.progress.confirmed(wal);
        self.server.stream_works();
        let record = self.terms.record.as_ref();
        let is_named = record.is_none_or(|record| Some(record.standby) == self.terms.standby);
        let would_survive = is_named && wal.point.is_some();
        if would_survive || self.may_release() {
            effects.push(SyncEffect::Acknowledge(wal.end));
        }
        if would_survive {
            if let (Some(record), Some(asked_at)) = (record, beat_sent) {
                effects.push(SyncEffect::RenewLease { record: record.number, asked_at });
            }
        } else if self.server.has_wal_receiver() {
            // The last recovery point of a server that has ended needs no WAL.
            self.leave(if wal.is_point_overdue {
                reports::overdue_point()
            } else {
                OutOfSync::WalGap
            });
        }
    }

    /// Withdraws the sync record, if there is one. The first reason stays.
    fn leave(&mut self, reason: OutOfSync) {
        self.progress.begin_again();
        if self.terms.record.is_some() {
            self.ending.get_or_insert(Ending::Withdrawal(reason));
        }
    }

    fn advance_record(
        &mut self,
        now: Mono,
        record: &SyncRecord,
        effects: &mut Vec<SyncEffect>,
    ) -> Option<SyncReport> {
        if self.ending.is_none() {
            self.ending = self.why_record_ends(now, record);
            if matches!(self.ending, Some(Ending::Withdrawal(OutOfSync::SlowStandby))) {
                self.progress.count_departure(now);
            }
        }
        let number = record.number;
        match &self.ending {
            Some(Ending::Withdrawal(reason)) => {
                Some(SyncReport::Withdrawn { number, reason: reason.clone() })
            }
            Some(Ending::Halt { since }) => {
                if self.terms.is_promotion_refused || now.since(*since) >= HALT_MAX {
                    self.ending = Some(Ending::Withdrawal(OutOfSync::ServerStart));
                }
                None
            }
            None if record.is_held => {
                effects.extend(self.server.try_exec());
                None
            }
            None => {
                effects.extend(self.server.prove(number));
                let proof = self.server.proof(number)?;
                // A user reads "in sync" as the promise of a takeover, which needs the lease. A node
                // that cannot take that up still enters, so that a manual promotion loses nothing.
                if self.terms.lacks_lease && !self.server.is_lease_late() {
                    return None;
                }
                self.progress.has_wal_until(proof).then_some(SyncReport::Held { number })
            }
        }
    }

    fn why_record_ends(&self, now: Mono, record: &SyncRecord) -> Option<Ending> {
        if let Some(reason) = self.why_leave(record) {
            return Some(Ending::Withdrawal(reason));
        }
        if !record.is_held {
            return self.why_entering_fails(now, record).map(Ending::Withdrawal);
        }
        // Without a WAL receiver, only `docker exec` can release the commits after a withdrawal.
        match self.server.exec() {
            Exec::Works => Some(Ending::Withdrawal(self.server.lack_of_wal_receiver())),
            Exec::Fails => Some(Ending::Halt { since: now }),
            Exec::Untried | Exec::Trying => None,
        }
    }

    fn why_leave(&self, record: &SyncRecord) -> Option<OutOfSync> {
        if self.plan == SyncPlan::Restart {
            return Some(OutOfSync::DaemonRestart);
        }
        if !self.terms.is_allowed {
            return Some(self.terms.obstacle.map_or(OutOfSync::NoPromotion, reports::ruled_out));
        }
        if self.is_server_replaced(record) {
            return Some(OutOfSync::ServerStart);
        }
        if !self.server.has_wal_receiver() {
            return None;
        }
        if let Some(obstacle) = self.server.obstacle() {
            return Some(unfit(obstacle));
        }
        if record.is_held && self.server.sound_check().is_some_and(|check| !check.has_setting) {
            return Some(reports::lifted_setting());
        }
        self.progress.is_overdue().then_some(OutOfSync::SlowStandby)
    }

    /// The group stays in sync when PostgreSQL exits: its host may be failing, and leaving would
    /// prevent the failover. It leaves before the next server starts, whose commits would not wait.
    fn is_server_replaced(&self, record: &SyncRecord) -> bool {
        let is_other = |instance: &InstanceId| *instance != record.server;
        if self.server.instance().is_some_and(is_other) {
            return true;
        }
        let awaits_start = |instance| self.server.could_start() || is_other(instance);
        self.plan == SyncPlan::Run && self.terms.starting.iter().any(awaits_start)
    }

    /// A sync record may stem from a late report, or from an earlier daemon.
    fn why_entering_fails(&self, now: Mono, record: &SyncRecord) -> Option<OutOfSync> {
        let is_on_course = match self.server.setting() {
            Setting::Off => self.progress.has_kept_up(now),
            Setting::Proving { record: number, .. } => number == record.number,
            Setting::Unknown | Setting::Releasing => false,
        };
        if !is_on_course || self.plan != SyncPlan::Run {
            return Some(OutOfSync::CatchingUp);
        }
        self.server.is_proof_late(record.number).then(reports::late_proof)
    }

    fn advance_without_record(
        &mut self,
        now: Mono,
        effects: &mut Vec<SyncEffect>,
    ) -> Option<SyncReport> {
        if self.may_release() {
            effects.extend(self.server.release());
        }
        if !self.terms.is_wanted {
            return None;
        }
        let is_ready = self.server.setting() == Setting::Off && self.progress.has_kept_up(now);
        if is_ready && self.terms.is_allowed {
            let server = self.server.instance()?.clone();
            return Some(SyncReport::Wanted { standby: self.terms.standby?, server });
        }
        reports::hindrance(&self.terms, &self.server, &self.progress, self.failed_entry.as_ref())
            .map(|reason| SyncReport::Hindered { reason })
    }

    fn may_release(&self) -> bool {
        let is_free = |server| self.terms.free.contains(server);
        self.has_caught_up && self.server.instance().is_some_and(is_free)
    }
}
