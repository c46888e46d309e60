//! The side that reads the log, and decides when it needs a point. It stores nothing.

use crate::chain::{Chain, ready_run};
use crate::control::Run;
use crate::message::{Message, Position, Record};
use crate::tail::Pages;
use crate::{Layout, Obstacle, Source};
use jaco_kit_core::hash::splitmix64;
use jaco_kit_core::{Mono, doubled};
use jaco_model::WallMs;
use jaco_refresh::History;
use std::time::Duration;

/// The time between two rounds that leave no pages waiting.
pub const BATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a server is asked again.
const RETRY: Duration = Duration::from_secs(5);

/// The longest wait before a run that keeps failing the checks is asked again. Each question starts a
/// process in the replica.
const REFUSED_RETRY_MAX: Duration = Duration::from_secs(60);

/// The longest wait after chains that ended early. Each new chain can cost the server a pause.
const RETRY_MAX: Duration = Duration::from_secs(300);

/// A chain that ends within this time has ended early.
const EARLY: Duration = Duration::from_secs(60);

/// A point is due after so much log, or after so much time with any log.
const POINT_BYTES: u64 = 1 << 30;
const POINT_INTERVAL: Duration = Duration::from_secs(3600);

/// The log ends after so many bytes without a point, so that it does not fill the standby's disk.
const BYTES_MAX: u64 = 16 << 30;

/// The sending side of a log.
///
/// | call | when |
/// |---|---|
/// | [`Sender::check_run`] | before each look |
/// | [`Sender::examine`] | with a listing, if [`Sender::wants_listing`] |
/// | [`Sender::before_point`] | before the instant of each point |
/// | [`Sender::after_point`] | once the writers go on, and before the point is sealed |
/// | [`Sender::point_arrived`] or [`Sender::point_failed`] | at the end of the point |
/// | [`Sender::batch`] | each [`BATCH_INTERVAL`], also during a point |
/// | [`Sender::seek_server`] | with each round, and then [`Sender::examine`] if it returns true |
/// | [`Sender::cutoff`] | at the instant of the other files, and then rounds until [`Batch::reaches`] |
///
/// The messages must reach [`crate::Store::receive`] in the order of the calls.
#[derive(Debug)]
pub struct Sender {
    seed: u64,
    reading: Result<Reading, Obstacle>,
    next_attempt: Mono,
    /// The number of successive chains that have ended early.
    early_ends: u32,
    refusal: Option<Refusal>,
    lost: Option<LostServer>,
}

/// The server of a chain that has ended. Its return shows without a listing.
#[derive(Debug)]
struct LostServer {
    layout: Layout,
    sought_from: Mono,
    /// The last run that was found.
    found: Option<Run>,
}

/// A run of the server whose log could not be shipped when it was last asked.
#[derive(Debug)]
struct Refusal {
    run: Run,
    asked: Mono,
    wait: Duration,
}

/// A chain, and its relation to the points.
#[derive(Debug)]
struct Reading {
    chain: Chain,
    opened: Mono,
    /// True once the standby was told of the chain.
    has_begun: bool,
    pending: Pending,
    /// The last point that the standby has of this chain.
    point: Option<PointStart>,
}

/// The progress of the point that is being made.
#[derive(Clone, Copy, Debug)]
enum Pending {
    None,
    Begun(PointStart),
    Checked(PointStart),
}

/// The state of a chain when a point began.
#[derive(Clone, Copy, Debug)]
struct PointStart {
    time: Mono,
    lsn: u64,
    position: Position,
}

/// A round that was read. It must be sent, or else the standby drops all later ones.
#[derive(Debug)]
pub struct Batch {
    position: Position,
    pages: Pages,
    time: Option<WallMs>,
    archived: Option<u64>,
}

impl Batch {
    /// Returns true if the source must advance its histories before it sends the round.
    pub fn has_pages(&self) -> bool {
        !self.pages.bytes.is_empty()
    }

    /// Returns true if the next round is due at once.
    pub fn has_more(&self) -> bool {
        !self.pages.is_all
    }

