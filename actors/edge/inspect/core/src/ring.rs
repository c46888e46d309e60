//! [`Ring`]: records in a file of a fixed size, in which a new block replaces the oldest.
//!
//! The order of the blocks is that in which they were written, not that of their times. So a clock
//! that jumps neither stops the recording nor erases anything.

use crate::block::{BLOCK_BYTES, Block, Subjects};
use crate::record::Record;
use std::collections::VecDeque;
use std::io;
use std::ops::RangeInclusive;

/// The number of full blocks that wait in memory while the file cannot be written.
const UNWRITTEN_MAX: usize = 7;

/// The file of one [`Tier`](crate::Tier).
pub trait RingFile {
    /// Gives the file its whole size. Returns true if it lacked that, and may have lost its content.
    fn allocate(&mut self, bytes: u64) -> io::Result<bool>;

    /// Fills the whole buffer, or fails.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;
}

/// A file in memory, which grows as it is written.
impl RingFile for Vec<u8> {
    fn allocate(&mut self, _: u64) -> io::Result<bool> {
        Ok(self.is_empty())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let stored = self.get(offset as usize..).ok_or(io::ErrorKind::UnexpectedEof)?;
        let (known, zeros) = buffer.split_at_mut(stored.len().min(buffer.len()));
        known.copy_from_slice(&stored[..known.len()]);
        zeros.fill(0);
        Ok(())
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (start, end) = (offset as usize, offset as usize + bytes.len());
        self.resize(self.len().max(end), 0);
        self[start..end].copy_from_slice(bytes);
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Ring<File> {
    pub(crate) file: File,
    /// The start of all checksums.
    seed: u32,
    /// For each place in the file, the times of its block's records.
    spans: Vec<Option<RangeInclusive<u64>>>,
    /// Full blocks that the file lacks, oldest first.
    unwritten: VecDeque<Block>,
    current: Block,
    /// The number of bytes of `current` that the file has.
    written: usize,
}

impl<File: RingFile> Ring<File> {
    /// Continues the newest block, so that restarts use up no room. A block that cannot be read
    /// counts as empty.
    pub(crate) fn open(file: File, file_bytes: u64, seed: u32) -> Ring<File> {
        let spans = vec![None; file_bytes as usize / BLOCK_BYTES];
        let current = Block::new(seed, 0);
        let mut ring = Ring { file, seed, spans, unwritten: VecDeque::new(), current, written: 0 };
        let mut buffer = vec![0; BLOCK_BYTES];
        for place in 0..ring.spans.len() {
            let Some(block) = ring.load(place, &mut buffer) else { continue };
            ring.spans[place] = span_of(block.ends_ms());
            if block.sequence >= ring.current.sequence {
                ring.written = block.bytes.len();
                ring.current = block;
            }
        }
        ring
    }

    /// Returns the time of the record that was appended last.
    pub(crate) fn last_end_ms(&self) -> Option<u64> {
        self.current.ends_ms().last()
    }

    /// Adds a record in memory. One that no block can hold loses some of its series.
    pub(crate) fn append(&mut self, mut record: Record) {
        while !self.current.append(&record) {
            if self.current.is_empty() {
                record.truncate(record.services.len() / 2, record.routes.len() / 2);
            } else {
                self.begin_block();
            }
        }
        let place = self.place_of(&self.current);
        let known = self.spans[place].iter().flat_map(|span| [*span.start(), *span.end()]);
        self.spans[place] = span_of(known.chain([record.end_ms]));
    }

    /// Writes what the file lacks. After a failure, that stays readable, and the next call tries again.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if self.file.allocate(offset_of(self.spans.len()))? {
            self.written = 0;
        }
        while let Some(block) = self.unwritten.front() {
            let offset = offset_of(self.place_of(block));
            self.file.write_at(offset, &block.bytes)?;
            self.unwritten.pop_front();
        }
        if self.written < self.current.bytes.len() {
            let offset = offset_of(self.place_of(&self.current)) + self.written as u64;
            self.file.write_at(offset, &self.current.bytes[self.written..])?;
            self.written = self.current.bytes.len();
        }
        Ok(())
    }

    /// Visits the records that end within `times`, about in the order in which they were appended.
    pub(crate) fn read(
        &self,
        times: &RangeInclusive<u64>,
        subjects: &mut Subjects,
        mut visit: impl FnMut(&Record<usize>, &Subjects),
    ) {
        let mut visit_selected = |record: &Record<usize>, subjects: &Subjects| {
            if times.contains(&record.end_ms) {
                visit(record, subjects);
            }
        };
        let overlaps =
            |span: &RangeInclusive<u64>| span.start() <= times.end() && times.start() <= span.end();
        let mut buffer = vec![0; BLOCK_BYTES];
        let oldest = self.place_of(&self.current) + 1;
        for place in (oldest..self.spans.len()).chain(0..oldest) {
            if !self.spans[place].as_ref().is_some_and(overlaps) {
                continue;
            }
            let mut in_memory = self.unwritten.iter().chain([&self.current]);
            if let Some(block) = in_memory.find(|block| self.place_of(block) == place) {
                block.read(subjects, &mut visit_selected);
            } else if let Some(block) = self.load(place, &mut buffer) {
                block.read(subjects, &mut visit_selected);
            }
        }
    }

    fn begin_block(&mut self) {
        let next = Block::new(self.seed, self.current.sequence.wrapping_add(1));
        let place = self.place_of(&next);
        self.spans[place] = None;
        let full = std::mem::replace(&mut self.current, next);
        if std::mem::take(&mut self.written) < full.bytes.len() {
            self.unwritten.push_back(full);
        }
        // The first block has the time at which the disk filled up, which says the most.
        if self.unwritten.len() > UNWRITTEN_MAX {
            self.unwritten.remove(1);
        }
    }

    fn load(&self, place: usize, buffer: &mut [u8]) -> Option<Block> {
        self.file.read_at(offset_of(place), buffer).ok()?;
        Block::parse(self.seed, buffer).filter(|block| self.place_of(block) == place)
    }

    fn place_of(&self, block: &Block) -> usize {
        (block.sequence % self.spans.len() as u64) as usize
    }
}

fn offset_of(place: usize) -> u64 {
    (place * BLOCK_BYTES) as u64
}

fn span_of(times_ms: impl Iterator<Item = u64>) -> Option<RangeInclusive<u64>> {
    let spans = times_ms.map(|time_ms| time_ms..=time_ms);
    spans.reduce(|all, one| *all.start().min(one.start())..=*all.end().max(one.end()))
}
