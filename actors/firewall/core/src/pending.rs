//! Debouncing of policy changes.

use jaco_kit_core::Mono;
use std::time::Duration;

/// Times of the first and the last change that have not been processed.
#[derive(Debug, Default)]
pub(crate) struct Pending(Option<Waiting>);

#[derive(Debug)]
struct Waiting {
    first: Mono,
    last: Mono,
}

impl Pending {
    pub(crate) fn note(&mut self, now: Mono) {
        match &mut self.0 {
            Some(waiting) => waiting.last = now,
            None => self.0 = Some(Waiting { first: now, last: now }),
        }
    }

    /// Returns the deadline: `after` the last change, but at most `limit` after the first.
    pub(crate) fn due(&self, after: Duration, limit: Duration) -> Option<Mono> {
        let waiting = self.0.as_ref()?;
        Some(waiting.last.plus(after).min(waiting.first.plus(limit)))
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}
