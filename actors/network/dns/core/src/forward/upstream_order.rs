//! Failover between upstream resolvers: their order, health and timeouts.

use jaco_kit_core::Mono;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for one upstream resolver.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for all attempts together; below the 5 s default timeout of stub resolvers.
const TOTAL_TIMEOUT: Duration = Duration::from_millis(4_500);
/// Time during which a failed upstream resolver is tried last.
const DEMOTED_FOR: Duration = Duration::from_secs(10);

/// The upstream resolvers whose last query failed, with the time of the failure.
#[derive(Clone, Debug, Default)]
pub struct UpstreamHealth {
    failed_at: BTreeMap<SocketAddr, Mono>,
}

impl UpstreamHealth {
    /// Records a timeout or error reply. Returns true if the resolver was healthy before.
    pub fn record_failure(&mut self, now: Mono, upstream: SocketAddr) -> bool {
        let before = self.failed_at.insert(upstream, now);
        before.is_none()
    }

    /// Records a successful reply. Returns true if the resolver was failing before.
    pub fn record_success(&mut self, upstream: SocketAddr) -> bool {
        self.failed_at.remove(&upstream).is_some()
    }

    pub fn failing(&self) -> impl Iterator<Item = SocketAddr> {
        self.failed_at.keys().copied()
    }

    /// Forgets resolvers that are no longer used.
    pub fn retain(&mut self, is_used: impl Fn(&SocketAddr) -> bool) {
        self.failed_at.retain(|upstream, _| is_used(upstream));
    }

    fn is_demoted(&self, now: Mono, upstream: &SocketAddr) -> bool {
        self.failed_at.get(upstream).is_some_and(|at| now.since(*at) < DEMOTED_FOR)
    }
}

/// The upstream resolvers to try for one query.
#[derive(Debug)]
pub struct UpstreamOrder {
    order: Vec<SocketAddr>,
    next: usize,
    started: Mono,
}

impl UpstreamOrder {
    /// Uses the configured order, but moves recently failed resolvers to the end.
    pub fn new(now: Mono, upstreams: &Arc<[SocketAddr]>, health: &UpstreamHealth) -> UpstreamOrder {
        let mut order = upstreams.to_vec();
        order.sort_by_key(|upstream| health.is_demoted(now, upstream));
        UpstreamOrder { order, next: 0, started: now }
    }

    /// Returns the next resolver and its timeout, or `None` if no resolver or no time is left.
    pub fn next_attempt(&mut self, now: Mono) -> Option<(SocketAddr, Duration)> {
        let left = self.left(now)?;
        let upstream = *self.order.get(self.next)?;
        self.next += 1;
        Some((upstream, left.min(UPSTREAM_TIMEOUT)))
    }

    /// Returns the remainder of the total timeout.
    pub fn left(&self, now: Mono) -> Option<Duration> {
        TOTAL_TIMEOUT.checked_sub(now.since(self.started)).filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstreams() -> Arc<[SocketAddr]> {
        ["10.0.0.1:53", "10.0.0.2:53", "10.0.0.3:53"].map(|text| text.parse().unwrap()).into()
    }

    #[test]
    fn all_attempts_fit_into_the_total_timeout() {
        let list = upstreams();
        let mut order = UpstreamOrder::new(Mono(100), &list, &UpstreamHealth::default());
        let wait = |attempt: Option<(SocketAddr, Duration)>| {
            attempt.map(|(up, wait)| (up, wait.as_millis()))
        };
        assert_eq!(wait(order.next_attempt(Mono(100))), Some((list[0], 2_000)));
        assert_eq!(wait(order.next_attempt(Mono(2_100))), Some((list[1], 2_000)));
        assert_eq!(wait(order.next_attempt(Mono(4_100))), Some((list[2], 500)));
        assert_eq!(order.next_attempt(Mono(4_200)), None);
        let mut late = UpstreamOrder::new(Mono(0), &list, &UpstreamHealth::default());
        assert_eq!(late.next_attempt(Mono(4_500)), None);
    }

    #[test]
    fn a_failed_resolver_is_tried_last_for_ten_seconds() {
        let list = upstreams();
        let mut health = UpstreamHealth::default();
        assert!(health.record_failure(Mono(0), list[0]));
        assert!(!health.record_failure(Mono(1), list[0]));
        let first = |now, health: &UpstreamHealth| {
            UpstreamOrder::new(now, &list, health).next_attempt(now).unwrap().0
        };
        assert_eq!(first(Mono(10_000), &health), list[1]);
        assert_eq!(first(Mono(10_001), &health), list[0]);
        assert!(health.record_success(list[0]) && !health.record_success(list[0]));
        assert_eq!(first(Mono(2), &health), list[0]);
    }
}
