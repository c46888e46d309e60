//! [`SourceSide`]: reads the primary's files, and sends the standby what it lacks.
//!
//! A recovery point is [quiescent](super::quiescent), [paused](super::paused), or a
//! [base backup](super::base_backup). All of them share one index, one seal and one abort.
//!
//! No call waits for the standby. After each one, pass its messages to [`SourceSide::receive`] while
//! [`SourceSide::is_waiting`].

use super::base_backup::{self, Need, Stage, UnlabelledBackup};
use super::comparison::{Comparison, compare, differing, is_left_to_wal, is_quiescent};
use super::note::{Note, Scope, Seal, Timing};
use super::paused::{PausedPoint, Rehearsal, SpooledPoint, VerifiedPoint};
use super::quiescent::{Attempt, QuiescentPoint, Withheld};
use crate::blocks::Hash;
use crate::index::{Aside, Index};
use crate::listing::Listing;
use crate::message::{Batch, malformed, single, unpack};
use crate::record::{Decoder, Record};
use crate::{Database, EntryPath, Files, History, HistoryFiles, Kind, Pipe, Sender};
use jaco_model::{Fault, WallMs};
use jaco_wire::agent::{PassKind, WalCutoff};
use std::collections::BTreeSet;

/// After this time both sides read all files again, which finds changes that no stamp has shown.
const FULL_READING_MS: u64 = 7 * 24 * 3_600_000;

/// After this time the standby lists its copies, which finds files that somebody has changed there.
const SURVEY_MS: u64 = 10 * 60_000;

/// The sending side of a standby. After a failed recovery point, [`SourceSide::abort`] makes it
/// usable again.
#[derive(Debug)]
pub struct SourceSide {
    sender: Sender,
    is_waiting: bool,
    /// As in [`Note::Ready`].
    read_at: Option<WallMs>,
    /// No stamp from before the weekly reading is left, so the next recovery point completes that
    /// reading.
    is_full: bool,
    /// The time at which the standby was last asked to examine its copies.
    prepared_at: WallMs,
    /// Something other than a recovery point, such as a user, has changed the standby's copies. WAL
    /// cannot make them current.
    has_foreign_change: bool,
    /// The digest of the data of the last recovery point that this side has sealed.
    sealed_digest: Option<Hash>,
    /// A recovery point was aborted, and the standby has not yet sent its whole index again.
    has_aborted: bool,
    /// The files whose stamps only this side knows to be trusted.
    learnt: BTreeSet<EntryPath>,
    /// The last message of a recovery point that has been read.
    end: Option<Vec<u8>>,
    /// That point leaves the directories of a database to its WAL.
    is_files_only: bool,
    /// That point is a base backup without the other files.
    is_database_only: bool,
    /// The entries of a database, while the other files are read.
    aside: Aside,
}

impl SourceSide {
    /// Names the data to the standby. The seed must be random.
    pub fn greet(
        files: &mut dyn HistoryFiles,
        seed: u64,
        pipe: &dyn Pipe,
    ) -> Result<SourceSide, Fault> {
        Note::Greeting(History::of_source(files, seed)?).send(pipe)?;
        Ok(SourceSide {
            sender: Sender::default(),
            is_waiting: true,
            read_at: None,
            is_full: false,
            prepared_at: WallMs(0),
            has_foreign_change: false,
            sealed_digest: None,
            has_aborted: false,
            learnt: BTreeSet::new(),
            end: None,
            is_files_only: false,
            is_database_only: false,
            aside: Aside::default(),
        })
    }

    /// Raises the histories, so that the standby refuses an image of this source that lacks the WAL
    /// which was streamed until now.
    pub fn greet_again(
        &mut self,
        files: &mut dyn HistoryFiles,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        self.ask(Note::Greeting(History::advance(files)?), pipe)
    }

    /// Handles the next message of the standby.
    pub fn receive(&mut self, message: &[u8]) -> Result<(), Fault> {
        for record in Decoder(&unpack(message)?) {
            match record? {
                Record::Note(Note::Ready { read_at }) => {
                    self.read_at = read_at;
                    self.is_waiting = false;
                    self.check_index_after_abort();
                }
                Record::Failed(fault) => return Err(fault),
                record => {
                    // The standby replaces an index only if its copies differ from it.
                    self.has_foreign_change |=
                        matches!(record, Record::Start { .. }) && self.sender.index.is_some();
                    self.sender.import(record)?;
                }
            }
        }
        Ok(())
    }

