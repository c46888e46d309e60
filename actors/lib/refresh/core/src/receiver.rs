//! The side of a refresh that writes the copies.
//!
//! A live pass writes each change at once. A point goes through these steps:
//!
//! | step | after a crash |
//! |---|---|
//! | append the messages to the open journal | the copies are untouched |
//! | compare the digests, and check the room | the copies are untouched |
//! | sync the journal, and mark it complete | the next receiver drops or applies it |
//! | apply the journal, and sync the copies | the next receiver applies it again |
//! | remove the journal | the copies have the point |
//!
//! The copies of a standby take the last two steps together with their [`Ledger`].

use crate::blocks::{Hash, Key};
use crate::index::{Index, Seen};
use crate::message::{Batch, malformed, single, unpack};
use crate::record::{Decoder, Record};
use crate::sender::ALLOCATION_BYTES;
use crate::standby::note::Note;
use crate::work::{Reader, Writer};
use crate::{Change, Destination, EntryPath, History, Ledger, Pipe, Seal, WorkFile, survey};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{PassKind, PassProgress};

/// The receiving side of a refresh.
#[derive(Debug)]
pub struct Receiver {
    index: Index,
    /// True if the sender has an equal index.
    pub(crate) is_shared: bool,
    pass: Option<Pass>,
    /// The seal of the last pass, if it had one.
    seal: Option<Seal>,
    /// Only the copies of a standby have one.
    pub(crate) ledger: Option<Ledger>,
    /// True if each live pass is a trial.
    has_only_trials: bool,
}

/// A pass that is arriving.
#[derive(Debug)]
struct Pass {
    /// Only a recovery point has one.
    journal: Option<Writer>,
    /// A live pass to a whole standby changes neither the copies nor the index.
    is_trial: bool,
    progress: PassProgress,
    changed: u64,
    /// The most bytes that the journal, or else the last message, can add to each part.
    growth: Vec<u64>,
}

/// The amounts of a pass that the copies have durably.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    /// Bytes of all files, without holes.
    pub size: u64,
    /// Bytes of the files that the sender had to read.
    pub read: u64,
    /// Bytes of the blocks that were sent, before compression.
    pub changed: u64,
}

impl Receiver {
    /// Applies or drops the journal of an earlier receiver, and loads its index. The key must be
    /// random, and is used if there is no index.
    pub fn open(destination: &mut dyn Destination, key: [u8; 32]) -> Result<Receiver, Fault> {
        if destination.read_ledger()?.is_some() {
            // The copies will be written directly, and are then no recovery point.
            destination.remove_work(WorkFile::Ledger)?;
        }
        destination.remove_work(WorkFile::OpenJournal)?;
        recover(destination)?;
        Ok(Receiver::with(None, destination, key))
    }

    /// Like [`Receiver::open`], for a move to the copies of a standby. They stay one whole recovery
    /// point, and each point needs a [seal](crate::Sender::seal) whose histories pass the guard.
    pub fn open_standby(
        destination: &mut dyn Destination,
        key: [u8; 32],
    ) -> Result<Receiver, Fault> {
        let ledger = Ledger::settle(destination, None)?;
        ledger.check_writable()?;
        if ledger.point().is_none() {
            return Err(unguarded_standby());
        }
        let mut receiver = Receiver::with(Some(ledger), destination, key);
        receiver.has_only_trials = true;
        Ok(receiver)
    }

    pub(crate) fn with(
        ledger: Option<Ledger>,
        copies: &dyn Destination,
        key: [u8; 32],
    ) -> Receiver {
        let index = survey::load(copies, Key(key));
        Receiver { index, is_shared: false, pass: None, seal: None, ledger, has_only_trials: false }
    }

    /// Returns `None` unless the copies are those of a standby.
    pub fn ledger(&self) -> Option<&Ledger> {
        self.ledger.as_ref()
    }

    /// Makes the guard require these counts too, which are those of the WAL that continues the
    /// recovery point.
    pub fn require(&mut self, histories: &[History]) {
        if let Some(ledger) = &mut self.ledger {
            ledger.require(histories);
        }
    }

    /// Asks for a pass. The copies are examined while the sender lists its files.
    pub fn begin(
        &mut self,
        kind: PassKind,
        destination: &mut dyn Destination,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        pipe.send(single(&Record::List(kind)))?;
        let mut batch = Batch::new(|message| pipe.send(message));
        self.share(destination, &mut batch)?;
        if let Some(point) = self.ledger.as_ref().and_then(Ledger::point) {
            batch.push(&Record::Note(Note::Greeting(point.histories.clone())))?;
        }
        batch.push(&Record::Send)?;
        batch.flush()?;
        self.open_pass(kind, destination)
    }

