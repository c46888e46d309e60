//! [`StreamedScans`]: joins the scans of a group with `sync` to the stream of its WAL (ADR 0101).
//!
//! While the WAL flows, a scan is *streamed*, and takes a base backup when one is due. Otherwise the
//! agent asks whether it may make a *plain* recovery point, as without `sync`. The stream cannot
//! continue such a point, so the standby would lack the commits after it. A running server therefore
//! gets one only when it has no sync record, and its stream has been refused or has not come in time.

use super::ScanFacts;
use crate::{BaseBackupCadence, WalExtent};
use jaco_kit_core::Mono;
use jaco_model::entity::Part;
use jaco_wire::agent::{ServerRun, WalConfirmation, WalStream};
use std::time::Duration;

/// The time for which a running server gets no recovery point while its stream is awaited.
const STREAM_WITHIN: Duration = Duration::from_mins(2);

/// The stream of a group's WAL, as its source sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamState {
    /// The server cannot have a stream, so its WAL is shipped from its files.
    Refused,
    Awaited,
    /// With the standby's last confirmation.
    Flowing(ServerRun, WalConfirmation),
}

/// A source's memory of the base backups of one group. It does nothing for a group without `sync`.
#[derive(Debug, Default)]
pub struct StreamedScans {
    cadence: BaseBackupCadence,
    last: LastScan,
    /// The first scan that has found a running server without a stream.
    awaited_since: Option<Mono>,
}

/// The scan that runs, or else the one before.
#[derive(Debug, Default)]
struct LastScan {
    stream: Option<WalStream>,
    /// The result of [`StreamedScans::allows_plain_point`], if the agent has asked.
    is_plain: Option<bool>,
    /// The agent needs a base backup for another reason than the length of the WAL.
    demands_backup: bool,
    backup: Option<Backup>,
}

#[derive(Debug)]
struct Backup {
    began: Mono,
    run: u64,
    /// The LSN of `pg_backup_stop`, once the standby has the WAL up to there.
    end: Option<u64>,
}

impl StreamedScans {
    /// Answers the agent's `PlainPoint`. `is_server_running` is about the server of the sync record, or
    /// else about any. `give_up_point` is [`crate::Synchronizer::give_up_point`].
    pub fn allows_plain_point(
        &mut self,
        facts: &ScanFacts<'_>,
        is_server_running: bool,
        give_up_point: impl FnOnce() -> bool,
    ) -> bool {
        // The files of a server that has ended have all its commits.
        let mut is_allowed = !is_server_running;
        if !is_server_running {
            self.awaited_since = None;
        } else if facts.state.sync_record(&facts.group.key).is_none()
            && !self.awaits_stream(facts)
            && give_up_point()
        {
            self.cadence.give_up_point();
            is_allowed = true;
        }
        self.last.is_plain = Some(is_allowed);
        is_allowed
    }

    /// Records the start of a base backup. Returns the id of the run that the server must still have,
    /// because the agent reads the directories of that run.
    pub fn begin_backup(&mut self, now: Mono) -> Option<u64> {
        let Some(WalStream::Flowing { run, .. }) = self.last.stream else { return None };
        self.last.backup = Some(Backup { began: now, run, end: None });
        Some(run)
    }

    /// Records that the standby has the WAL of the base backup, which ends at this LSN.
    pub fn end_backup(&mut self, end: u64) {
        if let Some(backup) = &mut self.last.backup {
            backup.end = Some(end);
        }
    }

    /// Returns true if a base backup has come due since the last scan began.
    pub(super) fn has_come_due(&mut self, facts: &ScanFacts<'_>) -> bool {
        let stream = self.stream(facts);
        let is_due = matches!(stream, Some(WalStream::Flowing { is_base_backup_due: true, .. }));
        is_due && stream != self.last.stream
    }

    /// Returns false if the next scan would only wait for the stream or for a base backup.
    pub(super) fn may_capture(&mut self, facts: &ScanFacts<'_>) -> bool {
        match (self.stream(facts), self.last.is_plain) {
            (None, _) => true,
            (_, Some(is_plain)) => is_plain,
            (Some(WalStream::Absent), None) => false,
            (Some(WalStream::Flowing { has_point, is_base_backup_due, .. }), None) => {
                is_base_backup_due || (has_point && !self.last.demands_backup)
            }
        }
    }

    pub(super) fn begin_scan(&mut self, facts: &ScanFacts<'_>) -> Option<WalStream> {
        self.last = LastScan { stream: self.stream(facts), ..LastScan::default() };
        self.last.stream
    }

    /// Returns true if the agent's demand for a recovery point is one for a base backup.
    pub(super) fn is_streamed(&self) -> bool {
        self.last.stream.is_some() && self.last.is_plain != Some(true)
    }

    pub(super) fn set_demand(&mut self, demands_backup: bool) {
        self.last.demands_backup = demands_backup;
    }

    /// Returns true if the scan was refused a plain point, and so has done nothing.
    pub(super) fn has_only_waited(&self) -> bool {
        self.last.is_plain == Some(false)
    }

    pub(super) fn end_scan(&mut self, now: Mono) {
        if let Some(backup) = self.last.backup.take() {
            self.record(&backup, now);
        }
        if self.last.is_plain.is_none() {
            self.awaited_since = None;
        }
    }

    /// An open base backup counts as failed. A standby that ends each connection, as a full one does,
    /// would otherwise cause one checkpoint after another.
    pub(super) fn disconnect(&mut self, now: Mono) {
        if let Some(backup) = std::mem::take(&mut self.last).backup {
            self.record(&Backup { end: None, ..backup }, now);
        }
        self.awaited_since = None;
    }

    fn record(&mut self, backup: &Backup, now: Mono) {
        let wal = WalExtent { run: backup.run, point: None, end: backup.end.unwrap_or(0) };
        self.cadence.attempted(wal, backup.end.is_some(), backup.began, now);
    }

    fn awaits_stream(&mut self, facts: &ScanFacts<'_>) -> bool {
        let since = *self.awaited_since.get_or_insert(facts.now);
        facts.stream != StreamState::Refused && facts.now.since(since) < STREAM_WITHIN
    }

    fn stream(&mut self, facts: &ScanFacts<'_>) -> Option<WalStream> {
        if !facts.group.wants_sync() {
            return None;
        }
        let StreamState::Flowing(run, confirmed) = facts.stream else {
            return Some(WalStream::Absent);
        };
        let wal = WalExtent { run: run.id, point: confirmed.point, end: confirmed.end };
        Some(WalStream::Flowing {
            run: run.id,
            has_point: self.cadence.has_point(wal),
            is_base_backup_due: self.cadence.is_due(wal, self.last.demands_backup, facts.now),
        })
    }
}

/// Returns true if a streamed server may run during the pause for the files beside it. It must be
/// unable to write to any part in which those have changed.
pub fn may_spare_server(parts_of_server: &[Part], changed: &[Part]) -> bool {
    !parts_of_server.iter().any(|part| changed.contains(part))
}
