//! The second opinion in a cluster of two: a leader that reaches neither its peer nor the witness
//! has lost its own network, and declares nobody down.
//!
//! A witness that does not answer in good times has no say. Many clouds' gateways never do.

use crate::Effect;
use jaco_kit_core::Mono;
use std::time::Duration;

/// The time between probes while all is well, and while the peer or the witness begins to fail.
const AT_REST: Duration = Duration::from_secs(30);
const IN_DOUBT: Duration = Duration::from_secs(1);

/// The time that an answer vouches for this node's network.
const ANSWER_VALID: Duration = Duration::from_secs(3);

/// Failures in a row, while the peer answers, after which the witness counts as missing.
const MISSING_AFTER: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Witness {
    probed: Option<Mono>,
    answered: Option<Mono>,
    failures: u32,
    is_reported_missing: bool,
}

impl Witness {
    pub(crate) fn record(&mut self, now: Mono, is_reached: bool, peer_fails: bool) {
        if is_reached {
            (self.answered, self.failures) = (Some(now), 0);
        } else if !peer_fails {
            self.failures = self.failures.saturating_add(1);
        }
    }

    /// Probes when that is due, and reports a missing witness.
    pub(crate) fn drive(&mut self, now: Mono, is_needed: bool, peer_fails: bool) -> Vec<Effect> {
        let mut effects = Vec::new();
        let in_doubt = self.failures < MISSING_AFTER && (peer_fails || self.failures > 0);
        let pause = if in_doubt { IN_DOUBT } else { AT_REST };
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

    /// Returns whether a witness that usually answers is silent too.
    pub(crate) fn objects(&self, now: Mono) -> bool {
        self.failures < MISSING_AFTER
            && self.answered.is_some_and(|at| now.since(at) > ANSWER_VALID)
    }
}