    /// After an abort the standby sends its index in any case, so only its data shows a change.
    fn check_index_after_abort(&mut self) {
        if let Some(index) = &self.sender.index
            && std::mem::take(&mut self.has_aborted)
            && let Some(sealed) = self.sealed_digest
        {
            self.has_foreign_change |= index.digest_of_data() != sealed;
        }
    }

    /// Returns true if the next [`SourceSide::prepare`] has the standby read the files of an aborted
    /// recovery point again.
    pub fn has_aborted(&self) -> bool {
        self.has_aborted
    }

    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Returns true if the standby has a recovery point.
    pub fn is_whole(&self) -> bool {
        self.read_at.is_some()
    }

    /// Returns true if the standby has a recovery point, and no full reading is under way.
    fn may_be_confirmed(&self) -> bool {
        self.is_whole() && !self.is_full
    }

    /// Returns true if [`SourceSide::prepare`] must precede the next comparison.
    pub fn is_unprepared(&self, now: WallMs) -> bool {
        self.sender.index.is_none()
            || self.is_full_reading_due(now)
            || now.0.abs_diff(self.prepared_at.0) >= SURVEY_MS
    }

    fn is_full_reading_due(&self, now: WallMs) -> bool {
        let is_old = |read_at: WallMs| now.0.abs_diff(read_at.0) >= FULL_READING_MS;
        !self.is_full && self.read_at.is_some_and(is_old)
    }

    /// Has the standby examine its copies. It must precede each pass, and is never called in a pause.
    pub fn prepare(&mut self, now: WallMs, pipe: &dyn Pipe) -> Result<(), Fault> {
        let is_full = self.is_full_reading_due(now);
        self.is_full |= is_full;
        self.prepared_at = now;
        self.ask(Note::Prepare { needs_index: self.sender.index.is_none(), is_full }, pipe)
    }

    /// Lists the source. `covered_by_wal` are the directories that the shipped WAL covers.
    ///
    /// Only a standby with a point, and with no full reading under way, is `Equal` or `CoveredByWal`.
    pub fn compare(
        &self,
        source: &dyn Files,
        covered_by_wal: &[EntryPath],
    ) -> Result<Comparison, Fault> {
        self.compare_listed(&Listing::of(source)?, covered_by_wal)
    }

    /// Like [`SourceSide::compare`], for a listing with which a quiescent recovery point can then begin.
    pub fn compare_listed(
        &self,
        listing: &Listing,
        covered_by_wal: &[EntryPath],
    ) -> Result<Comparison, Fault> {
        if self.may_be_confirmed() {
            let covered_by_wal = if self.has_foreign_change { &[] } else { covered_by_wal };
            return Ok(compare(self.index()?, listing, covered_by_wal));
        }
        Ok(if is_quiescent(listing) { Comparison::Quiescent } else { Comparison::Changing })
    }

    /// Advances the standby's time to an instant before a comparison that has found it equal.
    pub fn confirm(&mut self, scope: Scope, timing: Timing, pipe: &dyn Pipe) -> Result<(), Fault> {
        self.ask(Note::Confirm(scope, timing), pipe)
    }

    /// Confirms [`Scope::OutsideWal`], with the end that the WAL had before the listing.
    pub fn confirm_with_cutoff(
        &mut self,
        cutoff: WalCutoff,
        timing: Timing,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        self.ask(Note::ConfirmWithCutoff(cutoff, timing), pipe)
    }

    /// Sends a live pass to a standby that is not whole.
    pub fn fill(&mut self, source: &dyn Files, pipe: &dyn Pipe) -> Result<(), Fault> {
        Note::Begin(PassKind::Live).send(pipe)?;
        self.sender.list(PassKind::Live, source)?;
        let end = self.sender.send(source, pipe)?;
        self.is_waiting = true;
        pipe.send(end)
    }

    /// Makes one attempt at a quiescent recovery point of all files. Returns true if it can be sealed.
    pub fn send_quiescent(&mut self, source: &dyn Files, pipe: &dyn Pipe) -> Result<bool, Fault> {
        let point = self.begin_quiescent(Listing::of(source)?, &[])?;
        Ok(matches!(self.attempt(&point, source, &mut || {}, pipe)?, Attempt::Sent))
    }

