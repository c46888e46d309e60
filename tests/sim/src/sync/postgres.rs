//! [`Postgres`]: one run of a server, the commits of its clients, and the effects of a WAL receiver on both.
//!
//! The files and the WAL are those of the model in `jaco-wal`. Each commit adds one numbered row.

use crate::moves::path;
use crate::queue::Micros;
use crate::standbys::Site;
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_postgres::files::RUN_FLAG;
use jaco_refresh::memory::Disk;
use jaco_refresh::{Change, Kind};
use jaco_wal::memory::Server;
use jaco_wal::{sync_setting, without_sync_setting};
use jaco_wire::agent::ServerCheck;
use std::collections::VecDeque;

const SETTINGS: &str = "postgresql.auto.conf";
const OPTIONS: &str = "postmaster.opts";
const OWN_SETTING: &str = "work_mem = '8MB'\n";

/// Each client sends a commit only after the answer to its last one.
const N_CLIENTS: usize = 8;

/// The row of the commit by which a WAL receiver proves that commits wait.
const PROOF: u64 = u64::MAX - 1;

/// A running server. It has the disk of its volume only within [`super::with_server`].
#[derive(Debug)]
pub(crate) struct Postgres {
    pub(crate) site: Site,
    pub(crate) container: String,
    pub(crate) instance: InstanceId,
    pub(crate) files: Server,
    /// The position from which a WAL receiver's slot keeps the WAL.
    pub(crate) slot: Option<u64>,
    /// Commits wait only once the checkpointer has read the setting, which is at this time.
    waits_from: Option<Micros>,
    /// The position up to which commits may return.
    released: u64,
    unanswered: VecDeque<Commit>,
}

/// A way to start a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Ordinary,
    /// `postgres --single`.
    SingleUser,
}

#[derive(Clone, Copy, Debug)]
struct Commit {
    row: u64,
    /// The position after its record.
    end: u64,
    sent_at: Micros,
}

impl Postgres {
    pub(super) fn new(
        site: Site,
        container: String,
        instance: InstanceId,
        files: Server,
    ) -> Postgres {
        Postgres {
            site,
            container,
            instance,
            waits_from: has_setting_in_data(&files.disk).then_some(0),
            files,
            slot: None,
            released: 0,
            unanswered: VecDeque::new(),
        }
    }

    /// Writes the commit of a client, unless all of them wait.
    pub(super) fn commit(&mut self, row: u64, now: Micros) -> Result<(), Fault> {
        if self.unanswered.len() == N_CLIENTS {
            return Ok(());
        }
        self.files.write(row)?;
        let end = self.files.written();
        self.unanswered.push_back(Commit { row, end, sent_at: now });
        if !self.do_commits_wait(now) {
            self.released = end;
        }
        Ok(())
    }

    pub(super) fn checkpoint(&mut self) -> Result<(), Fault> {
        self.files.checkpoint()?;
        if self.slot.is_none_or(|position| position == self.files.written()) {
            self.files.recycle(0)?;
        }
        Ok(())
    }

    /// Returns the rows whose clients get their answers now.
    pub(super) fn take_answered(&mut self) -> Vec<u64> {
        let n_answered = self.unanswered.partition_point(|commit| commit.end <= self.released);
        self.unanswered.drain(..n_answered).map(|commit| commit.row).collect()
    }

    /// Returns the time of the oldest commit without an answer.
    pub(super) fn waiting_since(&self) -> Option<Micros> {
        Some(self.unanswered.front()?.sent_at)
    }

    pub(super) fn do_commits_wait(&self, now: Micros) -> bool {
        self.waits_from.is_some_and(|from| from <= now)
    }

    /// Replaces the WAL receiver's include by its value, as each `ALTER SYSTEM` does.
    pub(super) fn alter_system(&mut self) -> Result<(), Fault> {
        if self.waits_from.is_none() {
            return Ok(());
        }
        self.write_settings(format!("{OWN_SETTING}{}\n", sync_setting::line()).as_bytes())
    }

    /// Performs a WAL receiver's check, which also undoes `ALTER SYSTEM`.
    pub(crate) fn check(&mut self) -> Result<ServerCheck, Fault> {
        if has_setting_in_data(&self.files.disk) {
            self.include_setting()?;
        }
        if self.files.disk.read(&path(RUN_FLAG)).is_none() {
            self.files.disk.change(&path(RUN_FLAG), &Change::Create(Kind::Directory))?;
        }
        Ok(ServerCheck {
            volatility: Vec::new(),
            run: self.files.run(),
            directory: "/data".to_owned(),
            written: self.files.written(),
            free_bytes: u64::MAX,
            has_setting: self.waits_from.is_some(),
            conflict: None,
        })
    }

    /// Makes commits wait after `delay`. Once they do, returns the end of a commit that shows it.
    pub(crate) fn prove(&mut self, now: Micros, delay: Micros) -> Result<Option<u64>, Fault> {
        if self.waits_from.is_none() {
            self.waits_from = Some(now + delay);
            self.include_setting()?;
        }
        if !self.do_commits_wait(now) {
            return Ok(None);
        }
        self.files.write(PROOF)?;
        Ok(Some(self.files.written()))
    }

    pub(crate) fn acknowledge(&mut self, position: u64) {
        self.slot = Some(position);
        self.released = self.released.max(position);
    }

    pub(crate) fn release(&mut self) -> Result<(), Fault> {
        self.waits_from = None;
        self.released = self.files.written();
        match without_sync_setting(settings(&self.files.disk)) {
            Some(text) => self.write_settings(&text),
            None => Ok(()),
        }
    }

    fn include_setting(&mut self) -> Result<(), Fault> {
        let file = sync_setting::file_of(&self.instance);
        self.write_settings(&sync_setting::with_include(settings(&self.files.disk), &file))
    }

    fn write_settings(&mut self, text: &[u8]) -> Result<(), Fault> {
        self.files.disk.change(&path(SETTINGS), &Change::Create(Kind::File))?;
        self.files.disk.write(&path(SETTINGS), 0, text)
    }
}

/// Recovers the database on a disk, or creates one. The time tells the run from all others.
pub(super) fn open_database(mut disk: Disk, start: Start, now: Micros) -> Result<Server, Fault> {
    if disk.read(&path("global")).is_none() {
        disk = Server::new(disk)?.disk;
        disk.change(&path("pg_wal/archive_status"), &Change::Create(Kind::Directory))?;
        disk.change(&path("pg_replslot"), &Change::Create(Kind::Directory))?;
        disk.write(&path("PG_VERSION"), 0, b"18\n")?;
        disk.write(&path(SETTINGS), 0, OWN_SETTING.as_bytes())?;
    }
    disk.change(&path("backup_label"), &Change::Remove)?;
    disk.change(&path(RUN_FLAG), &Change::Remove)?;
    if start == Start::Ordinary {
        // The size stands for the time of the start, because each disk has a clock of its own.
        let size = disk.read(&path(OPTIONS)).unwrap_or_default().len();
        disk.write(&path(OPTIONS), size as u64, b" ")?;
    }
    Server::reopen(disk, now)
        .ok_or_else(|| Fault::new(ErrorCode::StorageFailed, "the database does not recover"))
}

/// Returns true if the commits of a server on this disk would wait from its start.
pub(super) fn has_setting_in_data(disk: &Disk) -> bool {
    sync_setting::is_copied_into(settings(disk))
}

fn settings(disk: &Disk) -> &[u8] {
    disk.read(&path(SETTINGS)).unwrap_or_default()
}
