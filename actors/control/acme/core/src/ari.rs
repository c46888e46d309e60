//! ACME Renewal Information (ARI, RFC 9773): polls the CA and picks a time in its window.
//!
//! Tested in `tests/acme/renewal.rs`.

use super::core::AcmeCore;
use super::effect::{Call, CallFailure, Effect};
use super::in_flight::{Subject, Waiting};
use super::schedule;
use jaco_kit_core::{Now, hash};
use jaco_model::WallMs;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{Certificate, IssuedCertificate, RenewalAdvice, RenewalWindow};
use std::time::Duration;

/// Maximum number of concurrent polls.
const POLLS_MAX: usize = 4;
/// Poll interval if the CA sends no `Retry-After` (RFC 9773 §4.3.2).
const POLL_INTERVAL: Duration = Duration::from_hours(6);
const POLL_INTERVAL_MIN: Duration = Duration::from_mins(1);
/// Delay after a failed poll.
const POLL_FAILED: Duration = Duration::from_hours(1);
/// Poll interval if the CA does not support ARI.
const POLL_UNSUPPORTED: Duration = Duration::from_hours(24);
/// Milliseconds over which renewals are spread if their window is in the past.
const SPREAD: u64 = 600_000;

/// Returns the stored ARI result if it belongs to the current certificate.
pub(super) fn current_renewal_info(stored: &Certificate) -> Option<&RenewalAdvice> {
    let issued = stored.issued.as_ref()?;
    stored.ari.as_ref().filter(|advice| advice.of == issued.issued_at)
}

/// Picks a random renewal time for a suggested window; `None` if the window is empty or reversed.
fn pick_renewal_time(
    issued: &IssuedCertificate,
    (start, end): (WallMs, WallMs),
    now: WallMs,
    random: u64,
) -> Option<WallMs> {
    let length = end.0.checked_sub(start.0).filter(|length| *length > 0)?;
    if end > now {
        return Some(WallMs(start.0 + random % length));
    }
    // Renew soon, but with jitter: a window in the past often affects many certificates.
    let left = issued.not_after.0.saturating_sub(now.0) / 20;
    Some(WallMs(now.0.saturating_add(random % SPREAD.min(left).max(1))))
}

impl AcmeCore {
    /// Starts the ARI polls that are due.
    pub(super) fn poll_renewal_info(&mut self, now: Now, wanted: &[String]) -> Vec<Effect> {
        let mut effects = Vec::new();
        let mut n_polls = self.n_polls();
        for domain in wanted {
            if self.state.acme_orders.contains_key(domain) {
                continue;
            }
            let Some(stored) = self.state.certificates.get(domain).cloned() else { continue };
            let Some(issued) = &stored.issued else { continue };
            let next = current_renewal_info(&stored).map_or(WallMs(0), |advice| advice.next_poll);
            if next > self.wall(now) {
                self.wake_by_wall(now, next);
                continue;
            }
            let subject = Subject::Domain(domain.clone());
            if n_polls >= POLLS_MAX || self.has_clock_skew(&issued.directory) {
                continue;
            }
            if self.is_idle(now, &subject) {
                let directory = issued.directory.clone();
                let chain = issued.chain.clone();
                effects.push(self.start_call(now, subject, Call::RenewalInfo { directory, chain }));
                n_polls += 1;
            }
        }
        effects
    }

    fn n_polls(&self) -> usize {
        let polls = self.in_flight.iter().filter(|(subject, entry)| match subject {
            Subject::Domain(domain) => {
                matches!(entry.waiting, Some(Waiting::Call(_)))
                    && !self.state.acme_orders.contains_key(domain)
            }
            _ => false,
        });
        polls.count()
    }

    /// Proposes to store the result of a poll.
    pub(super) fn on_renewal_info(
        &mut self,
        now: Now,
        domain: &str,
        id: Option<String>,
        window: Option<(WallMs, WallMs)>,
        explanation: Option<String>,
        retry_after: Option<Duration>,
    ) -> Option<Effect> {
        let stored = self.state.certificates.get(domain)?.clone();
        let issued = stored.issued.as_ref()?;
        let before = current_renewal_info(&stored).and_then(|advice| advice.window.as_ref());
        let wall = self.wall(now);
        // Keep the time while the window is unchanged. Redrawing at each poll would bias it early.
        let kept = before.filter(|old| Some((old.start, old.end)) == window).cloned();
        let seed = hash::fnv(domain.bytes(), self.settings.seed);
        let made = || {
            let (start, end) = window?;
            let random = hash::mix(seed ^ start.0.rotate_left(32) ^ end.0 ^ issued.issued_at.0);
            let chosen_at = pick_renewal_time(issued, (start, end), wall, random)?;
            Some(RenewalWindow { start, end, chosen_at, explanation })
        };
        let retry_after = retry_after.or(Some(POLL_INTERVAL));
        let wait = match id {
            None => POLL_UNSUPPORTED,
            Some(_) => schedule::honour_retry_after(POLL_INTERVAL_MIN, retry_after),
        };
        let advice = RenewalAdvice {
            of: issued.issued_at,
            id: id.unwrap_or_default(),
            window: kept.or_else(made),
            next_poll: schedule::after(wall, wait),
        };
        Some(self.store_renewal_info(now, domain, advice))
    }

    /// Handles a failed poll: keeps the previous result and schedules the next poll.
    pub(super) fn on_renewal_info_error(
        &mut self,
        now: Now,
        domain: &str,
        failure: &CallFailure,
    ) -> Option<Effect> {
        let stored = self.state.certificates.get(domain)?.clone();
        let of = stored.issued.as_ref()?.issued_at;
        let retry_after = match failure {
            CallFailure::Problem { retry_after, .. } => *retry_after,
            CallFailure::Transport { retry_after, .. } => *retry_after,
            CallFailure::Clock { .. } | CallFailure::Provider { .. } => None,
        };
        let next_poll =
            schedule::after(self.wall(now), schedule::honour_retry_after(POLL_FAILED, retry_after));
        let before = current_renewal_info(&stored).cloned();
        let none = RenewalAdvice { of, id: String::new(), window: None, next_poll };
        let advice = RenewalAdvice { next_poll, ..before.unwrap_or(none) };
        Some(self.store_renewal_info(now, domain, advice))
    }

    fn store_renewal_info(&mut self, now: Now, domain: &str, advice: RenewalAdvice) -> Effect {
        let domain = domain.to_owned();
        let subject = Subject::Domain(domain.clone());
        self.propose(now, subject, AcmeChange::Advice { domain, advice })
    }
}
