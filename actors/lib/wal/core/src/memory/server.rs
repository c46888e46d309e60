//! A model of PostgreSQL, which writes and recycles small segments in the root of a [`Disk`].
//!
//! A record is one number. Its data file `base` has every write at once, and `global/pg_control` has
//! the LSN at which a recovery begins and the number of writes before it.

use crate::files::below;
use crate::geometry::{Geometry, PAGE_LSN, SYSTEM, TIMELINE};
use crate::{Layout, Mount, Obstacle, Source};
use jaco_model::Fault;
use jaco_refresh::memory::Disk;
use jaco_refresh::{Change, EntryPath, Files, Kind, Listed, Stamp};
use jaco_wire::agent::{ControlQuery, ServerRun};

const PAGE_BYTES: u64 = 64;
const HEADER_BYTES: u64 = 32;
const RECORD_BYTES: u64 = 8;

/// A page has 4 records, and a segment 16.
pub(crate) const GEOMETRY: Geometry =
    Geometry { system: 7, timeline: 1, page_bytes: PAGE_BYTES, segment_bytes: 4 * PAGE_BYTES };

/// The record after which the WAL goes on in the next segment.
const SWITCH: u64 = u64::MAX;

/// A running server. Its writes must be neither 0 nor `u64::MAX`.
#[derive(Clone, Debug)]
pub struct Server {
    pub disk: Disk,
    /// All writes, in their order.
    pub writes: Vec<u64>,
    /// The values that `pg_controldata` prints.
    pub state: &'static str,
    pub level: &'static str,
    pub timeline: u32,
    /// The number of the container's start.
    pub starts: u64,
    runs: u64,
    /// The LSN of the next record.
    insert: u64,
    /// The page that has this LSN.
    page: Vec<u8>,
    redo: u64,
}

impl Server {
    /// Creates a database in the first part of the disk.
    pub fn new(disk: Disk) -> Result<Server, Fault> {
        let mut server = Server::on(disk);
        for name in ["global", "pg_wal", "pg_tblspc"] {
            server.disk.change(&path(name), &Change::Create(Kind::Directory))?;
        }
        server.disk.write(&path("base"), 0, &[])?;
        server.checkpoint()?;
        server.switch()?;
        server.restart()?;
        Ok(server)
    }

    /// Performs a crash recovery, and starts the run after `runs`. Returns `None` if the data is corrupt.
    pub fn reopen(disk: Disk, runs: u64) -> Option<Server> {
        let (writes, end) = replay(&disk)?;
        let first = end - end % PAGE_BYTES;
        let mut server = Server { writes, runs, insert: first, ..Server::on(disk) };
        if end > first + HEADER_BYTES {
            let segment = server.disk.read(&segment_path(first))?;
            let page = &segment[GEOMETRY.offset(first) as usize..][..PAGE_BYTES as usize];
            server.page = page.to_vec();
            server.insert = end;
        }
        let base = Vec::from_iter(server.writes.iter().flat_map(|value| value.to_ne_bytes()));
        server.disk.write(&path("base"), 0, &base).ok()?;
        server.checkpoint().ok()?;
        server.restart().ok()?;
        Some(server)
    }

    fn on(disk: Disk) -> Server {
        Server {
            disk,
            writes: Vec::new(),
            state: "in production",
            level: "replica",
            timeline: GEOMETRY.timeline,
            starts: 0,
            runs: 0,
            insert: GEOMETRY.segment_bytes,
            page: Vec::new(),
            redo: GEOMETRY.segment_bytes,
        }
    }

    /// Commits a write.
    pub fn write(&mut self, value: u64) -> Result<(), Fault> {
        self.append(value)?;
        let offset = self.writes.len() as u64 * RECORD_BYTES;
        self.writes.push(value);
        self.disk.write(&path("base"), offset, &value.to_ne_bytes())
    }

    pub fn run(&self) -> ServerRun {
        let Geometry { system, timeline, page_bytes, segment_bytes } = GEOMETRY;
        ServerRun { id: self.runs, system, timeline, page_bytes, segment_bytes, version: 18 }
    }

    /// Returns the LSN after the last byte of the WAL.
    pub fn written(&self) -> u64 {
        self.insert
    }

