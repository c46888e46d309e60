//! The listing and the hashes of the copies. The sender holds a duplicate of the receiver's index, and
//! both apply each change to their own.

use crate::blocks::{BLOCK_BYTES, Blocks, Hash, Key, ZEROS, shortened};
use crate::listing::LENGTH_BYTES_MAX;
use crate::message::{Batch, malformed};
use crate::record::{Encoder, Record};
use crate::{Change, EntryPath, Kind, Metadata, Stamp};
use jaco_model::Fault;
use std::collections::BTreeMap;

/// The known state of the copies.
#[derive(Debug)]
pub(crate) struct Index {
    pub(crate) key: Key,
    pub(crate) parts: Vec<String>,
    /// Half of the slots of a map that is filled in order stay empty, so the entries are boxed.
    pub(crate) entries: BTreeMap<EntryPath, Box<IndexEntry>>,
}

/// Entries that are left out of an index during one stage of a recovery point.
#[derive(Debug, Default)]
pub(crate) struct Aside(BTreeMap<EntryPath, Box<IndexEntry>>);

/// The known state of one entry of a copy.
#[derive(Clone, Debug)]
pub(crate) struct IndexEntry {
    pub(crate) kind: Kind,
    /// `None` if it is unknown, as after each change, which sets the times. A hard link has none.
    pub(crate) metadata: Option<Metadata>,
    pub(crate) blocks: Blocks,
    pub(crate) origin: Origin,
    /// The copy's own stamp when all this was true. Only the receiver has it.
    pub(crate) seen: Option<Seen>,
}

/// The file of the source from which a file of the copy was filled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// It suggests a rename, and proves nothing. 0 if it is unknown.
    pub(crate) inode: u64,
    /// While the source has this trusted stamp, it has the contents of the copy.
    pub(crate) stamp: Option<Stamp>,
}

/// A stamp of an entry of the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) stamp: Stamp,
    /// Otherwise the receiver's own next change could keep the stamp, so it must not be stored.
    pub(crate) is_settled: bool,
}

impl IndexEntry {
    pub(crate) fn new(kind: Kind) -> Box<IndexEntry> {
        let blocks = Blocks::default();
        Box::new(IndexEntry { kind, metadata: None, blocks, origin: Origin::default(), seen: None })
    }

    /// Notes that the contents have changed.
    pub(crate) fn note_write(&mut self) {
        self.metadata = None;
        self.origin.stamp = None;
        self.seen = None;
    }
}

impl Index {
    pub(crate) fn new(key: Key, parts: Vec<String>) -> Index {
        Index { key, parts, entries: BTreeMap::new() }
    }

    pub(crate) fn kind(&self, path: &EntryPath) -> Option<&Kind> {
        Some(&self.entries.get(path)?.kind)
    }

    pub(crate) fn entry(&mut self, path: &EntryPath) -> Result<&mut IndexEntry, Fault> {
        let entry = self.entries.get_mut(path).ok_or_else(malformed)?;
        Ok(entry)
    }

