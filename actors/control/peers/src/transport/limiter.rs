//! Limits the concurrent uses of something, for each key and in total.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::transport::shared::lock;

/// Counts the permits that are held.
#[derive(Debug)]
pub(super) struct Limiter<K> {
    total: usize,
    held: Arc<Mutex<BTreeMap<K, usize>>>,
}

/// Counts against the limits until dropped.
#[derive(Debug)]
pub(super) struct Permit<K: Ord> {
    held: Arc<Mutex<BTreeMap<K, usize>>>,
    key: K,
}

impl<K: Clone + Ord> Limiter<K> {
    pub(super) fn new(total: usize) -> Limiter<K> {
        Limiter { total, held: Arc::default() }
    }

    /// Returns `None` if the total is reached, or if `key` already has `per_key` permits.
    pub(super) fn try_acquire(&self, key: K, per_key: usize) -> Option<Permit<K>> {
        let mut held = lock(&self.held);
        if held.get(&key).unwrap_or(&0) >= &per_key || held.values().sum::<usize>() >= self.total {
            return None;
        }
        *held.entry(key.clone()).or_default() += 1;
        Some(Permit { held: self.held.clone(), key })
    }
}

impl<K: Ord> Drop for Permit<K> {
    fn drop(&mut self) {
        let mut held = lock(&self.held);
        match held.get_mut(&self.key) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = held.remove(&self.key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_released() {
        let limiter = Limiter::new(3);
        let acquire = |key| limiter.try_acquire(key, 2);
        let first = acquire('a').unwrap();
        let _second = acquire('a').unwrap();
        assert!(acquire('a').is_none(), "two of one key are enough");
        let third = acquire('b').unwrap();
        assert!(acquire('b').is_none(), "three are enough");
        drop(third);
        assert!(acquire('a').is_none());
        drop(first);
        assert!(acquire('a').is_some());
        assert_eq!(*lock(&limiter.held), BTreeMap::from([('a', 1)]), "nothing is left behind");
    }
}
