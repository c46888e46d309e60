//! [`Printed`]: recognizes the entries that a new connection repeats.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Counts entries by their hash. A log index is no position, because several entries share one.
#[derive(Default)]
pub(super) struct Printed {
    counts: BTreeMap<u64, u32>,
    connection: u64,
    /// The counts of the current connection alone.
    received: BTreeMap<u64, u32>,
}

impl Printed {
    /// Returns false if an earlier connection has delivered the entry.
    pub(super) fn insert(&mut self, entry: &impl Hash, connection: u64) -> bool {
        if connection != self.connection {
            self.connection = connection;
            self.received.clear();
        }
        let mut hasher = DefaultHasher::new();
        entry.hash(&mut hasher);
        let printed = self.counts.entry(hasher.finish()).or_default();
        let received = self.received.entry(hasher.finish()).or_default();
        *received += 1;
        let is_new = *received > *printed;
        *printed += u32::from(is_new);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_entry_is_repeated_or_lost() {
        let mut printed = Printed::default();
        let mut output = String::new();
        // The first ends between equal entries, the second lags, and the last has dropped one.
        for (connection, entries) in (0..).zip(["ab", "a", "abbc", "bbcd"]) {
            output.extend(entries.chars().filter(|entry| printed.insert(entry, connection)));
        }
        assert_eq!(output, "abbcd");
    }
}
