//! A disk in memory, which can fail at any step and lose what was not synced.

use super::tree::{Contents, Inode, Tree, absent};
use crate::{Change, Destination, EntryPath, Files, Kind, Listed, OpenFile, Stamp, WorkFile};
use crate::{HistoryFiles, RootId};
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The unit in which contents reach the disk.
const PAGE_BYTES: usize = 4096;

/// The parts of a source or their copies, and the work files of a receiver.
///
/// Its clock moves only by ticks. Until then, further changes can keep a stamp.
#[derive(Clone, Debug)]
pub struct Disk {
    parts: Vec<String>,
    host: u64,
    boots: u64,
    now: i64,
    /// The time of the last [`Disk::tick`].
    settled_at: i64,
    tree: Tree,
    /// The earlier states of the tree since the last sync.
    unsynced: Vec<Tree>,
    work: BTreeMap<WorkFile, Vec<u8>>,
    synced_work: BTreeMap<WorkFile, Vec<u8>>,
    histories: BTreeMap<usize, Vec<u8>>,
    /// The number of writing calls of a receiver that succeed before all fail. `None` for no limit.
    pub steps_left: Option<u64>,
    /// The bytes by which a pass may grow the copies.
    pub room: u64,
    /// The files that are listed with [`Listed::may_have_stalled_write`].
    pub stalling: BTreeSet<EntryPath>,
}

impl Disk {
    /// Returns a disk with empty parts. Stamps of different hosts are never equal.
    pub fn new(host: u64, parts: &[&str]) -> Disk {
        let mut tree = Tree::default();
        for part in 0..parts.len() as u16 {
            let created = tree.apply(&EntryPath::root(part), &Change::Create(Kind::Directory), 0);
            created.expect("a root needs no other entry");
        }
        Disk {
            parts: parts.iter().map(|part| (*part).to_owned()).collect(),
            host,
            boots: 0,
            now: 0,
            settled_at: 0,
            tree,
            unsynced: Vec::new(),
            work: BTreeMap::new(),
            synced_work: BTreeMap::new(),
            histories: BTreeMap::new(),
            steps_left: None,
            room: u64::MAX,
            stalling: BTreeSet::new(),
        }
    }