    /// Returns the WAL from an LSN on, or `None` if a segment of it is recycled.
    pub fn wal_from(&self, mut position: u64) -> Option<Vec<u8>> {
        let mut wal = Vec::new();
        while position < self.insert {
            let segment = self.disk.read(&segment_path(position))?;
            let rest = &segment[GEOMETRY.offset(position) as usize..];
            wal.extend(rest.iter().take((self.insert - position) as usize));
            position += rest.len() as u64;
        }
        Some(wal)
    }

    /// Performs `pg_switch_wal`.
    pub fn switch(&mut self) -> Result<(), Fault> {
        self.append(SWITCH)?;
        self.pad_segment()
    }

    /// Lets a recovery begin at the present end of the WAL.
    pub fn checkpoint(&mut self) -> Result<(), Fault> {
        self.redo = self.insert;
        let control = [self.redo, self.writes.len() as u64].map(u64::to_ne_bytes);
        self.disk.write(&path("global/pg_control"), 0, control.as_flattened())
    }

    /// Gives a future name to a segment that no recovery needs. `skipped` older ones stay.
    pub fn recycle(&mut self, skipped: usize) -> Result<(), Fault> {
        let Some((old, future)) = self.spare_segment(skipped)? else { return Ok(()) };
        self.disk.change(&future, &Change::RenameFrom(old))
    }

    /// Like [`Server::recycle`], with `wal_recycle = off`.
    pub fn remove(&mut self, skipped: usize) -> Result<(), Fault> {
        let Some((old, _)) = self.spare_segment(skipped)? else { return Ok(()) };
        self.disk.change(&old, &Change::Remove)
    }

    /// Returns the path of a segment that no recovery needs, and the next free one.
    fn spare_segment(&self, skipped: usize) -> Result<Option<(EntryPath, EntryPath)>, Fault> {
        let names = self.names(&path("pg_wal"))?;
        let segments =
            Vec::from_iter(names.iter().filter_map(|name| Some(GEOMETRY.parse(name)?.1)));
        let (Some(old), Some(last)) = (segments.get(skipped), segments.last()) else {
            return Ok(None);
        };
        // The segment with the last record stays, as that with a checkpoint's record does.
        if *old >= GEOMETRY.segment(self.redo - 1) {
            return Ok(None);
        }
        Ok(Some((segment_path(*old), segment_path(last + GEOMETRY.segment_bytes))))
    }

    /// Starts a new run in the same container.
    pub fn restart(&mut self) -> Result<(), Fault> {
        self.runs += 1;
        let text = format!("1\n/data\n{}\n5432\n\n*\n0 0\nready   \n", self.runs);
        self.disk.write(&path("postmaster.pid"), 0, text.as_bytes())
    }

    /// Creates a tablespace and drops it again.
    pub fn touch_tablespaces(&mut self) -> Result<(), Fault> {
        self.disk.tick();
        self.disk.change(&path("pg_tblspc/1"), &Change::Create(Kind::Directory))?;
        self.disk.change(&path("pg_tblspc/1"), &Change::Remove)
    }

    /// Returns the result of [`Layout::find`] for the files now.
    pub fn layout(&self) -> Result<Layout, Obstacle> {
        let mount = Mount {
            directory: EntryPath::root(0),
            target: "/data".to_owned(),
            service: "db".into(),
        };
        Layout::find(&self.disk, &[mount])
    }

    /// Returns the output of `pg_controldata`.
    pub fn control_output(&self) -> String {
        let Geometry { system, page_bytes, segment_bytes, .. } = GEOMETRY;
        let Server { state, level, timeline, .. } = self;
        format!(
            "pg_control version number: 1300\nDatabase system identifier: {system}\n\
             Database cluster state: {state}\nLatest checkpoint's TimeLineID: {timeline}\n\
             wal_level setting: {level}\nWAL block size: {page_bytes}\n\
             Bytes per WAL segment: {segment_bytes}\n"
        )
    }

