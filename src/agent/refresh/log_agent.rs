//! The log's agent on a standby's node, which stores and confirms what a tap streams (ADR 0100).
//!
//! Commits wait for it, so it shares no lock and no pipe with the agent that takes the points. It only
//! reads that agent's ledger.

use super::standby_agent::with_standby_advice;
use super::wal::{PIECE_BYTES, StreamDirectory, streamed_point};
use super::work;
use crate::daemon::{Connection, Daemon, Frames};
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use jaco_refresh::{History, Ledger};
use jaco_wal::{Received, StreamStore, Watermark};
use jaco_wire::agent::{LogReply, Request, StandbyState};
use std::path::Path;
use std::time::Duration;

/// The shortest time between two readings of the ledger.
const LEDGER_INTERVAL: Duration = Duration::from_millis(200);

/// A bulk load never lets the pipe run empty, and is confirmed after this many frames.
const FRAMES_PER_SYNC_MAX: usize = 64;

/// Takes one stream after the other. Returns once the copies have diverged.
pub(crate) fn keep_log(daemon: &Daemon, work: &Path) -> Result<StandbyState, Fault> {
    LogAgent::open(work).and_then(|agent| agent.run(daemon)).map_err(with_standby_advice)
}

struct LogAgent<'a> {
    work: &'a Path,
    files: StreamDirectory,
    store: StreamStore,
    ledger: Ledger,
    since_ledger: Stopwatch,
}

/// The reason why a stream has ended.
#[derive(PartialEq)]
enum Ending {
    Closed,
    OlderSource,
}

impl LogAgent<'_> {
    fn open(work: &Path) -> Result<LogAgent<'_>, Fault> {
        let mut files = StreamDirectory::lock(work)?;
        let store = StreamStore::open(&mut files, PIECE_BYTES)?;
        let ledger = Ledger::default();
        Ok(LogAgent { work, files, store, ledger, since_ledger: Stopwatch::start() })
    }

    fn run(mut self, daemon: &Daemon) -> Result<StandbyState, Fault> {
        while self.take_stream(&daemon.connect()?)? == Ending::Closed {}
        let reached = Watermark::read(&self.files)?.time().unwrap_or_default();
        let time = self.ledger.point().map_or(reached, |point| point.time_with_log(reached));
        let log_time = (reached > time).then_some(reached);
        Ok(StandbyState::Diverged { time, log_time, reason: History::older_data() })
    }

    fn take_stream(&mut self, pipe: &Connection) -> Result<Ending, Fault> {
        self.follow_ledger()?;
        pipe.send(&Request::Pipe, &[])?;
        reply(pipe, LogReply::Ready(self.store.connect()));
        let mut frames = pipe.frames();
        loop {
            if let Some(ending) = self.take_waiting_frames(&mut frames)? {
                return Ok(ending);
            }
            if self.since_ledger.elapsed() >= LEDGER_INTERVAL {
                self.follow_ledger()?;
            }
            if let Some(confirmation) = self.store.confirm(&mut self.files)? {
                reply(pipe, LogReply::Confirmed(confirmation));
            }
        }
    }

    /// Waits for a frame, and also takes those that have arrived behind it.
    fn take_waiting_frames(&mut self, frames: &mut Frames<'_>) -> Result<Option<Ending>, Fault> {
        for _ in 0..FRAMES_PER_SYNC_MAX {
            let Ok(((), frame)) = frames.receive() else { return Ok(Some(Ending::Closed)) };
            match self.store.receive(&frame, &mut self.files)? {
                Received::Taken => {}
                // On a full disk, only this makes room for the stream.
                Received::Begun => self.follow_ledger()?,
                Received::OlderSource => return Ok(Some(Ending::OlderSource)),
            }
            if !frames.has_input() {
                break;
            }
        }
        Ok(None)
    }

    fn follow_ledger(&mut self) -> Result<(), Fault> {
        // In this order, a point that is applied meanwhile is seen in one of the two.
        let has_journal = work::has_journal(self.work)?;
        self.ledger = work::read_ledger(self.work)?;
        self.since_ledger = Stopwatch::start();
        let is_whole = matches!(self.ledger.state(), StandbyState::Whole { .. });
        self.store.point = if is_whole { streamed_point(&self.ledger) } else { None };
        // Copies that have diverged confirm no commit, but have yet to get their log.
        let is_filling = self.ledger.state() == StandbyState::Filling;
        if !has_journal && (is_whole || is_filling) {
            self.store.trim(&mut self.files)?;
        }
        Ok(())
    }
}

fn reply(pipe: &Connection, reply: LogReply) {
    // The next read finds that the pipe has closed.
    let _ = pipe.send(&reply, &[]);
}
