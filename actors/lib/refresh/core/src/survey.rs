//! Makes the receiver's index true, whatever has happened to the copies, and stores it.
//!
//! The disk is the only authority. An entry of the index counts while the copy has the stamp that was
//! seen with it. Any other file is read again, so a crash or a foreign change costs time, not data.

use crate::blocks::Key;
use crate::index::{Index, IndexEntry, Seen};
use crate::listing::Listing;
use crate::message::{Batch, malformed, unpack};
use crate::reading::Reading;
use crate::record::{Decoder, Record};
use crate::work::{Reader, Writer};
use crate::{Destination, Files, Kind, Listed, WorkFile};
use jaco_model::Fault;
use jaco_wire::agent::PassKind;

/// Compares the index with the copies. Returns true if it has changed more than their stamps.
pub(crate) fn survey(index: &mut Index, copies: &dyn Files) -> Result<bool, Fault> {
    let listing = Listing::of(copies)?;
    let mut former = std::mem::take(&mut index.entries);
    let mut has_changed = false;
    for listed in &listing.entries {
        let known = former.remove(&listed.path).filter(|entry| entry.kind == listed.kind);
        has_changed |= known.is_none();
        let mut entry = known.unwrap_or_else(|| IndexEntry::new(listed.kind.clone()));
        if is_in_doubt(listed, &entry) {
            has_changed = true;
            entry.metadata = None;
        }
        if entry.blocks.size() != listed.size {
            entry.note_write();
            entry.blocks.resize(listed.size);
        }
        index.entries.insert(listed.path.clone(), entry);
    }
    has_changed |= !former.is_empty();
    Reading { files: copies, kind: PassKind::Point, pipe: None }.run(
        index,
        &listing,
        is_in_doubt,
    )?;
    for (listed, entry) in listing.entries.iter().zip(index.entries.values_mut()) {
        entry.seen = Some(Seen { stamp: listed.stamp, is_settled: listed.is_settled });
    }
    Ok(has_changed)
}

fn is_in_doubt(listed: &Listed, entry: &IndexEntry) -> bool {
    if matches!(listed.kind, Kind::HardLink(_)) {
        return false;
    }
    entry.seen.is_none_or(|seen| seen.stamp != listed.stamp)
}

pub(crate) fn store(index: &Index, destination: &mut dyn Destination) -> Result<(), Fault> {
    let mut writer = Writer::create(destination, WorkFile::Index)?;
    let mut batch = Batch::new(|message| writer.append(destination, &message));
    index.export(&mut batch)?;
    for (path, entry) in &index.entries {
        if let Some(Seen { stamp, is_settled: true }) = entry.seen {
            batch.push(&Record::Seen(path.clone(), stamp))?;
        }
    }
    batch.flush()?;
    drop(batch);
    writer.end(destination)
}

/// Returns the stored index if it is sound and of these parts, or else an empty one with the key.
pub(crate) fn load(destination: &dyn Destination, key: Key) -> Index {
    let parts = destination.parts();
    match read(destination) {
        Ok(index) if index.parts == parts => index,
        _ => Index::new(key, parts.to_vec()),
    }
}

fn read(destination: &dyn Destination) -> Result<Index, Fault> {
    let mut reader = Reader::new(WorkFile::Index);
    let mut index = None;
    while let Some(message) = reader.next(destination)? {
        for record in Decoder(&unpack(&message)?) {
            match record? {
                Record::Start { key, parts } => index = Some(Index::new(key, parts)),
                record => index.as_mut().ok_or_else(malformed)?.import(&record)?,
            }
        }
    }
    if !reader.is_whole {
        return Err(malformed());
    }
    index.ok_or_else(malformed)
}