    /// Returns a recovery point that leaves the directories `covered_by_wal` to their WAL if that has
    /// all their changes, and otherwise one of all files. It is void after [`SourceSide::prepare`] or
    /// an abort.
    pub fn begin_quiescent(
        &self,
        listing: Listing,
        covered_by_wal: &[EntryPath],
    ) -> Result<QuiescentPoint, Fault> {
        let index = self.index()?;
        let is_files_only = self.may_be_confirmed()
            && !self.has_foreign_change
            && is_left_to_wal(index, &listing, covered_by_wal);
        Ok(QuiescentPoint::new(index, listing, if is_files_only { covered_by_wal } else { &[] }))
    }

    /// Tries to send the recovery point, and calls `at_instant` at the instant that it would have.
    ///
    /// A failed attempt with many changes aborts, after which [`SourceSide::is_unprepared`].
    pub fn attempt(
        &mut self,
        point: &QuiescentPoint,
        source: &dyn Files,
        at_instant: &mut dyn FnMut(),
        pipe: &dyn Pipe,
    ) -> Result<Attempt, Fault> {
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        let withheld = Withheld::new(pipe);
        Note::Begin(PassKind::Point).send(&withheld)?;
        let attempt = point.attempt(index, source, at_instant, &withheld)?;
        if matches!(attempt, Attempt::Sent) {
            withheld.release()?;
            self.end =
                Some(single(&Record::End { size: point.data_bytes(), digest: index.digest() }));
            self.is_files_only = point.is_files_only();
        } else if withheld.has_overflowed() {
            self.abort(pipe)?;
        }
        Ok(attempt)
    }

    /// Sends the files as they are, as `capture: live` and `tar` do. The recovery point can then be
    /// sealed.
    pub fn send_live(&mut self, source: &dyn Files, pipe: &dyn Pipe) -> Result<(), Fault> {
        let listing = Listing::of(source)?;
        Note::Begin(PassKind::Point).send(pipe)?;
        self.sender.listed = Some((PassKind::Live, listing));
        self.end = Some(self.sender.send(source, pipe)?);
        Ok(())
    }

    /// Returns a recovery point whose pause checks the stamps of at most `n_watched_files` idle files.
    /// It is void after [`SourceSide::prepare`] or an abort.
    pub fn begin_paused(
        &self,
        listing: Listing,
        n_watched_files: usize,
    ) -> Result<PausedPoint, Fault> {
        Ok(PausedPoint::new(self.index()?, listing, n_watched_files))
    }

    /// Does the work of [`SourceSide::read_paused`] while the writers run, and sends nothing.
    ///
    /// A file that is quiescent and is equal to its copy is not read again, unless a stalled write
    /// may have left its stamp unchanged. With `defers`, neither are the files that an earlier
    /// rehearsal has found quiescent.
    pub fn rehearse(
        &mut self,
        point: &mut PausedPoint,
        source: &dyn Files,
        defers: bool,
    ) -> Result<Rehearsal, Fault> {
        let may_be_equal = self.may_be_confirmed();
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        point.rehearse(index, &mut self.learnt, source, defers, may_be_equal)
    }

    /// Writes the changes to a spool, while the writers are paused.
    ///
    /// With `defers`, the files that a rehearsal has found quiescent are left to
    /// [`SourceSide::send_deferred`], which must follow the spool's messages in any case.
    pub fn read_paused(
        &self,
        point: PausedPoint,
        source: &dyn Files,
        defers: bool,
        spool: &dyn Pipe,
    ) -> Result<SpooledPoint, Fault> {
        Note::Begin(PassKind::Point).send(spool)?;
        point.read(self.index()?, source, defers, spool)
    }

    /// Sends the rest of a paused recovery point after its spool. The point can then be sealed.
    ///
    /// A deferred file that still has its trusted stamp after the reading is as it was in the pause.
    /// Any other fails the point with `foreign_writer`.
    pub fn send_deferred(
        &mut self,
        point: VerifiedPoint,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        let size = point.send_rest(index, source, pipe)?;
        let mut batch = Batch::new(|message| pipe.send(message));
        for path in std::mem::take(&mut self.learnt) {
            if let Some(entry) = index.entries.get(&path) {
                batch.push(&Record::Origin(path, entry.origin))?;
            }
        }
        batch.flush()?;
        self.end = Some(single(&Record::End { size, digest: index.digest() }));
        Ok(())
    }

    /// Compares a listing of [`crate::Selection::for_base_backup`], for a database whose WAL is streamed.
    pub fn need(&self, listing: &Listing, database: &Database) -> Result<Need, Fault> {
        if !self.is_whole() {
            return Ok(Need::All);
        }
        let need = base_backup::need(self.index()?, listing, database);
        Ok(if self.has_foreign_change || self.is_full { need.max(Need::Database) } else { need })
    }

