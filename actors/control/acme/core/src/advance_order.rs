//! The reconciliation pass: advances each order by one step and starts all other work that is due.

use super::core::AcmeCore;
use super::effect::{AccountRef, Call, Effect};
use super::errors::ORDER_TIMEOUT;
use super::in_flight::{Subject, Waiting};
use super::schedule;
use jaco_kit_core::Now;
use jaco_model::command::AcmeChange;
use jaco_model::entity::{AcmeAccount, AcmeOrder, FailureClass, OrderState};
use jaco_model::spec::Challenge;
use jaco_model::{NodeId, WallMs};
use jaco_state::{DesiredCertificate, Wildcards, acme_domains, needs_acme_sweep, token_expires_at};
use std::sync::Arc;
use std::time::Duration;

/// Maximum wait for a node that is down to apply an HTTP-01 token.
const TOKEN_REPLICATION_WAIT: Duration = Duration::from_secs(10);

impl AcmeCore {
    /// Returns all effects that are due and sets the next wake-up.
    pub(super) fn reconcile(&mut self, now: Now) -> Vec<Effect> {
        self.wake_at = None;
        if self.term.is_none() || !self.settings.enabled {
            return Vec::new();
        }
        if self.applied != self.state.acme_settings() {
            return Vec::new();
        }
        self.wake_at = Some(now.mono.plus(schedule::SLEEP_MAX));
        let mut effects = self.retry_proposals(now);
        effects.extend(self.recheck_clocks(now));
        effects.extend(self.change_keys(now));
        effects.extend(self.revoke_certificates(now));
        let live: Vec<_> = self.state.acme_orders.values().cloned().collect();
        for order in &live {
            effects.extend(self.advance_order(now, order));
        }
        effects.extend(self.remove_records(now));
        let seed = self.settings.seed;
        let mut wanted = self.wanted(now);
        // Hash order keeps the limit on concurrent orders from favouring the start of the alphabet.
        wanted.sort_by_key(|(domain, _)| schedule::hash(domain, seed));
        let domains: Vec<String> = wanted.iter().map(|(domain, _)| domain.clone()).collect();
        effects.extend(self.poll_renewal_info(now, &domains));
        effects.extend(self.check_names(now, &wanted));
        effects.extend(self.start_orders(now, wanted));
        let is_due = needs_acme_sweep(&self.state, self.wall(now));
        if is_due && self.is_idle(now, &Subject::Sweep) {
            effects.push(self.propose(now, Subject::Sweep, AcmeChange::Sweep));
        }
        let ends = self.state.challenge_tokens.values().filter_map(|token| token_expires_at(token));
        if let Some(end) = ends.min() {
            self.wake_by_wall(now, end);
        }
        effects
    }

    /// Returns the domains that need a certificate and are not covered by a wildcard.
    fn wanted(&self, now: Now) -> Vec<(String, DesiredCertificate)> {
        let wildcards = Wildcards::of(&self.state);
        let wall = self.wall(now);
        let mut wanted = acme_domains(&self.state);
        wanted.retain(|domain, request| {
            let above = wildcards.matching(domain, &request.owner);
            !above.is_some_and(|wildcard| wildcard.covers_subdomains(wall))
        });
        wanted.into_iter().collect()
    }

    /// Repeats the proposals whose result is unknown.
    fn retry_proposals(&mut self, now: Now) -> Vec<Effect> {
        let mut again = Vec::new();
        let mut later = Vec::new();
        for (subject, entry) in &self.in_flight {
            let Some(Waiting::Step { change, op: None, accepted: false, .. }) = &entry.waiting
            else {
                continue;
            };
            match entry.backoff_until.filter(|until| *until > now.mono) {
                Some(until) => later.push(until),
                None => again.push((subject.clone(), change.as_ref().clone())),
            }
        }
        later.into_iter().for_each(|at| self.wake_by(at));
        again.into_iter().map(|(subject, change)| self.propose(now, subject, change)).collect()
    }

    /// Returns the account. If there is none, the error holds the call that creates it, unless that
    /// call is in flight or backing off. An exposed account is withheld until its key has changed.
    pub(super) fn account(
        &mut self,
        now: Now,
        directory: &str,
        contact: &str,
    ) -> Result<Arc<AcmeAccount>, Option<Box<Effect>>> {
        let key = (directory.to_owned(), contact.to_owned());
        if let Some(account) = self.state.acme_accounts.get(&key) {
            return if account.key_change.is_some() { Err(None) } else { Ok(account.clone()) };
        }
        let status = self.state.acme_directories.get(&key);
        let retry =
            status.and_then(|status| status.failure.as_ref()).map(|failure| failure.retry_at);
        if let Some(at) = retry.filter(|at| *at > self.wall(now)) {
            self.wake_by_wall(now, at);
            return Err(None);
        }
        let subject = Subject::Account(key.0.clone(), key.1.clone());
        if !self.is_idle(now, &subject) {
            return Err(None);
        }
        let call = Call::NewAccount { directory: key.0, contact: key.1 };
        Err(Some(Box::new(self.start_call(now, subject, call))))
    }