    /// Examines the copies, and adds the index to the batch unless the sender has an equal one.
    pub(crate) fn share(
        &mut self,
        copies: &dyn Destination,
        batch: &mut Batch<'_>,
    ) -> Result<(), Fault> {
        let has_changed = survey::survey(&mut self.index, copies)?;
        if has_changed || !self.is_shared {
            self.index.export(batch)?;
            self.is_shared = true;
        }
        Ok(())
    }

    /// Forgets all stamps, so that both sides read each file again.
    pub(crate) fn distrust(&mut self) {
        for entry in self.index.entries.values_mut() {
            entry.seen = None;
            entry.origin.stamp = None;
        }
    }

    pub(crate) fn open_pass(
        &mut self,
        kind: PassKind,
        destination: &mut dyn Destination,
    ) -> Result<(), Fault> {
        let journal = match kind {
            PassKind::Live => None,
            PassKind::Point => Some(self.create_journal(destination)?),
        };
        let is_trial = self.has_only_trials && kind == PassKind::Live;
        let growth = vec![0; self.index.parts.len()];
        let progress = PassProgress::default();
        self.pass = Some(Pass { journal, is_trial, progress, changed: 0, growth });
        self.seal = None;
        Ok(())
    }

    /// Drops a pass. Each entry that it has changed in the index is read again before the next one.
    pub(crate) fn abandon(&mut self, destination: &mut dyn Destination) -> Result<(), Fault> {
        self.pass = None;
        self.is_shared = false;
        destination.remove_work(WorkFile::OpenJournal)
    }

    fn create_journal(&self, destination: &mut dyn Destination) -> Result<Writer, Fault> {
        let mut journal = Writer::create(destination, WorkFile::OpenJournal)?;
        let start = Record::Start { key: self.index.key, parts: self.index.parts.clone() };
        journal.append(destination, &single(&start))?;
        Ok(journal)
    }

    /// Handles the next message of the sender. Returns the amounts if it has completed the pass.
    pub fn receive(
        &mut self,
        message: &[u8],
        destination: &mut dyn Destination,
    ) -> Result<Option<Passed>, Fault> {
        self.receive_unpacked(message, &unpack(message)?, destination)
    }

    pub(crate) fn receive_unpacked(
        &mut self,
        message: &[u8],
        records: &[u8],
        destination: &mut dyn Destination,
    ) -> Result<Option<Passed>, Fault> {
        for (position, record) in Decoder(records).enumerate() {
            match record? {
                Record::Failed(fault) => return Err(fault),
                // The last message is not journalled, so it must have no change.
                Record::End { size, digest } if position == 0 => {
                    return self.end(size, digest, destination).map(Some);
                }
                record => self.take(record, destination)?,
            }
        }
        let pass = self.pass.as_mut().ok_or_else(malformed)?;
        match &mut pass.journal {
            Some(journal) => journal.append(destination, message)?,
            None => {
                // Others fill the disk too, so the pass goes on only while another such message fits.
                destination.check_room(&pass.growth)?;
                pass.growth.fill(0);
            }
        }
        Ok(None)
    }