    /// Returns the positions of the parts in which more than a directory may differ from the standby.
    pub fn changed_parts(&self, point: &PausedPoint) -> Result<BTreeSet<usize>, Fault> {
        let listing = point.listing();
        let is_file = |path: &&EntryPath| {
            listing.get(path).is_some_and(|listed| listed.kind != Kind::Directory)
        };
        Ok(differing(self.index()?, listing).filter(is_file).map(EntryPath::part).collect())
    }

    /// Makes the quiescent or paused recovery point that follows one of [`crate::Selection::outside`].
    pub fn set_aside(&mut self, database: &Database) -> Result<(), Fault> {
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        self.aside = index.set_aside(|path| database.contains(path));
        Ok(())
    }

    /// Ends [`SourceSide::set_aside`], which must happen before a preparation or a further stage.
    pub fn take_back(&mut self) {
        let aside = std::mem::take(&mut self.aside);
        if let Some(index) = &mut self.sender.index {
            index.take_back(aside);
        }
    }

    /// Adds a database's configuration to a recovery point of the other files, which can then be sealed.
    pub fn send_configuration(
        &mut self,
        listing: &Listing,
        database: &Database,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        self.is_files_only = true;
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        Stage { index, database, source, pipe }.send_configuration(listing)?;
        self.end_stages()
    }

    /// Sends a base backup, after `pg_backup_start` and after any other files of the recovery point.
    pub fn send_database(
        &mut self,
        database: &Database,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<UnlabelledBackup, Fault> {
        self.is_database_only = self.end.is_none();
        if self.is_database_only {
            Note::Begin(PassKind::Point).send(pipe)?;
        }
        let index = self.sender.index.as_mut().ok_or_else(malformed)?;
        Stage { index, database, source, pipe }.send_database()
    }

    /// Completes a base backup with the result of `pg_backup_stop`. It can then be sealed.
    pub fn send_label(
        &mut self,
        backup: UnlabelledBackup,
        label: &[u8],
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        backup.end(label, self.sender.index.as_mut().ok_or_else(malformed)?, pipe)?;
        self.end_stages()
    }

    fn end_stages(&mut self) -> Result<(), Fault> {
        // Only a move uses the size.
        self.end = Some(single(&Record::End { size: 0, digest: self.index()?.digest() }));
        Ok(())
    }

    /// Stores a higher count in each [`History`], and then lets the standby apply the recovery point.
    pub fn seal(
        &mut self,
        timing: Timing,
        wal_name: Option<String>,
        files: &mut dyn HistoryFiles,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        self.seal_with_cutoff(timing, wal_name, None, files, pipe)
    }

    /// Like [`SourceSide::seal`], with the end of the WAL at the recovery point's instant.
    pub fn seal_with_cutoff(
        &mut self,
        timing: Timing,
        wal_name: Option<String>,
        wal_cutoff: Option<WalCutoff>,
        files: &mut dyn HistoryFiles,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        let is_files_only = std::mem::take(&mut self.is_files_only);
        let is_database_only = std::mem::take(&mut self.is_database_only);
        let end = self.end.take().ok_or_else(malformed)?;
        let histories = History::advance(files)?;
        let is_full = std::mem::take(&mut self.is_full);
        self.has_foreign_change &= is_files_only;
        self.sealed_digest = Some(self.index()?.digest_of_data());
        let seal = Seal {
            timing,
            histories,
            wal_name,
            is_full,
            wal_cutoff,
            is_files_only,
            is_database_only,
        };
        self.ask(Note::Seal(seal), pipe)?;
        pipe.send(end)
    }

    /// Gives up a recovery point that has not been sealed. The standby keeps its last one.
    pub fn abort(&mut self, pipe: &dyn Pipe) -> Result<(), Fault> {
        // The index has changes that the standby will not get.
        self.sender = Sender::default();
        self.has_aborted = true;
        self.end = None;
        self.is_files_only = false;
        self.is_database_only = false;
        Note::Abort.send(pipe)
    }

    fn ask(&mut self, note: Note, pipe: &dyn Pipe) -> Result<(), Fault> {
        self.is_waiting = true;
        note.send(pipe)
    }

    fn index(&self) -> Result<&Index, Fault> {
        self.sender.index.as_ref().ok_or_else(malformed)
    }
}
