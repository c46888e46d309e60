//! Handles failed calls: classifies CA errors and rate limits, then retries or fails the order.
//!
//! Tested in `tests/acme/limits.rs`.

use super::core::AcmeCore;
use super::effect::{CallFailure, Effect};
use super::in_flight::Subject;
use super::schedule;
use jaco_kit_core::Now;
use jaco_model::WallMs;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{AccountFailure, AcmeOrder, CaClockSkew, FailureClass, OrderState};
use jaco_queries::{LimitScope, next_preflight_at};
use std::time::Duration;

/// An order that takes longer than this is abandoned.
pub(super) const ORDER_TIMEOUT: Duration = Duration::from_hours(1);
/// Delay after a rate limit that has no `Retry-After`.
const DEFAULT_HOLD: Duration = Duration::from_hours(1);
/// Minimum delay after an error that the operator must fix.
const OPERATOR_DELAY: Duration = Duration::from_hours(1);
/// Retries of a call whose signature the CA rejects. They take about 150 s.
const STALE_KEY_RETRIES: u32 = 5;

impl AcmeCore {
    pub(super) fn on_call_failed(
        &mut self,
        now: Now,
        subject: &Subject,
        failure: CallFailure,
    ) -> Vec<Effect> {
        if let CallFailure::Clock { ca_time: authority } = failure {
            let key = self.account_key(subject);
            let cluster = self.wall(now);
            let suspicion = Some(CaClockSkew { authority, cluster });
            return key.map_or_else(Vec::new, |(directory, contact)| {
                let clock = Subject::Clock(directory.clone(), contact.clone());
                vec![self.propose(now, clock, AcmeChange::Clock { directory, contact, suspicion })]
            });
        }
        match subject {
            Subject::Domain(domain) => match self.state.acme_orders.get(domain).cloned() {
                Some(live) => self.on_order_error(now, subject, &live, failure),
                // Without an order, the call was an ARI poll.
                None => self.on_renewal_info_error(now, domain, &failure).into_iter().collect(),
            },
            Subject::Account(directory, contact) => {
                let key = (directory.clone(), contact.clone());
                vec![self.on_account_error(now, key, failure)]
            }
            Subject::KeyChange(id) => Vec::from_iter(self.on_key_change_error(now, id, failure)),
            Subject::Revocation(id) => Vec::from_iter(self.on_revocation_error(now, id, failure)),
            Subject::Clock(..) | Subject::Record(..) | Subject::Sweep => {
                self.back_off(now, subject, schedule::transient_backoff);
                Vec::new()
            }
        }
    }

    /// Returns the directory URL and the contact that belong to a subject.
    fn account_key(&self, subject: &Subject) -> Option<(String, String)> {
        match subject {
            Subject::Account(directory, contact) | Subject::Clock(directory, contact) => {
                Some((directory.clone(), contact.clone()))
            }
            Subject::Domain(domain) => match self.state.acme_orders.get(domain) {
                Some(live) => Some((live.directory.clone(), live.contact.clone())),
                None => {
                    let issued = self.state.certificates.get(domain)?.issued.as_ref()?;
                    Some((issued.directory.clone(), self.settings.contact.clone()))
                }
            },
            Subject::KeyChange(id) => Some(id.clone()),
            Subject::Revocation(id) => {
                let exposed = self.state.exposed_certificates.get(id)?;
                Some((exposed.directory.clone(), self.settings.contact.clone()))
            }
            Subject::Record(..) | Subject::Sweep => None,
        }
    }

    fn on_account_error(
        &mut self,
        now: Now,
        key: (String, String),
        failure: CallFailure,
    ) -> Effect {
        let account = self.state.acme_directories.get(&key);
        let before = account.and_then(|account| account.failure.as_ref());
        let (detail, retry_at) = self.plan_retry(now, before, failure);
        let (directory, contact) = key.clone();
        let change = AcmeChange::AccountFailed { directory, contact, detail, retry_at };
        self.propose(now, Subject::Account(key.0, key.1), change)
    }

