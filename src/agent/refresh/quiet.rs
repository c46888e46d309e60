//! Repeats the attempts at a quiet point within one look, and measures their cost.

use super::source_agent::SourceAgent;
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use jaco_refresh::{Attempt, Effort, EntryPath, QuietPoint, Selection};
use jaco_wire::agent::{LogMark, Look};
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// After this time, an entry that has just changed can be still.
const RETRY: Duration = Duration::from_millis(30);

/// The result of the attempts of one look.
pub(super) enum Attempted {
    /// The standby has all but the seal. A point of the files only has a mark, unless the log has ended.
    Sent(Option<LogMark>),
    /// This entry has failed the last attempt.
    Busy(EntryPath),
}

/// `logged` are the directories that the point leaves to their log.
pub(super) fn attempt(
    agent: &mut SourceAgent<'_>,
    mut point: QuietPoint,
    logged: &[EntryPath],
    look: &Look,
) -> Result<Attempted, Fault> {
    let SourceAgent { side, source, log, peer, listing_time, streamed, .. } = agent;
    let source = Selection::outside(source, streamed.aside.as_ref());
    let meter = Meter::start();
    let mut first_failure: Option<Stopwatch> = None;
    let is_files_only = point.is_files_only();
    loop {
        let mut mark = None;
        let mut take_mark = || {
            if is_files_only {
                mark = log.mark();
            }
        };
        let (busy, listing) = match side.attempt(&point, &source, &mut take_mark, *peer)? {
            Attempt::Sent => return Ok(Attempted::Sent(mark)),
            Attempt::Disturbed(path) => (path, None),
            Attempt::Outdated(path, listing) => (path, Some(listing)),
        };
        // On a slow disk, the flush of the backlog would leave no time for a second attempt.
        let elapsed = first_failure.get_or_insert_with(Stopwatch::start).elapsed();
        let effort = Effort { elapsed, ..meter.effort() };
        // A log that waits for its point protects nothing meanwhile.
        if look.is_forced || side.is_unprepared(look.now) || !effort.allows_attempt(*listing_time) {
            return Ok(Attempted::Busy(busy));
        }
        match listing {
            Some(listing) => point = side.begin_quiet(listing, logged)?,
            None => std::thread::park_timeout(RETRY),
        }
        if point.is_files_only() != is_files_only {
            return Ok(Attempted::Busy(busy));
        }
    }
}

/// A stopwatch that also counts the agent's time on a processor.
pub(super) struct Meter {
    since: Stopwatch,
    processor: Duration,
}

impl Meter {
    pub(super) fn start() -> Meter {
        Meter { since: Stopwatch::start(), processor: processor_time() }
    }

    pub(super) fn effort(&self) -> Effort {
        let processor = processor_time().saturating_sub(self.processor);
        Effort { processor, elapsed: self.since.elapsed() }
    }
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}