    /// Makes a change as a service does, and syncs the parts.
    pub fn change(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault> {
        self.unsynced.clear();
        self.tree.apply(path, change, self.now)
    }

    /// Like [`Disk::change`], for a write to a file that is created if it is absent.
    pub fn write(&mut self, path: &EntryPath, offset: u64, bytes: &[u8]) -> Result<(), Fault> {
        if self.tree.kind(path).is_none() {
            self.change(path, &Change::Create(Kind::File))?;
        }
        self.change(path, &Change::Write { offset, bytes })
    }

    pub fn read(&self, path: &EntryPath) -> Option<&[u8]> {
        self.tree.get(path).map(|(_, inode)| &inode.node.bytes[..])
    }

    /// Like [`Files::open`], but the file keeps its present contents and does not borrow the disk.
    pub fn open_file(&self, path: &EntryPath) -> Option<Box<dyn OpenFile>> {
        let (number, inode) =
            self.tree.get(path).filter(|(_, inode)| inode.node.kind == Kind::File)?;
        let stamp = self.stamp_of(number, inode);
        Some(Box::new(File { bytes: Arc::clone(&inode.node.bytes), stamp }))
    }

    pub fn contents(&self) -> Contents {
        self.tree.contents()
    }

    /// Returns a work file, so that a test can damage it.
    pub fn work_mut(&mut self, file: WorkFile) -> Option<&mut Vec<u8>> {
        self.work.get_mut(&file)
    }

    /// Lets so much time pass that all stamps are settled.
    pub fn tick(&mut self) {
        self.tick_briefly();
        self.settled_at = self.now;
    }

    /// Lets so much time pass that a further change gets another stamp, but settles none.
    pub fn tick_briefly(&mut self) {
        self.now += 1;
    }

    /// Lets the bytes of a stalled write arrive, which has set the file's stamp earlier.
    pub fn land(&mut self, path: &EntryPath, offset: u64, bytes: &[u8]) -> Result<(), Fault> {
        let (_, inode) = self.tree.get(path).ok_or_else(|| absent(path))?;
        let stamped_at = inode.ctime;
        self.tree.apply(path, &Change::Write { offset, bytes }, stamped_at)
    }

    /// Cuts the power and boots again. The seed decides which unsynced changes survive.
    ///
    /// Names, sizes and metadata go back to one earlier instant, as with a journalling file system.
    /// Each page goes back to an instant of its own.
    pub fn crash(&mut self, seed: u64) {
        let mut draws = blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof();
        let mut below = |count: usize| {
            let mut bytes = [0; 4];
            draws.fill(&mut bytes);
            u32::from_le_bytes(bytes) as usize % count
        };
        let mut states = std::mem::take(&mut self.unsynced);
        states.push(self.tree.clone());
        self.tree =
            Tree { last_inode: self.tree.last_inode, ..states[below(states.len())].clone() };
        for (number, inode) in &mut self.tree.inodes {
            let pages = Arc::make_mut(&mut inode.node.bytes).chunks_mut(PAGE_BYTES);
            for (page, offset) in pages.zip((0..).step_by(PAGE_BYTES)) {
                // A removal changes no page, so a removed file has those of its last instant.
                let until_then = &states[..=below(states.len())];
                let written = until_then.iter().rev().find_map(|state| state.inodes.get(number));
                let filled = written.map_or(0, |inode| copy_from(&inode.node.bytes, offset, page));
                page[filled..].fill(0);
            }
        }
        for (file, bytes) in std::mem::take(&mut self.work) {
            if self.synced_work.get(&file) != Some(&bytes) {
                // The old file survives, or the new one, or a part of it.
                let lengths = [None, Some(bytes.len()), Some(below(bytes.len() + 1))];
                if let Some(length) = lengths[below(lengths.len())] {
                    self.synced_work.insert(file, bytes[..length].to_vec());
                }
            }
        }
        self.work = self.synced_work.clone();
        self.steps_left = None;
        self.boots += 1;
    }

    fn step(&mut self) -> Result<(), Fault> {
        if let Some(left) = &mut self.steps_left {
            let failed = || Fault::new(ErrorCode::StorageFailed, "the disk has stopped");
            *left = left.checked_sub(1).ok_or_else(failed)?;
        }
        Ok(())
    }

    fn stamp_of(&self, number: u64, inode: &Inode) -> Stamp {
        let size = inode.node.bytes.len() as u64;
        let mtime = inode.node.metadata.mtime_seconds.into();
        Stamp::new(&self.boots.to_le_bytes(), (self.host, number), size, mtime, inode.ctime.into())
    }
}

/// Fills the buffer as far as the bytes reach, and returns the number that it has copied.
fn copy_from(bytes: &[u8], offset: usize, buffer: &mut [u8]) -> usize {
    let rest = bytes.get(offset..).unwrap_or_default();
    let length = rest.len().min(buffer.len());
    buffer[..length].copy_from_slice(&rest[..length]);
    length
}

impl Files for Disk {
    fn parts(&self) -> &[String] {
        &self.parts
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        for (path, number) in &self.tree.names {
            let inode = &self.tree.inodes[number];
            let size = inode.node.bytes.len() as u64;
            let names = self.tree.names.values().filter(|other| *other == number);
            visit(Listed {
                path: path.clone(),
                kind: inode.node.kind.clone(),
                metadata: inode.node.metadata.clone(),
                size,
                data_bytes: size,
                identity: (self.host, *number),
                has_several_names: names.count() > 1,
                stamp: self.stamp_of(*number, inode),
                is_still: inode.ctime < self.now,
                is_settled: inode.ctime < self.settled_at,
                may_have_stalled_write: self.stalling.contains(path),
            })?;
        }
        Ok(())
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        Ok(self.open_file(path))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

struct File {
    bytes: Arc<Vec<u8>>,
    stamp: Stamp,
}

impl OpenFile for File {
    fn stamp(&self) -> Result<Stamp, Fault> {
        Ok(self.stamp)
    }

    fn flush(&self) -> Result<bool, Fault> {
        Ok(true)
    }

    fn is_hole(&self, offset: u64, length: u64) -> bool {
        static EMPTY_PAGE: [u8; PAGE_BYTES] = [0; PAGE_BYTES];
        let rest = self.bytes.get(offset as usize..).unwrap_or_default();
        let range = &rest[..rest.len().min(length as usize)];
        // Slices are compared quickly even in an unoptimised test, unlike single bytes.
        range.chunks(PAGE_BYTES).all(|page| EMPTY_PAGE.starts_with(page))
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Fault> {
        Ok(copy_from(&self.bytes, offset as usize, buffer))
    }
}

impl Destination for Disk {
    fn apply(&mut self, path: &EntryPath, change: &Change<'_>) -> Result<(), Fault> {
        self.step()?;
        self.unsynced.push(self.tree.clone());
        self.tree.apply(path, change, self.now)
    }

    fn stamp(&mut self, path: &EntryPath) -> Result<Stamp, Fault> {
        let (number, inode) = self.tree.get(path).ok_or_else(|| absent(path))?;
        Ok(self.stamp_of(number, inode))
    }

    fn check_room(&self, growth: &[u64]) -> Result<(), Fault> {
        if growth.iter().copied().fold(0, u64::saturating_add) > self.room {
            return Err(Fault::new(ErrorCode::NoSpace, "the disk has too little room"));
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        self.step()?;
        self.unsynced.clear();
        Ok(())
    }

    fn create_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.step()?;
        self.work.insert(file, Vec::new());
        Ok(())
    }

    fn append_work(&mut self, file: WorkFile, bytes: &[u8]) -> Result<(), Fault> {
        self.step()?;
        self.work.entry(file).or_default().extend_from_slice(bytes);
        Ok(())
    }

    fn read_work(&self, file: WorkFile, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        let Some(bytes) = self.work.get(&file) else { return Ok(false) };
        Ok(copy_from(bytes, offset as usize, buffer) == buffer.len())
    }

    fn complete_journal(&mut self) -> Result<(), Fault> {
        self.step()?;
        let journal = self.work.remove(&WorkFile::OpenJournal).unwrap_or_default();
        self.synced_work.remove(&WorkFile::OpenJournal);
        self.synced_work.insert(WorkFile::CompleteJournal, journal.clone());
        self.work.insert(WorkFile::CompleteJournal, journal);
        Ok(())
    }

    fn remove_work(&mut self, file: WorkFile) -> Result<(), Fault> {
        self.step()?;
        self.work.remove(&file);
        self.synced_work.remove(&file);
        Ok(())
    }

    fn read_ledger(&self) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.work.get(&WorkFile::Ledger).cloned())
    }

    fn replace_ledger(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.step()?;
        self.work.insert(WorkFile::Ledger, bytes.to_vec());
        self.synced_work.insert(WorkFile::Ledger, bytes.to_vec());
        Ok(())
    }
}

impl HistoryFiles for Disk {
    fn roots(&self) -> Result<Vec<RootId>, Fault> {
        let mut roots = Vec::new();
        for root in (0..self.parts.len() as u16).map(EntryPath::root) {
            let (inode, _) = self.tree.get(&root).ok_or_else(|| absent(&root))?;
            roots.push(RootId { inode, birth: self.host });
        }
        Ok(roots)
    }

    fn read_history(&self, part: usize) -> Result<Option<Vec<u8>>, Fault> {
        Ok(self.histories.get(&part).cloned())
    }

    fn replace_history(&mut self, part: usize, bytes: &[u8]) -> Result<(), Fault> {
        self.step()?;
        self.histories.insert(part, bytes.to_vec());
        Ok(())
    }
}
