//! Sends a base backup of a running PostgreSQL whose WAL is streamed (ADR 0101).
//!
//! As with `pg_basebackup`, the files are read between `pg_backup_start` and `pg_backup_stop`,
//! without a pause. They may be torn, which the replay of the WAL between the two calls repairs.
//! Nothing repairs the files outside the database, so a recovery point has two stages in one journal:
//!
//! 1. The other files, read while they are quiescent or their writers are paused.
//! 2. Either all files of the database and its `backup_label`, or only its configuration.
//!
//! The stages share nothing but directories, so applying the journal stays idempotent. If the
//! other files keep changing, a later base backup goes without the first stage.

use super::comparison::differing;
use crate::index::{Aside, Index};
use crate::message::Batch;
use crate::record::Record;
use crate::sender::{Deferred, Outgoing};
use crate::{BLOCK_BYTES, Change, Database, EntryPath, Files, Kind, Listed, Listing, Pipe};
use crate::{Selection, read_untorn};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{BACKUP_LABEL, VERSION};
use jaco_wire::agent::PassKind;
use std::collections::BTreeSet;

/// The recovery point that a standby needs in addition to the streamed WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    Nothing,
    /// The other files and the configuration.
    Files,
    /// A base backup.
    Database,
    /// A base backup that has the other files too.
    All,
}

/// Compares a listing of [`Selection::for_base_backup`] with a whole standby.
pub(super) fn need(index: &Index, listing: &Listing, database: &Database) -> Need {
    let has_link = index.entries.iter().any(|(path, entry)| match &entry.kind {
        Kind::HardLink(first) => database.contains(first) || database.contains(path),
        _ => false,
    });
    if has_link || database.directories().any(|path| index.kind(path) != Some(&Kind::Directory)) {
        return Need::All;
    }
    let is_missing_in_wal = |path| !database.contains(path) || database.is_configuration(path);
    if differing(index, listing).any(is_missing_in_wal) { Need::Files } else { Need::Nothing }
}

/// The second stage of a recovery point.
pub(super) struct Stage<'a> {
    pub(super) index: &'a mut Index,
    pub(super) database: &'a Database,
    pub(super) source: &'a dyn Files,
    pub(super) pipe: &'a dyn Pipe,
}

impl Stage<'_> {
    /// Sends the configuration files of a listing of [`Selection::for_base_backup`].
    pub(super) fn send_configuration(mut self, listing: &Listing) -> Result<(), Fault> {
        let listed = listing.entries.iter().map(|listed| &listed.path);
        let known = self.index.entries.keys().chain(listed);
        let files = known.filter(|path| self.database.is_configuration(path));
        let paths = BTreeSet::from_iter(files.flat_map(EntryPath::ancestors));
        let aside = self.index.set_aside(|path| !paths.contains(path));
        let outgoing = self.read(listing.only(|path| paths.contains(path)))?;
        outgoing.end(self.index, self.pipe)?;
        self.index.take_back(aside);
        Ok(())
    }

    /// Sends the database with an empty `backup_label`, after `pg_backup_start`.
    pub(super) fn send_database(mut self) -> Result<UnlabelledBackup, Fault> {
        let database = self.database;
        let above = BTreeSet::from_iter(database.directories().flat_map(EntryPath::ancestors));
        let is_other = |path: &EntryPath| !database.contains(path) && !above.contains(path);
        let selection = Selection::for_base_backup(self.source, database);
        let all = Listing::except(&selection, &is_other)?;
        let mut listing =
            all.only(|path| database.init_fork(path).is_none_or(|init| all.get(&init).is_none()));
        let label = database.entry(BACKUP_LABEL);
        let model = all.get(&database.entry(VERSION)).ok_or_else(no_database)?;
        let position = listing.entries.partition_point(|listed| listed.path < label);
        let empty = Listed { path: label.clone(), size: 0, data_bytes: 0, ..model.clone() };
        listing.entries.insert(position, empty);
        drop(all);

        let aside = self.index.set_aside(is_other);
        let outgoing = self.read(listing)?;
        Ok(UnlabelledBackup { label, outgoing, aside })
    }

    fn read(&mut self, listing: Listing) -> Result<Outgoing, Fault> {
        for (path, entry) in &mut self.index.entries {
            if listing.get(path).is_none() {
                // The plan then has no renames. One could not be applied again after the removal of
                // a file that has vanished.
                entry.origin.inode = 0;
            }
        }
        let files = listing.entries.iter().filter(|listed| listed.kind == Kind::File);
        let new = files.clone().filter(|listed| self.index.kind(&listed.path).is_none());
        let new = Vec::from_iter(new.filter(|listed| listed.size > 0).cloned());
        let fragile = files.filter(|listed| self.database.must_be_untorn(&listed.path));
        let fragile = Vec::from_iter(fragile.cloned());

        let mut outgoing = Outgoing::plan(self.index, listing, self.source, self.pipe)?;
        outgoing.read(self.index, PassKind::Live, &Deferred::new(), self.source, self.pipe)?;
        for listed in &fragile {
            self.resend_if_changed(listed)?;
        }
        // The copy of a new file that has vanished has zeros, which in `pg_twophase` stop a recovery.
        for listed in &new {
            if self.source.open(&listed.path)?.is_none() {
                send(self.index, &listed.path, [Change::Remove], self.pipe)?;
                outgoing.forget(&listed.path);
            }
        }
        Ok(outgoing)
    }

    fn resend_if_changed(&mut self, listed: &Listed) -> Result<(), Fault> {
        let stamp = self.source.open(&listed.path)?.map(|file| file.stamp()).transpose()?;
        if listed.is_still && stamp == Some(listed.stamp) {
            return Ok(());
        }
        match read_untorn(self.source, &listed.path)? {
            Some(bytes) => write(self.index, &listed.path, &bytes, self.pipe),
            None => Ok(()),
        }
    }
}

/// A base backup of which all is sent but its label, which only `pg_backup_stop` returns.
#[derive(Debug)]
pub struct UnlabelledBackup {
    label: EntryPath,
    outgoing: Outgoing,
    aside: Aside,
}

impl UnlabelledBackup {
    pub(super) fn end(self, label: &[u8], index: &mut Index, pipe: &dyn Pipe) -> Result<(), Fault> {
        write(index, &self.label, label, pipe)?;
        self.outgoing.end(index, pipe)?;
        index.take_back(self.aside);
        Ok(())
    }
}

/// Replaces the contents of a listed file.
fn write(index: &mut Index, path: &EntryPath, bytes: &[u8], pipe: &dyn Pipe) -> Result<(), Fault> {
    let blocks = (0..).step_by(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES));
    let writes = blocks.map(|(offset, bytes)| Change::Write { offset, bytes });
    send(index, path, std::iter::once(Change::Resize(bytes.len() as u64)).chain(writes), pipe)
}

fn send<'c>(
    index: &mut Index,
    path: &EntryPath,
    changes: impl IntoIterator<Item = Change<'c>>,
    pipe: &dyn Pipe,
) -> Result<(), Fault> {
    let mut batch = Batch::new(|message| pipe.send(message));
    for change in changes {
        index.apply(path, &change)?;
        batch.push(&Record::Change(path.clone(), change))?;
    }
    batch.flush()
}

fn no_database() -> Fault {
    Fault::new(ErrorCode::StorageFailed, "the data directory of PostgreSQL lacks `PG_VERSION`")
        .with("hint", "check that no pattern of `standby.exclude` omits it")
}