    /// Returns the message and the retry time of a failed call that belongs to no order.
    pub(super) fn plan_retry(
        &self,
        now: Now,
        before: Option<&AccountFailure>,
        failure: CallFailure,
    ) -> (String, WallMs) {
        let attempts = before.map_or(0, |failure| failure.attempts);
        let (detail, wait) = match failure {
            CallFailure::Problem { kind, detail, status, retry_after } => {
                let is_transient = status >= 500
                    || kind == "badNonce"
                    || may_have_stale_key(&kind, &detail, attempts);
                let own = if is_transient {
                    schedule::transient_backoff(attempts)
                } else {
                    schedule::rejection_backoff(attempts.saturating_add(1))
                };
                let retry_after = retry_after.or((status == 429).then_some(DEFAULT_HOLD));
                (detail, schedule::honour_retry_after(own, retry_after))
            }
            CallFailure::Transport { detail, retry_after } => (
                detail,
                schedule::honour_retry_after(schedule::transient_backoff(attempts), retry_after),
            ),
            CallFailure::Provider { detail } => (detail, schedule::transient_backoff(attempts)),
            CallFailure::Clock { .. } => (String::new(), DEFAULT_HOLD),
        };
        (detail, schedule::after(self.wall(now), wait))
    }

    fn on_order_error(
        &mut self,
        now: Now,
        subject: &Subject,
        live: &AcmeOrder,
        failure: CallFailure,
    ) -> Vec<Effect> {
        match failure {
            CallFailure::Problem { kind, detail, status, retry_after } => {
                self.on_problem(now, live, &kind, detail, status, retry_after)
            }
            CallFailure::Transport { detail, retry_after } => {
                self.retry_later(now, live, retry_after, &detail, schedule::transient_backoff)
            }
            CallFailure::Provider { detail } => {
                let entry = self.in_flight.entry(subject.clone()).or_default();
                if entry.retries < schedule::PROVIDER_TRIES {
                    self.back_off(now, subject, schedule::transient_backoff);
                    return Vec::new();
                }
                let is_preflight = live.state == OrderState::Preflight;
                let class = if is_preflight { FailureClass::Preflight } else { FailureClass::Dns };
                vec![self.fail_order(now, live, class, detail, None)]
            }
            CallFailure::Clock { .. } => Vec::new(),
        }
    }

    fn on_problem(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        kind: &str,
        detail: String,
        status: u16,
        retry_after: Option<Duration>,
    ) -> Vec<Effect> {
        let subject = &Subject::Domain(live.domain.clone());
        let retries = self.in_flight.get(subject).map_or(0, |entry| entry.retries);
        match kind {
            // With status 503, `rateLimited` means that the CA is busy; the order stays valid.
            "rateLimited" if status < 500 => self.on_rate_limit(now, live, detail, retry_after),
            _ if status == 429 => self.on_rate_limit(now, live, detail, retry_after),
            "badNonce" => {
                self.back_off(now, subject, schedule::nonce_backoff);
                Vec::new()
            }
            _ if kind == "serverInternal" || status >= 500 => {
                self.retry_later(now, live, retry_after, &detail, schedule::transient_backoff)
            }
            _ if may_have_stale_key(kind, &detail, retries) => {
                self.retry_later(now, live, retry_after, &detail, schedule::transient_backoff)
            }
            "accountDoesNotExist" => self.on_account_lost(now, live, detail, retry_after),
            // The `replaces` field may be the cause of any rejection, so retry without it.
            _ if live.url.is_none() && live.replaces.is_some() => {
                let change = AcmeChange::NotReplacing { domain: live.domain.clone() };
                self.in_flight.entry(subject.clone()).or_default().is_unsent = true;
                vec![self.propose(now, subject.clone(), change)]
            }
            // Validation errors, from a CA that validates synchronously.
            "unauthorized" | "connection" | "dns" | "incorrectResponse" | "tls"
                if live.url.is_some() =>
            {
                vec![self.fail_order(now, live, FailureClass::Validation, detail, retry_after)]
            }
            "caa"
            | "rejectedIdentifier"
            | "externalAccountRequired"
            | "userActionRequired"
            | "unauthorized" => {
                let wait = Some(schedule::honour_retry_after(OPERATOR_DELAY, retry_after));
                vec![self.fail_order(now, live, FailureClass::Operator, detail, wait)]
            }
            _ if status == 404 => {
                vec![self.fail_order(now, live, FailureClass::OrderLost, detail, retry_after)]
            }
            _ => vec![self.fail_order(now, live, FailureClass::Refused, detail, retry_after)],
        }
    }

    /// Repeats an order's current step after `delay`, or after `retry_after` if that is longer.
    pub(super) fn retry_later(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        retry_after: Option<Duration>,
        detail: &str,
        delay: fn(u32) -> Duration,
    ) -> Vec<Effect> {
        if let Some(retry_after) =
            retry_after.filter(|retry_after| *retry_after > schedule::PERSIST_DELAY_ABOVE)
        {
            return self.pause_order(now, live, retry_after, detail);
        }
        let subject = Subject::Domain(live.domain.clone());
        self.back_off(now, &subject, delay);
        let entry = self.in_flight.entry(subject).or_default();
        entry.backoff_until =
            entry.backoff_until.max(retry_after.map(|retry_after| now.mono.plus(retry_after)));
        Vec::new()
    }

