//! Notes of the ages of this node's standbys, by which `auto` can act after a restart of the daemon.

use super::{Held, lock, now};
use crate::volumes::Volumes;
use jaco_kit::task;
use jaco_model::{Fault, WallMs};
use jaco_state::State;
use jaco_volumes_core::{AgeNote, primary_lost_since, standby_at};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::sleep;

/// The next daemon takes a standby for older than it is by at most this time.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);

/// The age of one standby.
#[derive(Serialize, Deserialize)]
struct Note {
    standby: u64,
    /// The monotonic clock begins anew with each boot.
    boot_id: String,
    age: AgeNote,
}

/// Tells the memory of a standby about each loss and return of its primary.
pub(super) async fn watch_primary(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> Infallible {
    loop {
        let seen = observe_primary(volumes, id, held);
        volumes.until(|state| lost_since(state, id) != seen).await;
    }
}

fn observe_primary(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> Option<WallMs> {
    let since = lost_since(&volumes.state(), id);
    lock(held).tracker.freshness.observe_primary(since, now());
    since
}

fn lost_since(state: &State, id: u64) -> Option<WallMs> {
    primary_lost_since(state, standby_at(state, id)?.0)
}

/// Writes the note of a standby whenever it has changed.
pub(super) async fn keep_note(volumes: &Volumes, id: u64, held: &Mutex<Held>) -> Infallible {
    let Some(boot_id) = task::blocking(jaco_kit::boot_id).await else {
        return std::future::pending().await;
    };
    let mut written = None;
    loop {
        sleep(WRITE_INTERVAL).await;
        let Some(age) = present_age(held) else { continue };
        if written == Some(age) {
            continue;
        }
        let note = Note { standby: id, boot_id: boot_id.clone(), age };
        let content = serde_json::to_vec(&note).expect("records always serialise");
        match volumes.standby_ages.write(&id.to_string(), content).await {
            Ok(()) => written = Some(age),
            // An earlier note only makes the standby look older.
            Err(fault) => tracing::debug!(id, %fault, "cannot note the age of a standby"),
        }
    }
}

fn present_age(held: &Mutex<Held>) -> Option<AgeNote> {
    let held = lock(held);
    held.tracker.freshness.note(held.tracker.as_of?)
}

/// Learns the age from an earlier daemon of this boot. An agent has found the time `as_of`.
pub(super) async fn recall(volumes: &Volumes, id: u64, held: &Mutex<Held>, as_of: WallMs) {
    let noted = volumes.standby_ages.read::<Note>(&id.to_string()).await;
    let boot_id = task::blocking(jaco_kit::boot_id).await;
    observe_primary(volumes, id, held);
    match noted {
        Ok(Some(note)) if note.standby == id && Some(&note.boot_id) == boot_id.as_ref() => {
            lock(held).tracker.freshness.recall(&note.age, as_of);
        }
        Ok(_) => {}
        // Without its note, the standby only looks older.
        Err(fault) => tracing::warn!(id, %fault, "cannot read the age of a standby"),
    }
}

pub(super) async fn forget(volumes: &Volumes, id: u64) -> Result<(), Fault> {
    volumes.standby_ages.remove(&id.to_string()).await
}
