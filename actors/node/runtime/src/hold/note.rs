//! The notes of holds in the runtime directory, and their enforcement without the daemon.
//!
//! A note exists from before the pause or stop until the containers run again. It is not synced: it
//! must outlast the daemon, and a reboot ends every pause.

use super::frozen_exec::without_deadlock;
use crate::engine::Engine;
use crate::lease_watchdog::Watchdog;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use jaco_kit::Clock;
use jaco_runtime_core::HeldRuns;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};
use tokio::time::sleep;

const CHECK_EVERY: Duration = Duration::from_millis(100);
const RETRY_EVERY: Duration = Duration::from_millis(500);
/// Milliseconds after the deadline in which a container that stops late is still started.
const START_WITHIN_MS: u64 = 600_000;

/// The containers of one hold, and the time at which they must go on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(super) id: u64,
    pub(super) is_stop: bool,
    /// By [`Clock::since_boot`].
    pub(super) deadline: u64,
    pub(super) runs: HeldRuns,
}

/// A directory with one file for each note, so that daemon and watchdog never write the same file.
#[derive(Debug)]
pub(crate) struct Notes(pub(crate) PathBuf);

impl Notes {
    pub(super) fn write(&self, note: &Note) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        let next = self.path(note.id).with_extension("next");
        fs::write(&next, serde_json::to_vec(note)?)?;
        fs::rename(next, self.path(note.id))
    }

    pub(crate) fn all(&self) -> Vec<Note> {
        let paths = fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path());
        let whole =
            paths.filter(|path| path.extension().is_some_and(|extension| extension == "json"));
        whole.filter_map(|path| serde_json::from_slice(&fs::read(path).ok()?).ok()).collect()
    }

    pub(super) fn remove(&self, id: u64) {
        // The other process may have removed it.
        let _ = fs::remove_file(self.path(id));
    }

    fn path(&self, id: u64) -> PathBuf {
        self.0.join(format!("{id}.json"))
    }
}

impl Watchdog {
    /// Ends each hold whose deadline passes.
    pub(crate) async fn end_overdue_holds(&self) -> ! {
        let mut seen = BTreeSet::new();
        let mut ending = FuturesUnordered::new();
        loop {
            for note in self.notes().all() {
                if note.deadline <= Clock::since_boot() && seen.insert(note.id) {
                    ending.push(async move { self.end_hold(&note).await });
                }
            }
            tokio::select! {
                Some(()) = ending.next() => {}
                () = sleep(CHECK_EVERY) => {}
            }
        }
    }

    /// Unpauses or starts the containers, waiting for the engine if need be, and removes the note.
    pub(super) async fn end_hold(&self, note: &Note) {
        let notes = self.notes();
        let mut was_done = false;
        while notes.path(note.id).try_exists().unwrap_or(true) {
            let is_late = Clock::since_boot().saturating_sub(note.deadline) > START_WITHIN_MS;
            let is_done = (note.is_stop && is_late) || self.resume_containers(note).await;
            // An engine that has hung may carry out a pause after it has answered an inspection.
            if was_done && is_done {
                return notes.remove(note.id);
            }
            was_done = is_done;
            sleep(RETRY_EVERY).await;
        }
    }

    /// Returns true if nothing was left to do. A failure is tried again at the next call.
    async fn resume_containers(&self, note: &Note) -> bool {
        let Ok(engine) = Engine::connect(self.docker_host()).await else { return false };
        let resumed = note.runs.keys().map(async |id| {
            let resume = self.resume_container(&engine, note, id);
            if note.is_stop {
                return resume.await;
            }
            // An unpause of a dead daemon may be pending. Then an inspection gets no answer either.
            without_deadlock(id, resume).await
        });
        join_all(resumed).await.into_iter().all(|is_done| is_done)
    }

    async fn resume_container(&self, engine: &Engine, note: &Note, id: &str) -> bool {
        let Ok(found) = engine.inspect(id).await else { return false };
        let Some(found) = found else { return true };
        let is_held_run = note.runs.get(id) == Some(&found.started_at_ms);
        if !is_held_run {
            return true;
        }
        if !note.is_stop {
            if found.paused {
                let _ = engine.query_client().unpause_container(id).await;
            }
            return !found.paused;
        }
        if self.has_lease_expired(id) {
            return true;
        }
        // One that still runs may be shutting down.
        if !found.running {
            let _ = engine.request_start(id).await;
        }
        false
    }
}