    fn append(&mut self, record: u64) -> Result<(), Fault> {
        if self.insert.is_multiple_of(PAGE_BYTES) {
            self.page = vec![0; PAGE_BYTES as usize];
            self.page[TIMELINE].copy_from_slice(&GEOMETRY.timeline.to_ne_bytes());
            self.page[PAGE_LSN].copy_from_slice(&self.insert.to_ne_bytes());
            self.page[SYSTEM].copy_from_slice(&GEOMETRY.system.to_ne_bytes());
            self.insert += HEADER_BYTES;
        }
        let within = self.insert % PAGE_BYTES;
        self.page[within as usize..][..RECORD_BYTES as usize]
            .copy_from_slice(&record.to_ne_bytes());
        let segment = segment_path(self.insert);
        if self.disk.read(&segment).is_none() {
            self.disk.write(&segment, 0, &[0; GEOMETRY.segment_bytes as usize])?;
        }
        self.disk.write(&segment, GEOMETRY.offset(self.insert - within), &self.page)?;
        self.insert += RECORD_BYTES;
        Ok(())
    }

    fn pad_segment(&mut self) -> Result<(), Fault> {
        let start = self.insert.next_multiple_of(PAGE_BYTES);
        self.insert = self.insert.next_multiple_of(GEOMETRY.segment_bytes);
        if start == self.insert {
            return Ok(());
        }
        let zeros = vec![0; (self.insert - start) as usize];
        self.disk.write(&segment_path(start), GEOMETRY.offset(start), &zeros)
    }
}

impl Source for Server {
    fn files(&self) -> &dyn Files {
        &self.disk
    }

    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault> {
        names_in(&self.disk, directory)
    }

    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault> {
        let listed = listing(&self.disk)?.into_iter().find(|listed| listed.path == *directory);
        Ok(listed.expect("the server keeps its directories").stamp)
    }

    fn start(&self) -> Result<String, Fault> {
        Ok(self.starts.to_string())
    }

    fn control_data(&self, _: &ControlQuery) -> Result<String, Fault> {
        Ok(self.control_output())
    }
}

/// Returns the writes that a crash recovery finds on a copy. Returns `None` if the copy is corrupt,
/// because its data file has a write that its WAL lacks.
pub fn recover(copy: &Disk) -> Option<Vec<u64>> {
    replay(copy).map(|(writes, _)| writes)
}

/// Like [`recover`], and returns the LSN of the next record too.
fn replay(copy: &Disk) -> Option<(Vec<u64>, u64)> {
    let base = numbers(copy.read(&path("base"))?);
    let control = numbers(copy.read(&path("global/pg_control"))?);
    let mut lsn = *control.first()?;
    let mut writes = base.get(..*control.get(1)? as usize)?.to_vec();
    loop {
        let first = lsn - lsn % PAGE_BYTES;
        lsn = lsn.max(first + HEADER_BYTES);
        let segment = copy.read(&segment_path(first)).unwrap_or_default();
        let page = segment.get(GEOMETRY.offset(first) as usize..).unwrap_or_default();
        if segment.len() as u64 != GEOMETRY.segment_bytes || !GEOMETRY.has_lsn(page, first) {
            break;
        }
        match numbers(page)[((lsn - first) / RECORD_BYTES) as usize] {
            0 => break,
            SWITCH => lsn = GEOMETRY.segment(first) + GEOMETRY.segment_bytes,
            value => {
                writes.push(value);
                lsn += RECORD_BYTES;
            }
        }
    }
    writes.starts_with(&base).then_some((writes, lsn))
}

fn numbers(bytes: &[u8]) -> Vec<u64> {
    let (numbers, _) = bytes.as_chunks();
    numbers.iter().map(|number| u64::from_ne_bytes(*number)).collect()
}

/// Implements [`Source::names`] by a listing.
pub fn names_in(files: &dyn Files, directory: &EntryPath) -> Result<Vec<String>, Fault> {
    let mut names = Vec::new();
    for listed in listing(files)? {
        if listed.path.parent().as_ref() == Some(directory) {
            names
                .push(String::from_utf8_lossy(listed.path.name().unwrap_or_default()).into_owned());
        }
    }
    names.sort();
    Ok(names)
}

fn listing(disk: &dyn Files) -> Result<Vec<Listed>, Fault> {
    let mut listing = Vec::new();
    disk.list(&mut |listed| {
        listing.push(listed);
        Ok(())
    })?;
    Ok(listing)
}

pub(crate) fn segment_path(lsn: u64) -> EntryPath {
    below(&path("pg_wal"), &GEOMETRY.name(lsn))
}

pub(crate) fn path(names: &str) -> EntryPath {
    below(&EntryPath::root(0), names)
}
