//! Runs an observer or a client beside the steps of a test.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, anyhow};

/// Repeats `step` in a thread for as long as `work` runs. The first error of `step` ends the
/// repetition, and is returned in preference to that of `work`, which it may explain.
pub fn repeat_during<T>(
    mut step: impl FnMut() -> Result<()> + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let repeater = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                step()?;
            }
            Ok(())
        });
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        repeater.join().map_err(|_| anyhow!("a repeated step panicked"))?.and(worked)
    })
}
