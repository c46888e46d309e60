//! [`Sender`]: reads the WAL from the primary's segment files, and decides when a recovery point is due.
//!
//! It needs no login, setting or replication slot, so nothing makes the server keep WAL for it. Three
//! steps ensure that the WAL continues a recovery point without a gap:
//!
//! 1. Before the files are read, it checks the server with `pg_controldata`, and sends `Begin`. The
//!    batches from there on overlap the `pg_wal` that the point will contain.
//! 2. After the files were read, it checks that the server is still in the same run.
//! 3. Only then does the point's seal name that `Begin`, which allows the standby to use the WAL.
//!
//! A restart or a lost segment ends the [`Chain`], and the next chain needs a new recovery point.
//! Points also come due as WAL accumulates, which limits the standby's disk usage and recovery time.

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

/// The time between two batches that leave no pages waiting.
pub const BATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a server is asked again.
const RETRY: Duration = Duration::from_secs(5);

/// The longest wait before a run that keeps failing the checks is asked again. Each question starts a
/// process in the replica.
const REFUSED_RETRY_MAX: Duration = Duration::from_mins(1);

/// The longest wait after chains that ended early. Each new chain can cost the server a pause.
const RETRY_MAX: Duration = Duration::from_mins(5);

/// A chain that ends within this time has ended early.
const EARLY: Duration = Duration::from_mins(1);

/// A recovery point is due after so much WAL, or after so much time with any WAL.
const POINT_BYTES: u64 = 1 << 30;
const POINT_INTERVAL: Duration = Duration::from_hours(1);

/// Shipping stops after this much WAL without a recovery point, to protect the standby's disk.
const BYTES_MAX: u64 = 16 << 30;

/// The sending side of the WAL.
///
/// | call | when |
/// |---|---|
/// | [`Sender::check_run`] | before each scan |
/// | [`Sender::examine`] | with a listing, if [`Sender::wants_listing`] |
/// | [`Sender::before_point`] | before the instant of each point |
/// | [`Sender::after_point`] | once the writers go on, and before the point is sealed |
/// | [`Sender::point_arrived`] or [`Sender::point_failed`] | at the end of the point |
/// | [`Sender::batch`] | each [`BATCH_INTERVAL`], also during a point |
/// | [`Sender::seek_server`] | with each batch, and then [`Sender::examine`] if it returns true |
/// | [`Sender::cutoff`] | at the instant of the other files, and then batches until [`Batch::reaches`] |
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

/// A run of the server whose WAL could not be shipped when it was last asked.
#[derive(Debug)]
struct Refusal {
    run: Run,
    asked: Mono,
    wait: Duration,
}

/// A chain, and its relation to the recovery points.
#[derive(Debug)]
struct Reading {
    chain: Chain,
    opened: Mono,
    /// True once the standby was told of the chain.
    has_begun: bool,
    pending: Pending,
    /// The last recovery point that the standby has of this chain.
    point: Option<PointStart>,
}

/// The progress of the recovery point that is being made.
#[derive(Clone, Copy, Debug)]
enum Pending {
    None,
    Begun(PointStart),
    Checked(PointStart),
}

/// The state of a chain when a recovery point began.
#[derive(Clone, Copy, Debug)]
struct PointStart {
    time: Mono,
    lsn: u64,
    position: Position,
}

/// A batch that was read. It must be sent, or else the standby drops all later ones.
#[derive(Debug)]
pub struct Batch {
    position: Position,
    pages: Pages,
    time: Option<WallMs>,
    archived: Option<u64>,
}

impl Batch {
    /// Returns true if the source must advance its histories before it sends the batch.
    pub fn has_pages(&self) -> bool {
        !self.pages.bytes.is_empty()
    }

    /// Returns true if the next batch is due at once.
    pub fn has_more(&self) -> bool {
        !self.pages.is_all
    }

    /// Returns true if the standby has the WAL up to an earlier [`Sender::cutoff`] with this batch.
    pub fn reaches(&self, cutoff: u64) -> bool {
        self.pages.is_all || self.pages.lsn + self.pages.bytes.len() as u64 >= cutoff
    }

    /// `histories` are the result of [`History::advance`] for a batch with pages, and else empty.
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

    /// Returns true, once for each run, if the server is ready again after its chain has ended. A
    /// listing is then wanted at once.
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

    /// Begins to read the WAL if the server allows that. A recovery point is then due.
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

    /// Ends the chain if its run has ended, so that a scan right after a stop makes a recovery point.
    pub fn check_run(&mut self, source: &dyn Source, now: Mono) {
        self.attempt(now, |reading| reading.chain.check_files(source).map(Some));
    }

    /// Returns the server's directories if its WAL is being shipped, or else the reason why it is not.
    pub fn shipped(&self) -> Result<&Layout, Obstacle> {
        match &self.reading {
            Ok(Reading { chain, point: Some(_), .. }) => Ok(&chain.layout),
            Ok(_) => Err(Obstacle::AwaitsPoint),
            Err(obstacle) => Err(obstacle.clone()),
        }
    }

    /// Returns the server's directories if its WAL is being read, even before the first recovery point.
    pub fn layout(&self) -> Option<&Layout> {
        self.reading.as_ref().ok().map(|reading| &reading.chain.layout)
    }

    /// Returns true if the WAL needs a recovery point, whether or not a file has changed.
    pub fn is_point_due(&self, now: Mono) -> bool {
        let Ok(reading) = &self.reading else { return false };
        let Some(point) = reading.point else { return true };
        let bytes = reading.chain.lsn() - point.lsn;
        bytes >= POINT_BYTES || (bytes > 0 && now.since(point.time) >= POINT_INTERVAL)
    }

    /// Asks the server, and returns the message with which the WAL of the next recovery point begins.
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

    /// Asks the server again. Returns the name of the WAL that may continue the recovery point, for
    /// its seal.
    pub fn after_point(&mut self, source: &dyn Source, now: Mono) -> Option<String> {
        self.attempt(now, |reading| {
            let Pending::Begun(start) = reading.pending else { return Ok(None) };
            reading.chain.check_server(source)?;
            reading.pending = Pending::Checked(start);
            Ok(Some(start.position.name()))
        })
    }

    /// Notes that the standby has a new recovery point.
    pub fn point_arrived(&mut self) {
        if let Ok(reading) = &mut self.reading {
            reading.point = match std::mem::replace(&mut reading.pending, Pending::None) {
                Pending::Checked(start) => Some(start),
                Pending::None | Pending::Begun(_) => None,
            };
        }
    }

    /// Notes that the recovery point has failed. A chain without any point ends, as nothing could use it.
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

    /// Returns the current end of the shipped WAL, for [`crate::Store::write_wal_up_to`].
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

    /// Ends the chain, as is necessary if a batch cannot be sent.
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