    /// Stores a long `Retry-After` in the state, so that the next leader also honours it. Fails the
    /// order if the delay exceeds its timeout.
    fn pause_order(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        retry_after: Duration,
        detail: &str,
    ) -> Vec<Effect> {
        let until = schedule::after(
            self.wall(now),
            schedule::honour_retry_after(Duration::ZERO, Some(retry_after)),
        );
        if until >= schedule::after(live.started_at, ORDER_TIMEOUT) {
            let detail = format!("the CA asks to wait until {until}: {detail}");
            let wait = Some(retry_after);
            return vec![self.fail_order(now, live, FailureClass::Timeout, detail, wait)];
        }
        let domain = live.domain.clone();
        let order = live.url.clone();
        let change = AcmeChange::Wait { domain, order, until };
        vec![self.propose(now, Subject::Domain(live.domain.clone()), change)]
    }

    /// Fails the order and removes the account, so that the next order creates a new one.
    fn on_account_lost(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        detail: String,
        retry_after: Option<Duration>,
    ) -> Vec<Effect> {
        let directory = live.directory.clone();
        let contact = live.contact.clone();
        let account = Subject::Account(directory.clone(), contact.clone());
        let stored = self.state.acme_accounts.get(&(directory.clone(), contact.clone()));
        let url = stored.map(|stored| stored.url.clone());
        let lost = url.map(|url| AcmeChange::AccountLost { directory, contact, url });
        let mut effects =
            vec![self.fail_order(now, live, FailureClass::AccountLost, detail, retry_after)];
        effects.extend(lost.map(|change| self.propose(now, account, change)));
        effects
    }

    /// Fails an order because of a rate limit. A limit on the name or the registered domain is
    /// enforced through the stored failure; any other limit puts the whole account on hold.
    fn on_rate_limit(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        detail: String,
        retry_after: Option<Duration>,
    ) -> Vec<Effect> {
        let wait = Some(retry_after.unwrap_or(DEFAULT_HOLD));
        if LimitScope::of(&detail) != LimitScope::Account {
            return vec![self.fail_order(now, live, FailureClass::RateLimited, detail, wait)];
        }
        let until =
            schedule::after(self.wall(now), schedule::honour_retry_after(Duration::ZERO, wait));
        let directory = live.directory.clone();
        let contact = live.contact.clone();
        let account = Subject::Account(directory.clone(), contact.clone());
        let hold = AcmeChange::Hold { directory, contact, until };
        vec![
            self.propose(now, account, hold),
            self.fail_order(now, live, FailureClass::RateLimited, detail, wait),
        ]
    }

    /// Proposes to end an order as failed, with the time of the next attempt.
    pub(super) fn fail_order(
        &mut self,
        now: Now,
        live: &AcmeOrder,
        class: FailureClass,
        detail: String,
        retry_after: Option<Duration>,
    ) -> Effect {
        let stored = self.state.certificates.get(&live.domain);
        let before = stored.and_then(|stored| stored.failure.as_ref());
        let retry_at = match class {
            // From here on the domain is rechecked every minute.
            FailureClass::Preflight => next_preflight_at(self.wall(now), self.wall(now)),
            _ => schedule::retry_at(self.wall(now), live.attempt, before, retry_after),
        };
        let change = AcmeChange::Failed {
            domain: live.domain.clone(),
            order: live.url.clone(),
            class,
            detail,
            retry_at,
        };
        self.propose(now, Subject::Domain(live.domain.clone()), change)
    }

    /// Returns an error message if the order still needs a DNS provider that is not defined.
    pub(super) fn missing_provider(&self, live: &AcmeOrder) -> Option<String> {
        let jaco_model::spec::Challenge::Dns(name) = &live.challenge else { return None };
        let is_needed =
            !matches!(live.state, OrderState::Validating | OrderState::Finalizing { .. });
        let is_unknown = is_needed && self.propagation_timeout(name).is_none();
        is_unknown.then(|| format!("unknown DNS provider {name}"))
    }
}

/// Boulder caches accounts, so for some seconds after a key change it verifies with the old key.
fn may_have_stale_key(kind: &str, detail: &str, retries: u32) -> bool {
    kind == "malformed" && detail.contains("JWS verification error") && retries < STALE_KEY_RETRIES
}