    /// Adds duplicates of the entries that another index has at these paths.
    pub(crate) fn copy_from<'a>(
        &mut self,
        other: &Index,
        paths: impl IntoIterator<Item = &'a EntryPath>,
    ) {
        let known = paths.into_iter().filter_map(|path| other.entries.get_key_value(path));
        self.entries.extend(known.map(|(path, entry)| (path.clone(), entry.clone())));
    }

    pub(crate) fn set_aside(&mut self, is_aside: impl Fn(&EntryPath) -> bool) -> Aside {
        let all = std::mem::take(&mut self.entries);
        let (aside, kept) = all.into_iter().partition(|(path, _)| is_aside(path));
        self.entries = kept;
        Aside(aside)
    }

    /// Reverses [`Index::set_aside`], except for the entries whose directory has gone meanwhile.
    pub(crate) fn take_back(&mut self, aside: Aside) {
        for (path, entry) in aside.0 {
            if path.parent().is_none_or(|parent| self.kind(&parent) == Some(&Kind::Directory)) {
                self.entries.insert(path, entry);
            }
        }
    }

    /// Records a change. Fails if the change does not fit the entries, so that no disk gets it.
    pub(crate) fn apply(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault> {
        match change {
            Change::Create(kind) => self.create(path, kind)?,
            Change::RenameFrom(from) => self.rename(from, path)?,
            Change::Remove => {
                self.touch_parent(path)?;
                self.remove(path);
            }
            Change::Resize(size) => {
                require(*size <= LENGTH_BYTES_MAX)?;
                self.written(path, 0, 0)?.resize(*size);
            }
            Change::Write { offset, bytes } => {
                let key = self.key;
                let hashes = bytes.chunks(BLOCK_BYTES).map(|block| key.hash(block));
                self.written(path, *offset, bytes.len() as u64)?.set(*offset, hashes);
            }
            Change::Punch { offset, length } => {
                let hashes = std::iter::repeat_n(ZEROS, (*length as usize).div_ceil(BLOCK_BYTES));
                self.written(path, *offset, *length)?.set(*offset, hashes);
            }
            Change::Describe(metadata) => {
                let entry = self.entry(path)?;
                entry.metadata = Some(metadata.clone());
                entry.seen = None;
            }
        }
        Ok(())
    }

    fn create(&mut self, path: &EntryPath, kind: &Kind) -> Result<(), Fault> {
        require(path.part() < self.parts.len())?;
        if *kind == Kind::Directory {
            require(self.kind(path) != Some(kind))?;
        }
        // A part is a directory, or a single file that is mounted from the host.
        let is_root = path.name().is_none() && matches!(kind, Kind::Directory | Kind::File);
        if !is_root {
            self.touch_parent(path)?;
        }
        if let Kind::HardLink(first) = kind {
            require(first < path && first.part() == path.part())?;
            let first = self.entry(first)?;
            require(!matches!(first.kind, Kind::Directory | Kind::HardLink(_)))?;
            first.metadata = None;
        }
        self.remove(path);
        self.entries.insert(path.clone(), IndexEntry::new(kind.clone()));
        Ok(())
    }

    fn rename(&mut self, from: &EntryPath, to: &EntryPath) -> Result<(), Fault> {
        require(from.part() == to.part() && self.kind(to).is_none())?;
        self.touch_parent(from)?;
        self.touch_parent(to)?;
        let mut entry = self.entries.remove(from).ok_or_else(malformed)?;
        require(entry.kind == Kind::File)?;
        entry.metadata = None;
        self.entries.insert(to.clone(), entry);
        Ok(())
    }

    fn remove(&mut self, path: &EntryPath) {
        while let Some((next, _)) = self.entries.range(path..).next()
            && next.is_within(path)
        {
            let next = next.clone();
            self.entries.remove(&next);
        }
    }

    /// Notes that a name in a directory has changed. Fails if the path is not in a directory.
    fn touch_parent(&mut self, path: &EntryPath) -> Result<(), Fault> {
        let parent = self.entry(&path.parent().ok_or_else(malformed)?)?;
        parent.metadata = None;
        require(parent.kind == Kind::Directory)
    }

    /// Returns the blocks of a file whose range is about to change.
    fn written(
        &mut self,
        path: &EntryPath,
        offset: u64,
        length: u64,
    ) -> Result<&mut Blocks, Fault> {
        let entry = self.entry(path)?;
        require(entry.kind == Kind::File && entry.blocks.has_range(offset, length))?;
        entry.note_write();
        Ok(&mut entry.blocks)
    }

    /// Writes the records from which [`Index::new`] and [`Index::import`] build an equal index.
    pub(crate) fn export(&self, batch: &mut Batch<'_>) -> Result<(), Fault> {
        batch.push(&Record::Start { key: self.key, parts: self.parts.clone() })?;
        for (path, entry) in &self.entries {
            batch.push(&Record::Change(path.clone(), Change::Create(entry.kind.clone())))?;
            if entry.kind != Kind::File {
                continue;
            }
            batch.push(&Record::Change(path.clone(), Change::Resize(entry.blocks.size())))?;
            for (offset, hashes) in entry.blocks.hashes() {
                batch.push(&Record::Hashes { path: path.clone(), offset, hashes })?;
            }
            batch.push(&Record::Origin(path.clone(), entry.origin))?;
        }
        // Creating an entry drops the metadata of others.
        for (path, entry) in &self.entries {
            if let Some(metadata) = &entry.metadata {
                batch.push(&Record::Change(path.clone(), Change::Describe(metadata.clone())))?;
            }
        }
        Ok(())
    }

    pub(crate) fn import(&mut self, record: &Record<'_>) -> Result<(), Fault> {
        match record {
            Record::Change(path, change) => self.apply(path, change)?,
            Record::Hashes { path, offset, hashes } => {
                let rest = self.entry(path)?.blocks.size().saturating_sub(*offset);
                require(hashes.len() as u64 <= rest.div_ceil(BLOCK_BYTES as u64))?;
                self.written(path, *offset, rest)?.set(*offset, hashes.iter().copied());
            }
            Record::Origin(path, origin) => self.entry(path)?.origin = *origin,
            Record::Seen(path, stamp) => {
                self.entry(path)?.seen = Some(Seen { stamp: *stamp, is_settled: true });
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }

    pub(crate) fn digest(&self) -> Hash {
        let mut digest = Digest::default();
        for (path, entry) in &self.entries {
            digest.add(path, &entry.kind, entry.metadata.as_ref(), &entry.blocks);
        }
        digest.finish()
    }

    /// Like [`Index::digest`], but without the metadata, which a survey drops where it is in doubt.
    pub(crate) fn digest_of_data(&self) -> Hash {
        let mut digest = Digest::default();
        for (path, entry) in &self.entries {
            digest.add(path, &entry.kind, None, &entry.blocks);
        }
        digest.finish()
    }
}

fn require(condition: bool) -> Result<(), Fault> {
    if condition { Ok(()) } else { Err(malformed()) }
}

/// A digest of a listing and its hashes.
#[derive(Default)]
pub(crate) struct Digest {
    hasher: blake3::Hasher,
    encoder: Encoder,
}

impl Digest {
    pub(crate) fn add(
        &mut self,
        path: &EntryPath,
        kind: &Kind,
        metadata: Option<&Metadata>,
        blocks: &Blocks,
    ) {
        self.encoder.record(&Record::Change(path.clone(), Change::Create(kind.clone())));
        self.encoder.record(&Record::Change(path.clone(), Change::Resize(blocks.size())));
        if let Some(metadata) = metadata {
            self.encoder.record(&Record::Change(path.clone(), Change::Describe(metadata.clone())));
        }
        self.consume();
        for (offset, hashes) in blocks.hashes() {
            self.encoder.record(&Record::Hashes { path: path.clone(), offset, hashes });
            self.consume();
        }
    }

    fn consume(&mut self) {
        self.hasher.update(&self.encoder.bytes);
        self.encoder.bytes.clear();
    }

    pub(crate) fn finish(&self) -> Hash {
        shortened(self.hasher.finalize())
    }
}
