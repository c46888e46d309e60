//! The side of a refresh that reads the source. It stores nothing.

use crate::index::{Digest, Index, IndexEntry, Origin};
use crate::listing::Listing;
use crate::message::{Batch, malformed, single, unpack};
use crate::plan::plan;
use crate::reading::Reading;
use crate::record::{Decoder, Record};
use crate::standby::note::Note;
use crate::{
    Change, EntryPath, Files, History, HistoryFiles, Kind, Listed, Pipe, Seal, Stamp, Timing,
};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::PassKind;
use std::collections::BTreeMap;

/// The unit in which common file systems allocate.
pub(crate) const ALLOCATION_BYTES: u64 = 4096;

/// The sending side of a refresh.
#[derive(Debug, Default)]
pub struct Sender {
    /// The receiver's index, after all changes that were sent.
    pub(crate) index: Option<Index>,
    /// The pass between its two demands.
    pub(crate) listed: Option<(PassKind, Listing)>,
    /// The histories of the standby that a move takes. Any other copies have none.
    standby_histories: Vec<History>,
    /// The last pass has changed the data of that standby.
    has_changed_standby: bool,
}

/// The work that a message of the receiver asks for. A pass has one of each, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// Call [`Sender::list`], for a recovery point once the writers are held.
    List(PassKind),
    /// Call [`Sender::send`], and send its result, for a recovery point if the writers were held
    /// throughout.
    Send(PassKind),
}

impl Sender {
    /// Handles the next message of the receiver.
    pub fn receive(&mut self, message: &[u8]) -> Result<Option<Demand>, Fault> {
        let mut demand = None;
        for record in Decoder(&unpack(message)?) {
            match record? {
                Record::List(kind) => demand = Some(Demand::List(kind)),
                Record::Send => {
                    let (kind, listing) = self.listed.as_mut().ok_or_else(malformed)?;
                    // Provisional stamps would lengthen the stop of each move (ADR 0093).
                    if self.standby_histories.is_empty() {
                        for listed in &mut listing.entries {
                            listed.may_have_stalled_write = false;
                        }
                    }
                    demand = Some(Demand::Send(*kind));
                }
                Record::Note(Note::Greeting(histories)) => self.standby_histories = histories,
                record => self.import(record)?,
            }
        }
        Ok(demand)
    }

    /// Takes a record of the receiver's index.
    pub(crate) fn import(&mut self, record: Record<'_>) -> Result<(), Fault> {
        match record {
            Record::Start { key, parts } => self.index = Some(Index::new(key, parts)),
            record => self.index.as_mut().ok_or_else(malformed)?.import(&record)?,
        }
        Ok(())
    }

    /// Lists the source. The receiver examines its copies meanwhile.
    pub fn list(&mut self, kind: PassKind, source: &dyn Files) -> Result<(), Fault> {
        self.listed = Some((kind, Listing::of(source)?));
        Ok(())
    }

    /// Reads the source and sends the changes. Returns the message that ends the pass, without which
    /// the receiver applies no recovery point.
    pub fn send(&mut self, source: &dyn Files, pipe: &dyn Pipe) -> Result<Vec<u8>, Fault> {
        let (kind, listing) = self.listed.take().ok_or_else(malformed)?;
        let index = self.index.as_mut().ok_or_else(malformed)?;
        let is_standby = !self.standby_histories.is_empty();
        let former = is_standby.then(|| index.digest_of_data());
        let outgoing = Outgoing::plan(index, listing, source, pipe)?;
        outgoing.read(index, kind, &BTreeMap::new(), source, pipe)?;
        let end = outgoing.end(index, pipe)?;
        self.has_changed_standby = former.is_some_and(|former| former != index.digest_of_data());
        Ok(end)
    }

    /// Returns the message that precedes the end of a move's recovery point if the group wants a
    /// standby. It hands the histories to the copies. The seed must be random.
    ///
    /// The counts rise only if the point changes a standby whose guard the source passes. Attempts of a
    /// move could otherwise raise those of old data above a standby's.
    pub fn seal(
        &self,
        time: WallMs,
        files: &mut dyn HistoryFiles,
        seed: u64,
    ) -> Result<Vec<u8>, Fault> {
        let mut histories = History::of_source(files, seed)?;
        if self.has_changed_standby && History::check(&self.standby_histories, &histories).is_ok() {
            // A service must be able to leave a disk that is full.
            histories = History::advance(files).or_else(|_| History::stored(files))?;
        }
        let seal = Seal { timing: Timing::at(time), histories, ..Seal::default() };
        Ok(single(&Record::Note(Note::Seal(seal))))
    }

    /// Returns the message that fails the other side with this fault.
    pub fn failure(fault: &Fault) -> Vec<u8> {
        single(&Record::Failed(fault.clone()))
    }
}

/// A pass whose paths and sizes have been sent.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) listing: Listing,
    /// The origins before the reading.
    origins: Vec<Origin>,
}

/// Files whose reading can wait while they keep these trusted stamps.
pub(crate) type Deferred = BTreeMap<EntryPath, Stamp>;

