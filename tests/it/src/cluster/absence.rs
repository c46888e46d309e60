//! Measures how long each daemon of a cluster fails to answer, as its peers would notice it.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use jaco_lab::Engine;

use crate::pause::pause;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time for which a daemon must answer before its absence is over. Peers probe twice a second, and
/// must reconnect first.
const BACK_AFTER: Duration = Duration::from_millis(1_500);

/// Runs `work`, and also returns the longest absence of the daemon behind each socket.
pub(crate) fn with_absences<T>(
    sockets: &[PathBuf],
    work: impl FnOnce() -> Result<T>,
) -> Result<(T, Vec<Duration>)> {
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let watch = |socket| scope.spawn(move || longest_absence(socket, is_over));
        let watchers: Vec<_> = sockets.iter().map(PathBuf::as_path).map(watch).collect();
        let result = work();
        is_over.store(true, Ordering::SeqCst);
        let mut absences = Vec::new();
        for watcher in watchers {
            absences.push(watcher.join().map_err(|_| anyhow!("a watcher panicked"))?);
        }
        Ok((result?, absences))
    })
}

#[expect(clippy::disallowed_methods, reason = "daemons are absent in real time")]
fn longest_absence(socket: &Path, is_over: &AtomicBool) -> Duration {
    let api = Engine::new(socket.to_owned());
    let mut longest = Duration::ZERO;
    // The last absence, from the last answer before it to the first answer after it.
    let mut absence: Option<(Instant, Instant)> = None;
    let mut answered = Instant::now();
    while !is_over.load(Ordering::SeqCst) {
        pause(POLL_INTERVAL);
        if api.get("/v1/cluster").is_err() {
            continue;
        }
        let now = Instant::now();
        // A daemon that answers late is absent too, as on a busy machine.
        if now - answered > 4 * POLL_INTERVAL {
            let began = match absence {
                Some((began, ended)) if answered - ended < BACK_AFTER => began,
                _ => answered,
            };
            absence = Some((began, now));
            longest = longest.max(now - began);
        }
        answered = now;
    }
    longest.max(answered.elapsed())
}
