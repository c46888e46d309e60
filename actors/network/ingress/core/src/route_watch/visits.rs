//! The outcomes of a route's requests in some period.

use jaco_kit_core::hash::fnv;
use jaco_model::entity::RouteCause;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The failures that make a route fail although its probes succeed.
const FAILURES_MIN: u64 = 5;
/// The number of clients, and of paths, that those failures must have.
const VARIETY_MIN: usize = 2;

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
    last_failure: Option<Failure>,
    /// The first few clients with a failure.
    clients: BTreeSet<IpAddr>,
    /// Hashes of the first few paths with a failure.
    paths: BTreeSet<u64>,
}

impl Visits {
    pub fn record_answers(&mut self, count: u64) {
        self.answered += count;
    }

    pub fn record_failure(&mut self, failure: Failure, client: IpAddr, path: &str) {
        self.failed += 1;
        self.last_failure = Some(failure);
        if self.clients.len() < VARIETY_MIN {
            self.clients.insert(client);
        }
        if self.paths.len() < VARIETY_MIN {
            self.paths.insert(fnv(path.bytes(), 0));
        }
    }

    pub(super) fn merge(&mut self, later: &Visits) {
        self.answered += later.answered;
        self.failed += later.failed;
        self.last_failure = later.last_failure.or(self.last_failure);
        self.clients.extend(&later.clients);
        self.paths.extend(&later.paths);
    }

    /// Returns the last failure if most requests have failed.
    pub fn prevailing_failure(&self) -> Option<Failure> {
        if self.failed > self.answered { self.last_failure } else { None }
    }

    /// Returns true if there were requests, and at least half of them were answered.
    pub fn are_served(&self) -> bool {
        self.answered > 0 && self.answered >= self.failed
    }

    /// Returns true if most requests have failed, and neither one client nor one path explains it.
    pub(super) fn fail_widely(&self) -> bool {
        self.failed > self.answered
            && self.failed >= FAILURES_MIN
            && self.clients.len() >= VARIETY_MIN
            && self.paths.len() >= VARIETY_MIN
    }
}