impl Outgoing {
    pub(crate) fn plan(
        index: &mut Index,
        listing: Listing,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<Outgoing, Fault> {
        if index.parts != source.parts() {
            return Err(other_parts(source.parts(), &index.parts));
        }
        let mut batch = Batch::new(|message| pipe.send(message));
        let changes = plan(index, &listing)?;
        batch.push(&forecast(index, &listing))?;
        for (path, change) in changes {
            batch.push(&Record::Change(path, change))?;
        }
        batch.flush()?;
        let origins = Vec::from_iter(index.entries.values().map(|entry| entry.origin));
        Ok(Outgoing { listing, origins })
    }

    /// Sends the blocks that differ, except those of deferred files.
    pub(crate) fn read(
        &self,
        index: &mut Index,
        kind: PassKind,
        deferred: &Deferred,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        let reading = Reading { files: source, kind, pipe: Some(pipe) };
        reading.run(index, &self.listing, |listed, entry| {
            is_due(listed, entry) && !is_deferred(listed, deferred)
        })
    }

    /// Sends the blocks of the deferred files, and fails if one has lost its stamp.
    pub(crate) fn read_deferred(
        &self,
        index: &mut Index,
        deferred: &Deferred,
        source: &dyn Files,
        pipe: &dyn Pipe,
    ) -> Result<(), Fault> {
        let reading = Reading { files: source, kind: PassKind::Point, pipe: Some(pipe) };
        reading.run(index, &self.listing, |listed, entry| {
            is_due(listed, entry) && is_deferred(listed, deferred)
        })
    }

    /// Drops a file that was removed from the index after the plan.
    pub(crate) fn forget(&mut self, path: &EntryPath) {
        let entries = &mut self.listing.entries;
        if let Ok(position) = entries.binary_search_by(|listed| listed.path.cmp(path)) {
            entries.remove(position);
            self.origins.remove(position);
        }
    }

    /// Sends the metadata, and returns the message that ends the pass.
    pub(crate) fn end(self, index: &mut Index, pipe: &dyn Pipe) -> Result<Vec<u8>, Fault> {
        let Outgoing { listing, origins } = self;
        let mut batch = Batch::new(|message| pipe.send(message));
        describe(index, &listing, &origins, &mut batch)?;
        batch.flush()?;
        let mut digest = Digest::default();
        for (listed, entry) in listing.entries.iter().zip(index.entries.values()) {
            let metadata = has_metadata(listed).then_some(&listed.metadata);
            digest.add(&listed.path, &listed.kind, metadata, &entry.blocks);
        }
        Ok(single(&Record::End { size: listing.data_bytes, digest: digest.finish() }))
    }
}

fn is_deferred(listed: &Listed, deferred: &Deferred) -> bool {
    deferred.get(&listed.path) == Some(&listed.stamp)
}

/// Returns true for a file without an equal trusted stamp.
pub(crate) fn is_due(listed: &Listed, entry: &IndexEntry) -> bool {
    listed.kind == Kind::File && entry.origin.stamp != Some(listed.stamp)
}

fn has_metadata(listed: &Listed) -> bool {
    !matches!(listed.kind, Kind::HardLink(_))
}

/// Returns the bytes that the pass will read, and those by which each copy will grow.
fn forecast(index: &Index, listing: &Listing) -> Record<'static> {
    let mut total = 0;
    let mut growth = vec![0; index.parts.len()];
    for (listed, entry) in listing.entries.iter().zip(index.entries.values()) {
        if is_due(listed, entry) {
            total += listed.data_bytes;
            let needed = listed.data_bytes.next_multiple_of(ALLOCATION_BYTES);
            growth[listed.path.part()] += needed.saturating_sub(held_bytes(entry));
        }
    }
    Record::Planned { total, growth }
}

/// Returns the room that the copy of a file is known to have already.
fn held_bytes(entry: &IndexEntry) -> u64 {
    if entry.metadata.as_ref().is_some_and(|metadata| metadata.is_allocated) {
        return entry.blocks.size().next_multiple_of(ALLOCATION_BYTES);
    }
    entry.blocks.data_bytes()
}

/// Sends the metadata and the origins that have changed. `origins` are those before the reading.
///
/// Metadata comes last, because writing changes the times and clears the setuid bit.
fn describe(
    index: &mut Index,
    listing: &Listing,
    origins: &[Origin],
    batch: &mut Batch<'_>,
) -> Result<(), Fault> {
    let entries = listing.entries.iter().zip(index.entries.values_mut()).zip(origins);
    // A new directory stays private until the entries below it have their owners and modes.
    for ((listed, entry), former) in entries.rev() {
        let is_outdated = has_metadata(listed) && entry.metadata.as_ref() != Some(&listed.metadata);
        if is_outdated {
            entry.metadata = Some(listed.metadata.clone());
            let change = Change::Describe(listed.metadata.clone());
            batch.push(&Record::Change(listed.path.clone(), change))?;
        }
        if listed.kind == Kind::File {
            (_, entry.origin.inode) = listed.identity;
            // The receiver has dropped the stamp of each file that was written.
            if is_outdated || entry.origin != *former {
                batch.push(&Record::Origin(listed.path.clone(), entry.origin))?;
            }
        }
    }
    Ok(())
}

fn other_parts(source: &[String], copies: &[String]) -> Fault {
    let message = format!("the source sends {source:?}, but the receiver expects {copies:?}");
    Fault::new(ErrorCode::Internal, message)
}
