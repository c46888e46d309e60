//! Reads files on several threads, and updates their hashes in an index.
//!
//! The sender reads the source and sends the blocks that differ. The receiver reads the files of the
//! copy that are in doubt, and sends nothing.

use crate::blocks::{BLOCK_BYTES, Key, SEGMENT_BYTES, Segment, ZEROS};
use crate::index::{Index, IndexEntry};
use crate::listing::Listing;
use crate::message::Batch;
use crate::record::Record;
use crate::{Change, Files, Listed, OpenFile, Pipe};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::PassKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// A read stays in the processor's cache until it is hashed and compressed.
const READ_BYTES: usize = 16 * BLOCK_BYTES;

/// A thread reports its progress after this many bytes, even if no block has differed.
const REPORT_BYTES: u64 = 32 << 20;

/// The circumstances of one reading.
pub(crate) struct Reading<'a> {
    pub(crate) files: &'a dyn Files,
    /// In a recovery point, a file that differs from its listing is an error, and no stamp becomes
    /// trusted.
    pub(crate) kind: PassKind,
    pub(crate) pipe: Option<&'a dyn Pipe>,
}

/// The result of reading one file.
#[derive(Default)]
struct Outcome {
    has_differed: AtomicBool,
    is_trusted: AtomicBool,
}

/// A file that the first of its jobs opens, and the last one closes.
struct SharedFile<'a> {
    listed: &'a Listed,
    outcome: &'a Outcome,
    opened: OnceLock<Opened<'a>>,
}

/// `None` if the file is gone.
type Opened<'a> = Result<Option<Box<dyn OpenFile + 'a>>, Fault>;

/// One segment of a file.
struct Job<'a> {
    file: Arc<SharedFile<'a>>,
    offset: u64,
    segment: &'a mut Segment,
}

impl<'a> Reading<'a> {
    /// Reads the files that are due. The index must have the paths and sizes of the listing.
    pub(crate) fn run(
        &self,
        index: &mut Index,
        listing: &Listing,
        is_due: impl Fn(&Listed, &IndexEntry) -> bool + Sync,
    ) -> Result<(), Fault> {
        let outcomes = Vec::from_iter(listing.entries.iter().map(|_| Outcome::default()));
        let key = index.key;
        let files = listing.entries.iter().zip(index.entries.values_mut()).zip(&outcomes);
        let due = files.filter(|((listed, entry), _)| is_due(listed, entry));
        let jobs = due.flat_map(|((listed, entry), outcome)| {
            let file = Arc::new(SharedFile { listed, outcome, opened: OnceLock::new() });
            let segments = entry.blocks.segments_mut();
            segments.map(move |(offset, segment)| Job { file: Arc::clone(&file), offset, segment })
        });
        self.perform(key, jobs)?;
        let files = listing.entries.iter().zip(index.entries.values_mut()).zip(&outcomes);
        for ((listed, entry), outcome) in files {
            if outcome.has_differed.load(Ordering::Relaxed) {
                entry.note_write();
            }
            if outcome.is_trusted.load(Ordering::Relaxed) {
                entry.origin.stamp = Some(listed.stamp_after_reading());
            }
        }
        Ok(())
    }

    /// Performs the jobs on all threads. After a failure no further job begins.
    fn perform<'job>(
        &self,
        key: Key,
        jobs: impl Iterator<Item = Job<'job>> + Send,
    ) -> Result<(), Fault>
    where
        'a: 'job,
    {
        let queue = Mutex::new(Some(jobs));
        let locked = || queue.lock().unwrap_or_else(PoisonError::into_inner);
        let next = || locked().as_mut()?.next();
        self.files.in_parallel(&|| {
            let batch = self.pipe.map(|pipe| Batch::new(move |message| pipe.send(message)));
            let mut worker = Worker { key, batch, buffer: vec![0; READ_BYTES], unreported: 0 };
            while let Some(job) = next() {
                if let Err(fault) = self.perform_one(&mut worker, job) {
                    *locked() = None;
                    return Err(fault);
                }
            }
            worker.flush()
        })
    }

    fn perform_one<'job>(&self, worker: &mut Worker<'_>, mut job: Job<'job>) -> Result<(), Fault>
    where
        'a: 'job,
    {
        let shared = Arc::clone(&job.file);
        let listed = shared.listed;
        let length = SEGMENT_BYTES.min(listed.size - job.offset);
        let opened = shared.opened.get_or_init(|| self.open(listed, shared.outcome));
        let opened = opened.as_ref().map_err(Fault::clone)?.as_deref();
        if let Some(file) = opened {
            worker.compare(&mut job, file, length)?;
        }
        if self.kind == PassKind::Point {
            let stamp = opened.map(|file| file.stamp()).transpose()?;
            if stamp != Some(listed.stamp) {
                return Err(foreign_writer(&listed.path.shown(self.files.parts())));
            }
        }
        // The holes of a file are spread evenly over its segments.
        let share =
            |end: u64| u128::from(listed.data_bytes) * u128::from(end) / u128::from(listed.size);
        worker.report((share(job.offset + length) - share(job.offset)) as u64)
    }

    /// Opens a file. Its stamp is trusted after the stat, the flush and the read, in this order.
    fn open(&self, listed: &Listed, outcome: &Outcome) -> Opened<'a> {
        let Some(file) = self.files.open(&listed.path)? else { return Ok(None) };
        // A recovery point does not flush, because the service would wait for it.
        let is_candidate = self.kind == PassKind::Live && listed.is_settled;
        if is_candidate && file.stamp()? == listed.stamp && file.flush()? {
            outcome.is_trusted.store(true, Ordering::Relaxed);
        }
        Ok(Some(file))
    }
}

