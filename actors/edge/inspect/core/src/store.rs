//! [`UsageStore`]: the samples that one node keeps.

use crate::block::Subjects;
use crate::excerpt::Collector;
use crate::record::Record;
use crate::ring::Ring;
use crate::{Excerpt, ExcerptRequest, Reading, RingFile, STEP_MS, Tier};
use jaco_model::{ClusterId, WallMs};
use std::io;

/// A timer may end this much before its time on the wall clock, which is adjusted.
const EARLY_MS: u64 = 1_000;

/// Returns the time until the next reading. All nodes take theirs at the multiples of the step.
pub fn pause_ms(now: WallMs) -> u64 {
    sample_time(now) + STEP_MS - now.0
}

fn sample_time(now: WallMs) -> u64 {
    (now.0 + EARLY_MS) / STEP_MS * STEP_MS
}

/// The samples of one node, in a ring for each [`Tier`].
#[derive(Debug)]
pub struct UsageStore<File> {
    fine: Ring<File>,
    coarse: Ring<File>,
    /// The coarse record whose step has not ended.
    unfinished: Option<Record>,
    /// The previous reading, with the time of its record.
    latest: Option<(u64, Reading)>,
}

impl<File: RingFile> UsageStore<File> {
    /// Continues the samples in the files, as far as they are intact and belong to this cluster.
    pub fn open(cluster: &ClusterId, mut file: impl FnMut(Tier) -> File) -> UsageStore<File> {
        let seed = crc32c::crc32c(cluster.as_str().as_bytes());
        let [fine, coarse] =
            [Tier::FINE, Tier::COARSE].map(|tier| Ring::open(file(tier), tier.file_bytes, seed));
        let unfinished = recover_unfinished(&fine, &coarse);
        UsageStore { fine, coarse, unfinished, latest: None }
    }

    /// Adds the samples of a reading. A second reading in the same step is ignored.
    ///
    /// # Errors
    /// Fails if a file cannot be written. The samples then wait in memory for a later call.
    pub fn record(&mut self, now: WallMs, reading: Reading) -> io::Result<()> {
        let end_ms = sample_time(now);
        if self.latest.as_ref().is_none_or(|(latest_ms, _)| *latest_ms != end_ms) {
            let earlier = self.latest.as_ref().map(|(_, earlier)| earlier);
            let record = Record::of(end_ms, earlier, &reading);
            self.fine.append(record.clone());
            if let Some(finished) = downsample(&mut self.unfinished, record) {
                self.coarse.append(finished);
            }
            self.latest = Some((end_ms, reading));
        }
        // The fine ring comes second, because it tells a restart that the coarse record is finished.
        self.coarse.flush().and(self.fine.flush())
    }

    /// Answers a request that has arrived at `now`.
    pub fn excerpt(&self, now: WallMs, request: &ExcerptRequest) -> Excerpt {
        let window = request.window_at(now);
        let is_coarse = window.step_ms >= Tier::COARSE.step_ms;
        let (ring, tier) =
            if is_coarse { (&self.coarse, Tier::COARSE) } else { (&self.fine, Tier::FINE) };
        // A record belongs to the point that covers its middle.
        let half_ms = tier.step_ms / 2;
        let times = window.start_ms() + half_ms + 1..=window.end.0 + half_ms;
        let mut collector = Collector::new(request, window);
        let mut collect = |record: &Record<usize>, subjects: &Subjects| {
            if let Some(point) = window.point_at(record.end_ms.saturating_sub(half_ms)) {
                collector.add(point, record, subjects);
            }
        };
        let mut subjects = Subjects::default();
        ring.read(&times, &mut subjects, &mut collect);
        if is_coarse && let Some(record) = &self.unfinished {
            let numbered = record.with_keys(|subject| subjects.position(subject.clone()));
            collect(&numbered, &subjects);
        }
        collector.finish()
    }

    /// Returns the files of [`Tier::FINE`] and [`Tier::COARSE`].
    pub fn into_files(self) -> [File; 2] {
        [self.fine.file, self.coarse.file]
    }
}

/// Adds a fine record to the coarse one of its step. Returns the coarse one of another step.
fn downsample(unfinished: &mut Option<Record>, mut record: Record) -> Option<Record> {
    record.end_ms = record.end_ms.next_multiple_of(Tier::COARSE.step_ms);
    match unfinished {
        Some(coarse) if coarse.end_ms == record.end_ms => {
            coarse.absorb(record);
            None
        }
        _ => unfinished.replace(record),
    }
}

/// Builds the coarse record again that the previous process had only in memory.
fn recover_unfinished<File: RingFile>(fine: &Ring<File>, coarse: &Ring<File>) -> Option<Record> {
    let end_ms = fine.last_end_ms()?.checked_next_multiple_of(Tier::COARSE.step_ms)?;
    if coarse.last_end_ms() == Some(end_ms) {
        return None;
    }
    let times = end_ms.saturating_sub(Tier::COARSE.step_ms - 1)..=end_ms;
    let mut unfinished = None;
    fine.read(&times, &mut Subjects::default(), |record, subjects| {
        downsample(&mut unfinished, record.with_keys(|key| subjects.list[*key].clone()));
    });
    unfinished
}
