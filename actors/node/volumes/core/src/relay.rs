//! The decisions of the source's daemon while it relays PostgreSQL's WAL to a standby (ADR 0100).
//!
//! ```text
//! server ══ WAL receiver ══ the source's daemon ═══════ the standby's daemon ══ WAL store
//!                                    WAL and beats ──▶   ◀── confirmations
//! ```
//!
//! A **beat** is sent each second. The answer to it renews the primary's lease from the time at which
//! the beat was sent, so a delayed answer never lengthens that lease.

use crate::must_give_up_slot;
use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_standby::{InjectedBug, is_injected};
use jaco_wire::agent::{
    ServerCheck, ServerRun, WalConfirmation, WalFrame, WalReceiverObstacle, WalResume,
};
use std::collections::VecDeque;

/// An answer to an older beat would renew no lease.
const OPEN_BEATS_MAX: usize = 16;

/// A step towards a new stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpeningStep {
    /// Stream from this LSN. Take the next step only if the server no longer has it.
    StreamFrom(u64),
    /// Tell the [`crate::Synchronizer`] of a gap, and wait until the state has no sync record.
    LeaveSync,
}

/// Returns the steps that open a stream to a standby whose WAL ends at `resume`. If none of them does,
/// the stream begins in the server's present segment.
///
/// WAL that does not continue the standby's is sent only once the group has left sync.
pub fn opening_steps(server: &ServerCheck, resume: Option<WalResume>) -> Vec<OpeningStep> {
    use OpeningStep::{LeaveSync, StreamFrom};
    let run = server.run;
    let Some(resume) = resume.filter(|resume| !must_give_up_slot(server, resume.from)) else {
        return vec![LeaveSync];
    };
    if resume.run == run {
        return vec![StreamFrom(resume.from), LeaveSync];
    }
    let is_restart = resume.run.id != run.id
        && resume.run.system == run.system
        && resume.run.timeline == run.timeline;
    if !is_restart || is_injected(InjectedBug::UncomparedWal) {
        return vec![LeaveSync];
    }
    // A power cut may have shortened the server's WAL, which then has other records at the same LSNs.
    // The standby detects that only if the new stream repeats the end of the old one.
    vec![LeaveSync, StreamFrom(segment_start(run, resume.from))]
}

/// Returns true once the standby has the WAL of a base backup, from `start` to `end`. The backup must
/// not be sealed earlier, because PostgreSQL could not start on it. Fails if that WAL will never come.
pub fn has_wal_of_backup(
    run: ServerRun,
    start: u64,
    end: u64,
    confirmed: Option<(ServerRun, WalConfirmation)>,
) -> Result<bool, WalReceiverObstacle> {
    let Some((confirmed_run, wal)) = confirmed else { return Ok(false) };
    if confirmed_run != run {
        return Err(WalReceiverObstacle::NewRun);
    }
    if wal.start > segment_start(run, start) {
        return Err(WalReceiverObstacle::Gap);
    }
    Ok(wal.end >= end)
}

fn segment_start(run: ServerRun, lsn: u64) -> u64 {
    lsn - lsn.checked_rem(run.segment_bytes).unwrap_or(0)
}

/// The beats of one stream.
#[derive(Debug, Default)]
pub struct Beats {
    /// The end of the WAL that was sent, once the stream has begun.
    pub sent_lsn: Option<u64>,
    last_number: u64,
    /// The number and the time of each beat without an answer.
    open: VecDeque<(u64, Mono)>,
    /// The earliest reading since the last beat with a time.
    awaited: Option<WalEnd>,
}

/// A reading of the end of a server's WAL.
#[derive(Clone, Copy, Debug)]
pub struct WalEnd {
    pub lsn: u64,
    pub time: WallMs,
}

impl Beats {
    /// Returns the next beat. It has the time of a reading whose WAL has all been sent. A stream that
    /// lags never reaches the latest one, so it gets the time of an earlier one.
    pub fn next(&mut self, latest: Option<WalEnd>, now: Mono) -> WalFrame {
        let mut time = None;
        if let Some(sent_lsn) = self.sent_lsn {
            let mut readings = latest.iter().chain(&self.awaited);
            time = readings.find(|end| end.lsn <= sent_lsn).map(|end| end.time);
            if time.is_some() || self.awaited.is_none() {
                self.awaited = latest;
            }
        }
        if self.open.len() == OPEN_BEATS_MAX {
            self.open.pop_front();
        }
        self.last_number += 1;
        self.open.push_back((self.last_number, now));
        WalFrame::Beat { number: self.last_number, time }
    }

    /// Returns the time at which a beat was sent, at the first confirmation that answers it.
    pub fn answered(&mut self, confirmation: &WalConfirmation) -> Option<Mono> {
        let index = self.open.iter().position(|(number, _)| Some(*number) == confirmation.beat)?;
        self.open.drain(..=index).next_back().map(|(_, sent_at)| sent_at)
    }
}
