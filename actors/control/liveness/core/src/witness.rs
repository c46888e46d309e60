//! The tie-breaker of a two-node cluster. A leader that reaches neither its peer nor the witness
//! has lost its own network, and does not declare the peer down.
//!
//! A witness that fails while the peer is reachable is ignored; many cloud gateways never reply.

use crate::Effect;
use jaco_kit_core::Mono;
use std::time::Duration;

/// The normal probe interval.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// The probe interval once the peer or the witness starts to fail.
const FAST_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a reply proves that this node's network works.
const REPLY_TTL: Duration = Duration::from_secs(3);

/// Consecutive failures, while the peer is reachable, after which the witness counts as missing.
const MISSING_AFTER: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Witness {
    probed: Option<Mono>,
    replied_at: Option<Mono>,
    failures: u32,
    pub(crate) is_reported_missing: bool,
}

impl Witness {
    pub(crate) fn record(&mut self, now: Mono, is_reached: bool, peer_fails: bool) {
        if is_reached {
            self.replied_at = Some(now);
            self.failures = 0;
        } else if !peer_fails {
            // If the peer fails too, the fault may be local and is not held against the witness.
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Emits a probe if one is due, and reports when the witness goes missing or returns.
    pub(crate) fn drive(&mut self, now: Mono, is_needed: bool, peer_fails: bool) -> Vec<Effect> {
        let mut effects = Vec::new();
        let is_failing = self.failures < MISSING_AFTER && (peer_fails || self.failures > 0);
        let pause = if is_failing { FAST_PROBE_INTERVAL } else { PROBE_INTERVAL };
        if is_needed && self.probed.is_none_or(|at| now.since(at) >= pause) {
            self.probed = Some(now);
            effects.push(Effect::ProbeWitness);
        }
        let is_missing = is_needed && self.failures >= MISSING_AFTER;
        if std::mem::replace(&mut self.is_reported_missing, is_missing) != is_missing {
            effects.push(Effect::WitnessMissing(is_missing));
        }
        effects
    }

    /// Returns true if a witness that normally replies has stopped replying.
    pub(crate) fn indicates_isolation(&self, now: Mono) -> bool {
        self.failures < MISSING_AFTER && self.replied_at.is_some_and(|at| now.since(at) > REPLY_TTL)
    }
}