/// The state of one thread.
struct Worker<'a> {
    key: Key,
    batch: Option<Batch<'a>>,
    buffer: Vec<u8>,
    /// The bytes that were compared since the last flush.
    unreported: u64,
}

/// The result of comparing one block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Difference {
    Equal,
    Zeros,
    Contents,
}

impl Worker<'_> {
    fn compare(
        &mut self,
        job: &mut Job<'_>,
        file: &dyn OpenFile,
        length: u64,
    ) -> Result<(), Fault> {
        if job.segment.is_zeros() && file.is_hole(job.offset, length) {
            return Ok(());
        }
        for start in (0..length as usize).step_by(READ_BYTES) {
            let offset = job.offset + start as u64;
            let bytes = &mut self.buffer[..READ_BYTES.min(length as usize - start)];
            let is_hole = file.is_hole(offset, bytes.len() as u64);
            let filled = if is_hole { 0 } else { file.read(offset, bytes)? };
            // The file may have shrunk since it was listed.
            bytes[filled..].fill(0);
            let differences = update(job.segment, start / BLOCK_BYTES, bytes, &self.key);
            if differences.iter().all(|difference| *difference == Difference::Equal) {
                continue;
            }
            job.file.outcome.has_differed.store(true, Ordering::Relaxed);
            if let Some(batch) = &mut self.batch {
                push_runs(batch, job.file.listed, offset, bytes, &differences)?;
            }
        }
        Ok(())
    }

    fn report(&mut self, bytes: u64) -> Result<(), Fault> {
        let Some(batch) = &mut self.batch else { return Ok(()) };
        batch.push(&Record::Compared(bytes))?;
        self.unreported += bytes;
        if self.unreported >= REPORT_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.unreported = 0;
        self.batch.as_mut().map_or(Ok(()), Batch::flush)
    }
}

/// Stores the hashes of consecutive blocks, and returns the difference of each.
fn update(segment: &mut Segment, first: usize, bytes: &[u8], key: &Key) -> Vec<Difference> {
    let mut differences = Vec::with_capacity(READ_BYTES / BLOCK_BYTES);
    for (position, block) in (first..).zip(bytes.chunks(BLOCK_BYTES)) {
        let hash = key.hash(block);
        if hash == segment.get(position) {
            differences.push(Difference::Equal);
            continue;
        }
        segment.set(position, hash);
        differences.push(if hash == ZEROS { Difference::Zeros } else { Difference::Contents });
    }
    differences
}

/// Adds one change for each run of blocks that differ in the same way.
fn push_runs(
    batch: &mut Batch<'_>,
    listed: &Listed,
    mut offset: u64,
    mut rest: &[u8],
    differences: &[Difference],
) -> Result<(), Fault> {
    for run in differences.chunk_by(|one, other| one == other) {
        let (bytes, later) = rest.split_at(rest.len().min(run.len() * BLOCK_BYTES));
        let length = bytes.len() as u64;
        let change = match run[0] {
            Difference::Equal => None,
            Difference::Zeros => Some(Change::Punch { offset, length }),
            Difference::Contents => Some(Change::Write { offset, bytes }),
        };
        if let Some(change) = change {
            batch.push(&Record::Change(listed.path.clone(), change))?;
        }
        offset += length;
        rest = later;
    }
    Ok(())
}

fn foreign_writer(shown: &str) -> Fault {
    let message = format!("{shown} has changed while no service could write to it");
    Fault::new(ErrorCode::ForeignWriter, message)
        .with("hint", "stop the program that writes to this file, and try again")
}
