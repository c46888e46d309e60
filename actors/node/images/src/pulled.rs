//! Removes the images that this node has pulled, once no kept revision uses them.
//!
//! The engine does not record who has pulled an image, so each pull is first noted in a file. An
//! image without a note is never removed.

use crate::Images;
use jaco_kit::{Clock, task};
use jaco_model::Millis;
use jaco_model::entity::{ImagePin, Trigger};
use jaco_state::State;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

const SWEEP_INTERVAL: Millis = Millis::secs(10);
/// The time for which an image outlasts its use, so that an apply right after a delete finds it.
const AFTER_USE: Millis = Millis::secs(30);
/// The time for which an image that an apply has pulled waits for its revision.
const BEFORE_USE: Millis = Millis::secs(3_600);
/// The delay after a removal has failed, as it does while a foreign container uses the image.
const RETRY_DELAY: Millis = Millis::secs(600);

/// The noted images by `repository@digest`, each with the time since boot until which it stays.
#[derive(Debug, Default)]
pub(crate) struct PulledImages(BTreeMap<String, u64>);

impl PulledImages {
    fn keep(&mut self, exact: String, now: u64, time: Millis) {
        self.0.insert(exact, now + time.0);
    }

    /// Returns the images to remove. They are due again later unless they are forgotten.
    fn due(&mut self, now: u64, is_used: impl Fn(&str) -> bool) -> Vec<String> {
        let mut due = Vec::new();
        for (exact, until) in &mut self.0 {
            if is_used(exact) {
                *until = now + AFTER_USE.0;
            } else if *until <= now {
                *until = now + RETRY_DELAY.0;
                due.push(exact.clone());
            }
        }
        due
    }
}

impl Images {
    /// Notes an image that is about to be pulled, unless the engine has it already.
    pub(crate) async fn note_pulled(&self, pin: &ImagePin) {
        let exact = pin.exact_name();
        if pin.local || !matches!(self.find(&exact).await, Ok(None)) {
            return;
        }
        let time = if is_used(&self.state(), &exact) { AFTER_USE } else { BEFORE_USE };
        let mut pulled = self.pulled.lock().await;
        pulled.keep(exact.clone(), Clock::since_boot(), time);
        let directory = self.notes_dir.clone();
        if let Err(error) = task::blocking(move || write_note(&directory, &exact)).await {
            tracing::warn!(%error, "cannot note a pulled image for its later removal");
        }
    }

    /// Removes unused images for as long as the daemon runs.
    pub async fn remove_unused(&self) {
        let directory = self.notes_dir.clone();
        for exact in task::blocking(move || read_notes(&directory)).await {
            self.pulled.lock().await.keep(exact, Clock::since_boot(), AFTER_USE);
        }
        loop {
            tokio::time::sleep(SWEEP_INTERVAL.std()).await;
            // Before a member has caught up, its state may lack revisions.
            if self.cluster.me().is_some() {
                self.sweep().await;
            }
        }
    }

    async fn sweep(&self) {
        let state = self.state();
        let due = self.pulled.lock().await.due(Clock::since_boot(), |exact| is_used(&state, exact));
        for exact in due {
            let Ok(engine) = self.engine().await else { return };
            // The lock keeps a new pull of the image from losing its note.
            let mut pulled = self.pulled.lock().await;
            if is_used(&self.state(), &exact) {
                continue;
            }
            if let Err(fault) = engine.remove_pulled(&exact).await {
                tracing::debug!(image = exact, fault.message, "cannot remove an unused image yet");
                continue;
            }
            pulled.0.remove(&exact);
            let note = note_path(&self.notes_dir, &exact);
            // A note that stays is removed after the next start.
            let _ = task::blocking(move || fs::remove_file(note)).await;
        }
    }
}

/// No revision pins the image of a disabled service, so it stays while `jaco run` has a record of it.
fn is_used(state: &State, exact: &str) -> bool {
    let digest = exact.rsplit('@').next().unwrap_or(exact);
    let mut one_offs = state.runs.values().filter(|run| matches!(run.trigger, Trigger::Command));
    !state.image_users(digest).is_empty() || one_offs.any(|run| run.image.digest == digest)
}

fn note_path(directory: &Path, exact: &str) -> PathBuf {
    directory.join(blake3::hash(exact.as_bytes()).to_hex().as_str())
}

fn write_note(directory: &Path, exact: &str) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    fs::write(note_path(directory, exact), exact)
}

/// Skips a note that a crash has cut short, because it may name another image.
fn read_notes(directory: &Path) -> Vec<String> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    let whole = files.filter_map(|file| {
        let exact = fs::read_to_string(file.path()).ok()?;
        (note_path(directory, &exact) == file.path()).then_some(exact)
    });
    whole.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_goes_soon_after_its_use_and_a_failed_removal_is_repeated() {
        let mut pulled = PulledImages::default();
        for exact in ["used", "awaited"] {
            pulled.keep(exact.to_owned(), 0, BEFORE_USE);
        }
        assert!(pulled.due(0, |exact| exact == "used").is_empty());
        assert!(pulled.due(AFTER_USE.0 - 1, |_| false).is_empty());
        assert_eq!(pulled.due(AFTER_USE.0, |_| false), ["used"]);
        assert!(pulled.due(RETRY_DELAY.0, |_| false).is_empty());
        assert_eq!(pulled.due(BEFORE_USE.0, |_| false), ["awaited", "used"]);
        assert!(pulled.due(2 * BEFORE_USE.0, |_| true).is_empty());
    }
}