    /// Returns true if the standby has the log up to an earlier [`Sender::cutoff`] with this round.
    pub fn reaches(&self, cutoff: u64) -> bool {
        self.pages.is_all || self.pages.lsn + self.pages.bytes.len() as u64 >= cutoff
    }

    /// `histories` are the result of [`History::advance`] for a round with pages, and else empty.
    pub fn into_message(self, histories: Vec<History>) -> Vec<u8> {
        let Pages { lsn, bytes, has_open_page, .. } = self.pages;
        let record = Record::Batch {
            lsn,
            has_open_page,
            time: self.time,
            histories,
            archived: self.archived,
        };
        Message::encode(self.position, &record, &bytes)
    }
}

impl Sender {
    /// The seed must be random.
    pub fn new(seed: u64) -> Sender {
        Sender {
            seed,
            reading: Err(Obstacle::NoDatabase),
            next_attempt: Mono(0),
            early_ends: 0,
            refusal: None,
            lost: None,
        }
    }

    pub fn wants_listing(&self, now: Mono) -> bool {
        self.reading.is_err() && now >= self.next_attempt
    }

    /// Returns true, once for each run, if the server of a log that has ended is ready. A listing is
    /// then wanted at once.
    pub fn seek_server(&mut self, source: &dyn Source, now: Mono) -> bool {
        let Some(lost) = &mut self.lost else { return false };
        if now < lost.sought_from {
            return false;
        }
        let run = ready_run(source, &lost.layout);
        if run.is_none() || run == lost.found {
            return false;
        }
        lost.found = run;
        self.next_attempt = now;
        true
    }

    /// Begins to read the log if the server allows that. A point is then due.
    pub fn examine(&mut self, source: &dyn Source, layout: Result<Layout, Obstacle>, now: Mono) {
        if !self.wants_listing(now) {
            return;
        }
        self.next_attempt = now.plus(RETRY);
        let run = layout.as_ref().ok().and_then(|layout| ready_run(source, layout));
        let earlier = self.refusal.as_ref().filter(|refusal| run.as_ref() == Some(&refusal.run));
        if earlier.is_some_and(|refusal| now.since(refusal.asked) < refusal.wait) {
            return;
        }
        let wait = earlier.map_or(RETRY, |refusal| doubled(refusal.wait, 1, REFUSED_RETRY_MAX));
        let id = splitmix64(&mut self.seed);
        let chain = layout.and_then(|layout| Chain::open(source, layout, id));
        self.refusal =
            if chain.is_ok() { None } else { run.map(|run| Refusal { run, asked: now, wait }) };
        if chain.is_ok() {
            self.lost = None;
        }
        self.reading = chain.map(|chain| Reading {
            chain,
            opened: now,
            has_begun: false,
            pending: Pending::None,
            point: None,
        });
    }

    /// Ends the log of a run that has ended, so that a look right after a stop leads to a point.
    pub fn check_run(&mut self, source: &dyn Source, now: Mono) {
        self.attempt(now, |reading| reading.chain.check_files(source).map(Some));
    }

    /// Returns the directories of a log that is shipped, or the reason why none is.
    pub fn shipped(&self) -> Result<&Layout, Obstacle> {
        match &self.reading {
            Ok(Reading { chain, point: Some(_), .. }) => Ok(&chain.layout),
            Ok(_) => Err(Obstacle::AwaitsPoint),
            Err(obstacle) => Err(obstacle.clone()),
        }
    }

    /// Returns the directories of a log that is read, also before its first point.
    pub fn layout(&self) -> Option<&Layout> {
        self.reading.as_ref().ok().map(|reading| &reading.chain.layout)
    }

    /// Returns true if the log needs a point, whether or not a file has changed.
    pub fn is_point_due(&self, now: Mono) -> bool {
        let Ok(reading) = &self.reading else { return false };
        let Some(point) = reading.point else { return true };
        let bytes = reading.chain.lsn() - point.lsn;
        bytes >= POINT_BYTES || (bytes > 0 && now.since(point.time) >= POINT_INTERVAL)
    }

