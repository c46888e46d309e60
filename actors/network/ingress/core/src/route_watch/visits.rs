//! The outcomes of a route's requests in some period.

use jaco_kit_core::Mono;
use jaco_model::entity::RouteCause;
use std::time::Duration;

/// The failures that make a route fail although its probes succeed.
const FAILURES_MIN: u64 = 3;

/// The longest time between two requests of a streak. It exceeds the default response timeout.
const STREAK_GAP_MAX: Duration = Duration::from_secs(70);

/// The reason that the proxy answers a request itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    pub cause: RouteCause,
    /// True if the route's auth service fails, and not its own.
    pub is_auth: bool,
}

impl Failure {
    /// Reads a reason code of the access log. Returns `None` for a reply that the client has caused,
    /// or that the route asks for, as with `maintenance`.
    pub fn of_reason(reason: &str) -> Option<Failure> {
        let (cause, is_auth) = match reason {
            "no_upstream" => (RouteCause::NoReplica, false),
            "overload" => (RouteCause::Overload, false),
            "upstream_reset" => (RouteCause::Closed, false),
            "upstream_invalid" => (RouteCause::Protocol, false),
            "upstream_timeout" => (RouteCause::Timeout, false),
            "auth_unavailable" => (RouteCause::NoReplica, true),
            "auth_failed" => (RouteCause::Closed, true),
            "auth_timeout" => (RouteCause::Timeout, true),
            _ => return None,
        };
        Some(Failure { cause, is_auth })
    }
}

/// The requests that a service has answered, with any status, and those that have failed.
#[derive(Clone, Debug, Default)]
pub struct Visits {
    answered: u64,
    failed: u64,
    /// The part of `failed` whose visitors have given up.
    abandoned: u64,
    last_failure: Option<Failure>,
}

impl Visits {
    pub fn record_answers(&mut self, count: u64) {
        self.answered += count;
    }

    pub fn record_failure(&mut self, failure: Failure) {
        self.failed += 1;
        self.last_failure = Some(failure);
    }

    /// Records a visitor who has given up on a page.
    pub fn record_abandoned(&mut self) {
        self.abandoned += 1;
        self.record_failure(Failure { cause: RouteCause::Timeout, is_auth: false });
    }

    pub(super) fn merge(&mut self, later: &Visits) {
        self.answered += later.answered;
        self.failed += later.failed;
        self.abandoned += later.abandoned;
        self.last_failure = later.last_failure.or(self.last_failure);
    }

    /// Returns the last failure if most requests have failed.
    pub fn prevailing_failure(&self) -> Option<Failure> {
        if self.failed > self.answered { self.last_failure } else { None }
    }

    /// Returns true if there were requests, and at least half of them were answered.
    pub fn are_served(&self) -> bool {
        self.answered > 0 && self.answered >= self.failed
    }

    /// Returns true if most requests have failed, and enough of them to overrule the probes.
    pub(super) fn keep_failing(&self) -> bool {
        self.failed > self.answered && self.failed >= FAILURES_MIN
    }
}

/// The rounds since the last answer in which visitors have given up. One who waits and reloads fails
/// too rarely for [`Visits::keep_failing`].
#[derive(Debug, Default)]
pub(super) struct AbandonedStreak {
    count: u64,
    last: Mono,
}

impl AbandonedStreak {
    pub(super) fn record_round(&mut self, now: Mono, visits: &Visits) {
        if visits.answered > 0 || now.since(self.last) > STREAK_GAP_MAX {
            self.count = 0;
        }
        if visits.answered == 0 && visits.abandoned > 0 {
            self.count += 1;
            self.last = now;
        }
    }

    pub(super) fn overrules_probes(&self) -> bool {
        self.count > 1
    }
}
