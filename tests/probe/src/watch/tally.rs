//! Arrival counts and times for each path.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Counters of one watcher. Times are Unix milliseconds, so they are comparable between watchers.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Packets that the kernel accepted.
    pub(crate) sent: AtomicU64,
    /// Packets that the kernel rejected, for example without a route.
    pub(crate) refused: AtomicU64,
    seen: Mutex<BTreeMap<u32, Arrivals>>,
}

/// Arrivals on one path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Arrivals {
    count: u64,
    first: u64,
    last: u64,
}

impl Tally {
    fn seen(&self) -> MutexGuard<'_, BTreeMap<u32, Arrivals>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn arrived(&self, path: u32, now: u64) {
        let mut seen = self.seen();
        let arrivals = seen.entry(path).or_insert(Arrivals { count: 0, first: now, last: now });
        arrivals.count += 1;
        arrivals.last = now;
    }

    /// Returns `seen <path> <count> <first> <last>` for each path.
    pub(crate) fn lines(&self) -> Vec<String> {
        let line = |(path, Arrivals { count, first, last }): (&u32, &Arrivals)| {
            format!("seen {path} {count} {first} {last}")
        };
        self.seen().iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_counted_separately() {
        let tally = Tally::default();
        for (path, at) in [(7, 2), (8, 3), (7, 9)] {
            tally.arrived(path, at);
        }
        assert_eq!(tally.lines(), ["seen 7 2 2 9", "seen 8 1 3 3"]);
    }
}
