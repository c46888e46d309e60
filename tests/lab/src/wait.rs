//! Polling with a timeout. This is the crate's only use of the clock and of sleep.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Bounds of the pause between two polls.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Calls `poll` until it returns a value or an error. After `limit`, fails with an error that names
/// `what`.
pub fn until<T>(what: &str, limit: Duration, poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    // A poll costs the engine or the daemon a request, so long waits poll less often.
    poll_until(what, limit, |waited| (waited / 20).clamp(PAUSE_MIN, PAUSE_MAX), poll)
}

/// Like [`until`], for a condition.
pub fn until_true(
    what: &str,
    limit: Duration,
    mut holds: impl FnMut() -> Result<bool>,
) -> Result<()> {
    until(what, limit, || Ok(holds()?.then_some(())))
}

/// Like [`until`] with a fixed pause between polls, for waits whose duration is measured.
pub fn until_every<T>(
    what: &str,
    limit: Duration,
    pause: Duration,
    poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll_until(what, limit, |_| pause, poll)
}

#[expect(clippy::disallowed_methods, reason = "a test waits for real processes in real time")]
fn poll_until<T>(
    what: &str,
    limit: Duration,
    pause_after: impl Fn(Duration) -> Duration,
    mut poll: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = poll()? {
            return Ok(value);
        }
        if start.elapsed() > limit {
            bail!("{what}: timed out after {} ms", limit.as_millis());
        }
        std::thread::sleep(pause_after(start.elapsed()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_the_wait_and_the_limit_names_what_is_missing() {
        let mut polls = 0;
        let value = until("third look", Duration::from_secs(5), || {
            polls += 1;
            Ok((polls == 3).then_some("seen"))
        });
        assert_eq!(value.unwrap(), "seen");
        let error = until("never", Duration::ZERO, || Ok(None::<()>)).unwrap_err();
        assert!(error.to_string().starts_with("never: "));
    }
}
