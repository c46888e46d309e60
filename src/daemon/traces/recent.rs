//! [`Recent`]: a table that forgets its entries when they expire, and the oldest when it is full.

use jaco_kit_core::Mono;
use std::collections::VecDeque;

const ENTRIES_MAX: usize = 1_024;

/// Values with their times of expiry, in the order of insertion.
pub(super) struct Recent<T>(VecDeque<(Mono, T)>);

impl<T> Default for Recent<T> {
    fn default() -> Recent<T> {
        Recent(VecDeque::new())
    }
}

impl<T> Recent<T> {
    pub(super) fn insert(&mut self, value: T, expires: Mono) {
        if self.0.len() == ENTRIES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((expires, value));
    }

    /// Returns the values that have not expired, newest first.
    pub(super) fn live(&mut self, now: Mono) -> impl Iterator<Item = &mut T> {
        self.0.retain(|(expires, _)| now < *expires);
        self.0.iter_mut().rev().map(|(_, value)| value)
    }

    /// Removes a value, and returns it even if it has expired.
    pub(super) fn remove(&mut self, is_meant: impl Fn(&T) -> bool) -> Option<T> {
        let index = self.0.iter().position(|(_, value)| is_meant(value))?;
        self.0.remove(index).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_and_the_expired_are_forgotten() {
        let mut recent = Recent::default();
        (0..5_000).for_each(|number| recent.insert(number, Mono(number)));
        assert_eq!(recent.live(Mono(0)).count(), ENTRIES_MAX);
        assert_eq!(Vec::from_iter(recent.live(Mono(4_997)).map(|value| *value)), [4_999, 4_998]);
    }
}
