//! Debouncing of policy changes.

use jaco_kit_core::Mono;
use std::time::Duration;

/// Times of the first and the last change that have not been processed.
#[derive(Debug, Default)]
pub(crate) struct Debounce(Option<Window>);

#[derive(Debug)]
struct Window {
    first: Mono,
    last: Mono,
}

impl Debounce {
    pub(crate) fn record_change(&mut self, now: Mono) {
        match &mut self.0 {
            Some(window) => window.last = now,
            None => self.0 = Some(Window { first: now, last: now }),
        }
    }

    /// Returns the deadline: `after` the last change, but at most `limit` after the first.
    pub(crate) fn due(&self, after: Duration, limit: Duration) -> Option<Mono> {
        let window = self.0.as_ref()?;
        Some(window.last.plus(after).min(window.first.plus(limit)))
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}
