//! After a rekey: changes the keys of the exposed accounts, and revokes the exposed certificates.
//!
//! Their successors come from ordinary orders. Tested in `tests/acme/rekey.rs`.

use super::core::AcmeCore;
use super::effect::{AccountRef, Call, CallFailure, CallResponse, Effect};
use super::in_flight::Subject;
use super::schedule;
use jaco_kit_core::Now;
use jaco_model::command::{
    AcmeChange, KeyChangeOutcome, KeyChangeStep, RevocationProgress, RevocationStep,
};
use jaco_model::entity::{AccountFailure, AcmeAccount, ExposedCertificate, ExposedCertificateId};
use jaco_queries::exposed_accounts;
use std::time::Duration;

/// Maximum number of concurrent revocations.
const REVOCATIONS_MAX: usize = 4;
/// An account whose key change fails for this long is given up. Its CA may be gone, and otherwise
/// the account would keep its certificates from being renewed.
const KEY_CHANGE_TIMEOUT: Duration = Duration::from_hours(2 * 24);

/// The directory URL and the contact of an account.
type AccountId = (String, String);

impl AcmeCore {
    pub(super) fn change_keys(&mut self, now: Now) -> Vec<Effect> {
        let state = self.state.clone();
        exposed_accounts(&state).filter_map(|account| self.change_key(now, account)).collect()
    }

    fn change_key(&mut self, now: Now, account: &AcmeAccount) -> Option<Effect> {
        let change = account.key_change.as_ref()?;
        let directory = account.directory.clone();
        let subject = Subject::KeyChange((directory.clone(), account.contact.clone()));
        if !self.is_idle(now, &subject) || !self.may_call(now, &directory, change.failure.as_ref())
        {
            return None;
        }
        let account = AccountRef { directory, credentials: account.credentials.clone() };
        let call = match change.next_key.clone() {
            Some(next_key) => Call::ChangeKey { account, next_key },
            None => Call::NewKey,
        };
        Some(self.start_call(now, subject, call))
    }

    pub(super) fn on_key_change_response(
        &mut self,
        now: Now,
        id: &AccountId,
        response: CallResponse,
    ) -> Option<Effect> {
        let step = match response {
            CallResponse::Key(next_key) => KeyChangeStep::Prepared { next_key },
            CallResponse::KeyChangeEnded { next_key, outcome } => {
                KeyChangeStep::Ended { next_key, outcome }
            }
            _ => return None,
        };
        Some(self.propose_key_change(now, id, step))
    }

    pub(super) fn on_key_change_error(
        &mut self,
        now: Now,
        id: &AccountId,
        failure: CallFailure,
    ) -> Option<Effect> {
        let change = self.state.acme_accounts.get(id)?.key_change.as_ref()?;
        let before = change.failure.as_ref();
        let (detail, retry_at) = self.plan_retry(now, before, failure);
        let limit = before.map(|before| schedule::after(before.since, KEY_CHANGE_TIMEOUT));
        let step = match change.next_key.clone() {
            Some(next_key) if limit.is_some_and(|limit| limit <= self.wall(now)) => {
                KeyChangeStep::Ended { next_key, outcome: KeyChangeOutcome::Lost { detail } }
            }
            _ => KeyChangeStep::Failed { detail, retry_at },
        };
        Some(self.propose_key_change(now, id, step))
    }

    fn propose_key_change(&mut self, now: Now, id: &AccountId, step: KeyChangeStep) -> Effect {
        let (directory, contact) = id.clone();
        let change = AcmeChange::KeyChange { directory, contact, step };
        self.propose(now, Subject::KeyChange(id.clone()), change)
    }

    pub(super) fn revoke_certificates(&mut self, now: Now) -> Vec<Effect> {
        let state = self.state.clone();
        if state.exposed_certificates.is_empty() {
            return Vec::new();
        }
        let needed = state.domains_needing_own_certificate(self.wall(now));
        let running = self.in_flight.iter().filter(|(subject, entry)| {
            matches!(subject, Subject::Revocation(_)) && entry.waiting.is_some()
        });
        let room = REVOCATIONS_MAX.saturating_sub(running.count());
        let all = state.exposed_certificates.values();
        all.filter_map(|exposed| self.revoke(now, exposed, needed.contains(&exposed.domain)))
            .take(room)
            .collect()
    }

    fn revoke(
        &mut self,
        now: Now,
        exposed: &ExposedCertificate,
        is_needed: bool,
    ) -> Option<Effect> {
        let id = exposed.id();
        let subject = Subject::Revocation(id.clone());
        if !self.is_idle(now, &subject) {
            return None;
        }
        if self.has_passed(now, Some(exposed.not_after)) {
            return Some(self.propose_revocation(now, &id, RevocationProgress::Expired));
        }
        if self.state.lacks_successor(exposed) {
            if is_needed {
                return None;
            }
            return Some(self.propose_revocation(now, &id, RevocationProgress::Withdrawn));
        }
        if !self.may_call(now, &exposed.directory, exposed.failure.as_ref()) {
            return None;
        }
        let ExposedCertificate { directory, chain, key, .. } = exposed.clone();
        Some(self.start_call(now, subject, Call::Revoke { directory, chain, key }))
    }

    pub(super) fn on_revocation_response(
        &mut self,
        now: Now,
        id: &ExposedCertificateId,
        response: CallResponse,
    ) -> Effect {
        let progress = match response {
            CallResponse::Invalid { detail, .. } => RevocationProgress::Refused { detail },
            _ => RevocationProgress::Revoked,
        };
        self.propose_revocation(now, id, progress)
    }

    pub(super) fn on_revocation_error(
        &mut self,
        now: Now,
        id: &ExposedCertificateId,
        failure: CallFailure,
    ) -> Option<Effect> {
        let before = self.state.exposed_certificates.get(id)?.failure.as_ref();
        let (detail, retry_at) = self.plan_retry(now, before, failure);
        Some(self.propose_revocation(now, id, RevocationProgress::Failed { detail, retry_at }))
    }

    fn propose_revocation(
        &mut self,
        now: Now,
        id: &ExposedCertificateId,
        progress: RevocationProgress,
    ) -> Effect {
        let change = AcmeChange::Revocation(RevocationStep { certificate: id.clone(), progress });
        self.propose(now, Subject::Revocation(id.clone()), change)
    }

    /// Returns true if neither the CA's clock nor the last failure delays a call.
    fn may_call(&mut self, now: Now, directory: &str, last: Option<&AccountFailure>) -> bool {
        !self.has_clock_skew(directory) && self.has_passed(now, last.map(|last| last.retry_at))
    }
}
