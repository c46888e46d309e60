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

use crate::blocks::{Hash, Key};
use crate::index::{Index, Seen};
use crate::message::{Batch, malformed, single, unpack};
use crate::record::{Decoder, Record};
use crate::sender::ALLOCATION_BYTES;
use crate::work::{Reader, Writer};
use crate::{Change, Destination, EntryPath, Pipe, WorkFile, survey};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{PassKind, PassProgress};

/// The receiving side of a refresh.
#[derive(Debug)]
pub struct Receiver {
    index: Index,
    /// True if the sender has an equal index.
    is_shared: bool,
    pass: Option<Pass>,
}

/// A pass that is arriving.
#[derive(Debug)]
struct Pass {
    /// Only a point has one.
    journal: Option<Writer>,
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
        destination.remove_work(WorkFile::OpenJournal)?;
        recover(destination)?;
        Ok(Receiver { index: survey::load(destination, Key(key)), is_shared: false, pass: None })
    }

    /// Asks for a pass. The copies are examined while the sender lists its files.
    pub fn begin(
        &mut self,
        kind: PassKind,
        destination: &mut dyn Destination,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        pipe.send(single(&Record::List(kind)))?;
        let has_changed = survey::survey(&mut self.index, destination)?;
        let mut batch = Batch::new(|message| pipe.send(message));
        if has_changed || !self.is_shared {
            self.index.export(&mut batch)?;
            self.is_shared = true;
        }
        batch.push(&Record::Send)?;
        batch.flush()?;
        let journal = match kind {
            PassKind::Live => None,
            PassKind::Point => Some(self.create_journal(destination)?),
        };
        let growth = vec![0; self.index.parts.len()];
        self.pass = Some(Pass { journal, progress: PassProgress::default(), changed: 0, growth });
        Ok(())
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
        for (position, record) in Decoder(&unpack(message)?).enumerate() {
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
            Record::Origin(path, origin) => self.index.entry(&path)?.origin = origin,
            Record::Change(path, change) => {
                self.index.apply(&path, &change)?;
                pass.count(&path, &change);
                if pass.journal.is_none() {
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
        if self.index.digest() != digest {
            return Err(unequal_digests());
        }
        match pass.journal {
            None => destination.sync()?,
            Some(journal) => {
                journal.end(destination)?;
                destination.check_room(&pass.growth)?;
                destination.complete_journal()?;
                self.apply_journal(destination)?;
            }
        }
        Ok(Passed { size, read: pass.progress.total, changed: pass.changed })
    }

    fn apply_journal(&mut self, destination: &mut dyn Destination) -> Result<(), Fault> {
        let is_whole = replay(destination, &mut |destination, path, change| {
            apply(destination, &mut self.index, path, change)
        })?;
        if !is_whole {
            return Err(damaged_journal());
        }
        close_journal(destination)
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
        let growth = &mut self.growth[path.part()];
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

type Apply<'a> = dyn FnMut(&mut dyn Destination, &EntryPath, &Change<'_>) -> Result<(), Fault> + 'a;

/// Passes on each change of the complete journal. Returns false if it is damaged or of other parts.
fn replay(destination: &mut dyn Destination, apply: &mut Apply<'_>) -> Result<bool, Fault> {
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

/// A journal that outlasted its point would later undo the writes of the service.
fn close_journal(destination: &mut dyn Destination) -> Result<(), Fault> {
    destination.sync()?;
    destination.remove_work(WorkFile::CompleteJournal)
}

fn unequal_digests() -> Fault {
    Fault::new(ErrorCode::Internal, "the data that has arrived differs from the data that was read")
}

fn damaged_journal() -> Fault {
    let message = "the journal of the copy was damaged right after it was written";
    Fault::new(ErrorCode::StorageFailed, message).with("hint", "check the disk of the new node")
}