    /// Asks the server, and returns the message with which the log of the next point begins.
    pub fn before_point(&mut self, source: &dyn Source, now: Mono) -> Option<Vec<u8>> {
        self.attempt(now, |reading| {
            reading.chain.check_server(source)?;
            if !reading.has_begun {
                // The filling may have taken hours since the chain was opened.
                reading.chain.skip_to_end(source)?;
                reading.has_begun = true;
            }
            let lsn = reading.chain.lsn();
            let position = reading.chain.position();
            reading.pending = Pending::Begun(PointStart { time: now, lsn, position });
            Ok(Some(reading.chain.begin()))
        })
    }

    /// Asks the server again. Returns the name of the log that may continue the point, for its seal.
    pub fn after_point(&mut self, source: &dyn Source, now: Mono) -> Option<String> {
        self.attempt(now, |reading| {
            let Pending::Begun(start) = reading.pending else { return Ok(None) };
            reading.chain.check_server(source)?;
            reading.pending = Pending::Checked(start);
            Ok(Some(start.position.name()))
        })
    }

    /// Notes that the standby has a new point.
    pub fn point_arrived(&mut self) {
        if let Ok(reading) = &mut self.reading {
            reading.point = match std::mem::replace(&mut reading.pending, Pending::None) {
                Pending::Checked(start) => Some(start),
                Pending::None | Pending::Begun(_) => None,
            };
        }
    }

    /// Notes that the point has failed. A log without any point ends, because nothing could use it.
    ///
    /// That is no early end: the source spaces failed points, and the next one needs a chain.
    pub fn point_failed(&mut self, now: Mono) {
        let Ok(reading) = &mut self.reading else { return };
        reading.pending = Pending::None;
        if reading.has_begun && reading.point.is_none() {
            self.next_attempt = now;
            self.reading = Err(Obstacle::AwaitsPoint);
        }
    }

    /// Returns the present end of a log that is shipped, for [`crate::Store::write_wal_up_to`].
    pub fn cutoff(&mut self, source: &dyn Source, now: Mono) -> Option<u64> {
        self.attempt(now, |reading| {
            if reading.point.is_none() {
                return Ok(None);
            }
            reading.chain.present_end(source).map(Some)
        })
    }

    /// Reads the new pages. `time` is a cluster time from before this call.
    pub fn batch(&mut self, source: &dyn Source, time: WallMs, now: Mono) -> Option<Batch> {
        self.attempt(now, |reading| {
            if !reading.has_begun {
                return Ok(None);
            }
            let lsn = reading.chain.lsn();
            if reading.point.is_some_and(|point| lsn - point.lsn >= BYTES_MAX) {
                return Err(Obstacle::TooLong);
            }
            // It is read first, so that the pages reach the end of each archived segment.
            let archived = reading.chain.archived(source);
            let pages = reading.chain.read(source)?;
            let archived = if pages.is_all { archived } else { None };
            let time = pages.is_all.then_some(time);
            Ok(Some(Batch { position: reading.chain.take_position(), pages, time, archived }))
        })
    }

    /// Performs a step of the chain, if there is one, and ends the chain if the step fails.
    fn attempt<T>(
        &mut self,
        now: Mono,
        step: impl FnOnce(&mut Reading) -> Result<Option<T>, Obstacle>,
    ) -> Option<T> {
        let reading = self.reading.as_mut().ok()?;
        step(reading).unwrap_or_else(|obstacle| {
            self.end(obstacle, now);
            None
        })
    }

    /// Ends the chain, as is necessary if a round cannot be sent.
    pub fn end(&mut self, obstacle: Obstacle, now: Mono) {
        let Ok(reading) = &self.reading else { return };
        let is_early = reading.point.is_none() || now.since(reading.opened) < EARLY;
        self.early_ends = if is_early { self.early_ends.saturating_add(1) } else { 0 };
        let wait = match self.early_ends {
            0 | 1 => Duration::ZERO,
            ends => doubled(RETRY, ends - 2, RETRY_MAX),
        };
        self.next_attempt = now.plus(wait);
        let layout = reading.chain.layout.clone();
        self.lost = Some(LostServer { layout, sought_from: self.next_attempt, found: None });
        self.reading = Err(obstacle);
    }
}
