//! Limits the number of unauthenticated connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// Counts unauthenticated connections, in total and per IP address.
#[derive(Debug)]
pub struct HandshakeLimiter {
    per_address: usize,
    total: usize,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    total: usize,
    by_address: BTreeMap<IpAddr, usize>,
}

/// Counts one unauthenticated connection until dropped.
#[derive(Debug)]
pub struct HandshakePermit {
    limiter: Arc<HandshakeLimiter>,
    address: IpAddr,
}

impl HandshakeLimiter {
    pub fn new(per_address: usize, total: usize) -> Arc<HandshakeLimiter> {
        Arc::new(HandshakeLimiter { per_address, total, waiting: Mutex::default() })
    }

    /// Returns a permit, or `None` if either limit is reached.
    pub fn try_acquire(self: &Arc<HandshakeLimiter>, address: IpAddr) -> Option<HandshakePermit> {
        // An IPv4-mapped IPv6 address shares the limit of its IPv4 address.
        let address = address.to_canonical();
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let of_address = waiting.by_address.get(&address).copied().unwrap_or(0);
        if waiting.total >= self.total || of_address >= self.per_address {
            return None;
        }
        waiting.total += 1;
        waiting.by_address.insert(address, of_address + 1);
        drop(waiting);
        Some(HandshakePermit { limiter: self.clone(), address })
    }
}

impl Drop for HandshakePermit {
    fn drop(&mut self) {
        let mut waiting = self.limiter.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.total = waiting.total.saturating_sub(1);
        if let Some(count) = waiting.by_address.get_mut(&self.address) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                waiting.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_released() {
        let limiter = HandshakeLimiter::new(2, 3);
        let [a, b] = ["10.0.0.1", "10.0.0.2"].map(|text| text.parse::<IpAddr>().unwrap());
        let first = limiter.try_acquire(a).unwrap();
        let _second = limiter.try_acquire("::ffff:10.0.0.1".parse().unwrap()).unwrap();
        assert!(limiter.try_acquire(a).is_none(), "two of one address are enough");
        let third = limiter.try_acquire(b).unwrap();
        assert!(limiter.try_acquire(b).is_none(), "three are enough");
        drop(third);
        assert!(limiter.try_acquire(a).is_none());
        drop(first);
        assert!(limiter.try_acquire(a).is_some());
        assert_eq!(limiter.waiting.lock().unwrap().by_address.len(), 1, "nothing is left behind");
    }
}
