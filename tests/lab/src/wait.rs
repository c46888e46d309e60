//! Polling with a timeout. This is the crate's only use of the clock and of sleep.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

const POLL: Duration = Duration::from_millis(10);

/// Calls `poll` until it returns a value or an error. After `limit`, fails with an error that names
/// `what`.
#[expect(clippy::disallowed_methods, reason = "a test waits for real processes in real time")]
pub fn until<T>(
    what: &str,
    limit: Duration,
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
        std::thread::sleep(POLL);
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
