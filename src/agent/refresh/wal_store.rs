//! Runs [`WalStoreAgent`] on the real disk of a standby's node.

use super::standby_agent::with_standby_advice;
use super::wal::{PIECE_BYTES, StreamDirectory};
use super::work;
use crate::daemon::{Connection, Daemon};
use jaco_kit::Stopwatch;
use jaco_model::Fault;
use jaco_refresh::Ledger;
use jaco_standby::{WalStoreAgent, WalStoreFiles};
use jaco_wal::StreamFiles;
use jaco_wire::agent::{Request, StandbyState, WalReply};
use std::path::Path;

/// A bulk load never lets the pipe run empty, and is confirmed after this many frames.
const FRAMES_PER_SYNC_MAX: usize = 64;

/// Takes one stream after the other. Returns once the copies have diverged.
pub(crate) fn store_wal(daemon: &Daemon, work: &Path) -> Result<StandbyState, Fault> {
    take_streams(daemon, work).map_err(with_standby_advice)
}

fn take_streams(daemon: &Daemon, work: &Path) -> Result<StandbyState, Fault> {
    let mut files = WorkFiles { work, stream: StreamDirectory::lock(work)? };
    let mut agent = WalStoreAgent::open(&mut files, PIECE_BYTES)?;
    let clock = Stopwatch::start();
    loop {
        let pipe = daemon.connect()?;
        let resume = agent.connect(&mut files)?;
        pipe.send(&Request::Pipe, &[])?;
        reply(&pipe, WalReply::Ready(resume));
        let mut frames = pipe.frames();
        let mut n_unsynced = 0;
        while let Ok(((), frame)) = frames.receive() {
            if let Some(diverged) = agent.receive(&frame, &mut files)? {
                return Ok(diverged);
            }
            n_unsynced += 1;
            // One sync serves all frames that have arrived, as in a group commit.
            if frames.has_input() && n_unsynced < FRAMES_PER_SYNC_MAX {
                continue;
            }
            n_unsynced = 0;
            if let Some(confirmation) = agent.confirm(&mut files, clock.elapsed())? {
                reply(&pipe, WalReply::Confirmed(confirmation));
            }
        }
    }
}

fn reply(pipe: &Connection, reply: WalReply) {
    // The next read finds that the pipe has closed.
    let _ = pipe.send(&reply, &[]);
}

struct WorkFiles<'a> {
    work: &'a Path,
    stream: StreamDirectory,
}

impl WalStoreFiles for WorkFiles<'_> {
    fn stream(&mut self) -> &mut dyn StreamFiles {
        &mut self.stream
    }

    fn has_journal(&self) -> Result<bool, Fault> {
        work::has_journal(self.work)
    }

    fn read_ledger(&self) -> Result<Ledger, Fault> {
        work::read_ledger(self.work)
    }
}