    fn take(&mut self, record: Record<'_>, destination: &mut dyn Destination) -> Result<(), Fault> {
        let pass = self.pass.as_mut().ok_or_else(malformed)?;
        match record {
            Record::Planned { total, growth } => {
                pass.progress.total = total;
                destination.check_room(&growth)?;
            }
            Record::Compared(bytes) => {
                pass.progress.done = pass.progress.done.saturating_add(bytes)
            }
            Record::Note(Note::Seal(seal)) if pass.journal.is_some() => self.seal = Some(seal),
            Record::Origin(..) if pass.is_trial => {}
            Record::Change(path, change) if pass.is_trial => pass.count(&path, &change),
            Record::Origin(path, origin) => self.index.entry(&path)?.origin = origin,
            Record::Change(path, change) => {
                self.index.apply(&path, &change)?;
                pass.count(&path, &change);
                // For a kept part, the next survey undoes the change in the index.
                let is_kept = self
                    .ledger
                    .as_ref()
                    .is_some_and(|ledger| ledger.kept.contains_key(&path.part()));
                if pass.journal.is_none() && !is_kept {
                    apply(destination, &mut self.index, &path, &change)?;
                }
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }

    fn end(
        &mut self,
        size: u64,
        digest: Hash,
        destination: &mut dyn Destination,
    ) -> Result<Passed, Fault> {
        let pass = self.pass.take().ok_or_else(malformed)?;
        let passed = Passed { size, read: pass.progress.total, changed: pass.changed };
        if pass.is_trial {
            self.is_shared = false;
            return Ok(passed);
        }
        if self.index.digest() != digest {
            return Err(unequal_digests());
        }
        match pass.journal {
            None => {
                // No pass may begin on an index that has changes which kept parts lack.
                self.is_shared &= self.ledger.as_ref().is_none_or(|ledger| ledger.kept.is_empty());
                destination.sync()?;
            }
            Some(journal) => {
                if let Some(ledger) = &self.ledger {
                    ledger.check_source(&self.seal.as_ref().ok_or_else(malformed)?.histories)?;
                }
                journal.end(destination)?;
                destination.check_room(&pass.growth)?;
                destination.complete_journal()?;
                self.apply_journal(destination)?;
            }
        }
        Ok(passed)
    }

    fn apply_journal(&mut self, destination: &mut dyn Destination) -> Result<(), Fault> {
        let index = &mut self.index;
        let applying: &mut Apply<'_> =
            &mut |destination, path, change| apply(destination, index, path, change);
        let is_whole = match &mut self.ledger {
            Some(ledger) => ledger.commit(destination, applying)?,
            None => replay(destination, applying)?,
        };
        if !is_whole {
            return Err(damaged_journal());
        }
        if self.ledger.is_some() { Ok(()) } else { close_journal(destination) }
    }

    /// Returns the seal of the recovery point that has just been completed, if the sender has sealed it.
    pub fn seal(&self) -> Option<&Seal> {
        self.seal.as_ref()
    }

    /// Returns the entries of the copies that have this name.
    pub fn entries_named(&self, name: &str) -> Vec<EntryPath> {
        let paths = self.index.entries.keys();
        paths.filter(|path| path.name() == Some(name.as_bytes())).cloned().collect()
    }

    /// Returns the progress of the pass that is arriving.
    pub fn progress(&self) -> Option<PassProgress> {
        Some(self.pass.as_ref()?.progress)
    }

    /// Stores the index after a pass, which saves the next pair of agents from reading all files.
    pub fn store_index(&self, destination: &mut dyn Destination) -> Result<(), Fault> {
        survey::store(&self.index, destination)
    }
}

impl Pass {
    fn count(&mut self, path: &EntryPath, change: &Change<'_>) {
        let Some(growth) = self.growth.get_mut(path.part()) else { return };
        match change {
            Change::Create(_) => *growth += ALLOCATION_BYTES,
            // On a file system that copies on write, even an overwritten block takes new room.
            Change::Write { bytes, .. } => {
                self.changed += bytes.len() as u64;
                *growth += bytes.len() as u64;
            }
            _ => {}
        }
    }
}

/// Applies a change that the index has, and notes the stamp after the last change of an entry.
fn apply(
    destination: &mut dyn Destination,
    index: &mut Index,
    path: &EntryPath,
    change: &Change<'_>,
) -> Result<(), Fault> {
    destination.apply(path, change)?;
    if matches!(change, Change::Describe(_)) {
        index.entry(path)?.seen = Some(Seen { stamp: destination.stamp(path)?, is_settled: false });
    }
    Ok(())
}

/// Applies a complete journal again.
///
/// If somebody has changed the copies or the journal, the point is lost. The journal is then dropped,
/// because it would otherwise block the pass that repairs the copies.
fn recover(destination: &mut dyn Destination) -> Result<(), Fault> {
    if !destination.read_work(WorkFile::CompleteJournal, 0, &mut [0])? {
        // An earlier receiver may have ended between removing the journal and syncing that.
        return destination.remove_work(WorkFile::CompleteJournal);
    }
    match replay(destination, &mut |destination, path, change| destination.apply(path, change)) {
        Err(fault) if fault.code != ErrorCode::Conflict => Err(fault),
        _ => close_journal(destination),
    }
}

pub(crate) type Apply<'a> =
    dyn FnMut(&mut dyn Destination, &EntryPath, &Change<'_>) -> Result<(), Fault> + 'a;

/// Passes on each change of the complete journal. Returns false if it is damaged or of other parts.
pub(crate) fn replay(
    destination: &mut dyn Destination,
    apply: &mut Apply<'_>,
) -> Result<bool, Fault> {
    let mut reader = Reader::new(WorkFile::CompleteJournal);
    while let Some(message) = reader.next(destination)? {
        for record in Decoder(&unpack(&message)?) {
            match record? {
                Record::Start { parts, .. } if parts != destination.parts() => return Ok(false),
                Record::Change(path, change) => apply(destination, &path, &change)?,
                _ => {}
            }
        }
    }
    Ok(reader.is_whole)
}

/// A journal that outlasted its recovery point would later undo the writes of the service.
fn close_journal(destination: &mut dyn Destination) -> Result<(), Fault> {
    destination.sync()?;
    destination.remove_work(WorkFile::CompleteJournal)
}

/// Without a recovery point, nothing would tell whether the source has the standby's data.
fn unguarded_standby() -> Fault {
    let message = "the file with the time of the standby is missing";
    Fault::new(ErrorCode::StorageFailed, message).with("hint", "see `jaco volume ls`")
}

fn unequal_digests() -> Fault {
    Fault::new(ErrorCode::Internal, "the data that has arrived differs from the data that was read")
}

fn damaged_journal() -> Fault {
    let message = "the journal of the copy was damaged right after it was written";
    Fault::new(ErrorCode::StorageFailed, message).with("hint", "check the disk of the new node")
}