    fn advance_order(&mut self, now: Now, live: &AcmeOrder) -> Option<Effect> {
        let subject = Subject::Domain(live.domain.clone());
        let is_in_flight =
            self.in_flight.get(&subject).is_some_and(|entry| entry.waiting.is_some());
        if is_in_flight || self.has_clock_skew(&live.directory) {
            return None;
        }
        let limit = schedule::after(live.started_at, ORDER_TIMEOUT);
        if self.wall(now) >= limit {
            let detail = "the order did not complete within an hour".to_owned();
            return Some(self.fail_order(now, live, FailureClass::Timeout, detail, None));
        }
        self.wake_by_wall(now, limit);
        if let Some(detail) = self.missing_provider(live) {
            return Some(self.fail_order(now, live, FailureClass::Dns, detail, None));
        }
        if !self.is_idle(now, &subject) || !self.has_passed(now, live.not_before) {
            return None;
        }
        let account = match self.account(now, &live.directory, &live.contact) {
            Ok(account) => account,
            Err(effect) => return effect.map(|effect| *effect),
        };
        // A hold only blocks new orders; those that the CA has accepted continue.
        let is_held = live.url.is_none()
            && (self.is_hold_pending(&live.directory, &live.contact)
                || !self.has_passed(now, account.held_until));
        if is_held {
            return None;
        }
        let call = self.next_call(now, &subject, live, &account)?;
        Some(self.start_call(now, subject, call))
    }

    /// Returns true if a hold on the account is proposed but not yet applied.
    pub(super) fn is_hold_pending(&self, directory: &str, contact: &str) -> bool {
        let subject = Subject::Account(directory.to_owned(), contact.to_owned());
        let change = self.in_flight.get(&subject).and_then(|entry| entry.change());
        matches!(change, Some(AcmeChange::Hold { .. }))
    }

    /// Returns true if `at` is unset or has passed; otherwise sets a timer for it.
    pub(super) fn has_passed(&mut self, now: Now, at: Option<WallMs>) -> bool {
        let Some(at) = at.filter(|at| *at > self.wall(now)) else { return true };
        self.wake_by_wall(now, at);
        false
    }

    /// Returns the next call for an order, or `None` if the order must wait.
    fn next_call(
        &mut self,
        now: Now,
        subject: &Subject,
        live: &AcmeOrder,
        stored: &AcmeAccount,
    ) -> Option<Call> {
        let directory = live.directory.clone();
        let domain = live.domain.clone();
        if live.state == OrderState::Preflight {
            let account = stored.url.clone();
            let challenge = live.challenge.clone();
            return Some(Call::Preflight { directory, account, domain, challenge });
        }
        let account = AccountRef { directory, credentials: stored.credentials.clone() };
        let Some(order) = live.url.clone() else {
            let entry = self.in_flight.entry(subject.clone()).or_default();
            // After an earlier attempt or a leader change, the CA may already have the order.
            let find_existing = !std::mem::take(&mut entry.is_unsent);
            let account_url = stored.url.clone();
            let replaces = live.replaces.clone();
            return Some(Call::NewOrder { account, account_url, domain, replaces, find_existing });
        };
        let dns = live.challenge != Challenge::Http;
        Some(match &live.state {
            OrderState::Preflight | OrderState::Ordering => Call::Challenge { account, order, dns },
            OrderState::ChallengeReady if dns => {
                if self.is_being_removed(live) {
                    return None;
                }
                match self.record_call(subject, live) {
                    Some(call) => call,
                    None => Call::StartValidation { account, order, dns },
                }
            }
            OrderState::ChallengeReady => {
                if !self.is_token_replicated(now, subject, live) {
                    return None;
                }
                Call::StartValidation { account, order, dns }
            }
            OrderState::Validating => Call::Poll { account, order },
            OrderState::Finalizing { key } => {
                Call::Finalize { account, order, domain, key: key.clone() }
            }
        })
    }

    /// Returns true once every live node serves the HTTP-01 token. The CA's validation request
    /// may reach any of them.
    fn is_token_replicated(&mut self, now: Now, subject: &Subject, live: &AcmeOrder) -> bool {
        let key = (live.domain.clone(), live.token.clone().unwrap_or_default());
        let token = self.state.challenge_tokens.get(&key);
        let index = token.map_or(u64::MAX, |token| token.index);
        let is_for_proxy = token.is_some_and(|token| token.record.is_none());
        if is_for_proxy && self.proxy_index.is_some_and(|confirmed| confirmed < index) {
            return false;
        }
        let missing: Vec<NodeId> = self
            .state
            .nodes
            .keys()
            .filter(|node| **node != self.settings.me)
            .filter(|node| self.progress.get(*node).is_none_or(|peer| peer.applied < index))
            .cloned()
            .collect();
        if missing.is_empty() {
            return true;
        }
        let entry = self.in_flight.entry(subject.clone()).or_default();
        let since = *entry.propagating_since.get_or_insert(now.mono);
        let limit = since.plus(TOKEN_REPLICATION_WAIT);
        if now.mono < limit {
            self.wake_by(limit);
            return false;
        }
        let is_up = |node: &NodeId| self.progress.get(node).is_some_and(|peer| peer.up);
        !missing.iter().any(is_up)
    }
}
