//! The leader's in-memory state per subject: the one call or proposal in flight, and the back-off.

use jaco_kit_core::{Mono, OpId};
use jaco_model::command::AcmeChange;
use jaco_model::entity::{
    AccountFailure, AcmeAccount, AcmeOrder, CaClockSkew, Certificate, ChallengeToken,
    ExposedCertificate, ExposedCertificateId,
};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The entity that a call or proposal concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// An account, by directory URL and contact.
    Account(String, String),
    /// The clock check of a CA, by directory URL and contact.
    Clock(String, String),
    Domain(String),
    /// A published record whose order has ended, by domain and token.
    Record(String, String),
    /// The key change of an exposed account, by directory URL and contact.
    KeyChange((String, String)),
    Revocation(ExposedCertificateId),
    /// The cleanup of expired ACME entries in the state.
    Sweep,
}

/// The part of the state that a subject's steps change. A step counts as applied once it differs.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum SubjectState {
    Account(Option<Arc<AcmeAccount>>, Option<AccountFailure>),
    Clock(Option<CaClockSkew>),
    Domain(Option<Arc<AcmeOrder>>, Option<Arc<Certificate>>),
    Record(Option<Arc<ChallengeToken>>),
    Revocation { exposed: Option<Arc<ExposedCertificate>>, lacks_successor: bool },
    Sweep(bool),
}

impl SubjectState {
    pub(super) fn of(state: &State, subject: &Subject, due: bool) -> SubjectState {
        let key = |a: &String, b: &String| (a.clone(), b.clone());
        match subject {
            Subject::Account(directory, contact) => {
                let key = key(directory, contact);
                let status = state.acme_directories.get(&key);
                let failure = status.and_then(|status| status.failure.clone());
                SubjectState::Account(state.acme_accounts.get(&key).cloned(), failure)
            }
            Subject::Clock(directory, contact) => {
                let status = state.acme_directories.get(&key(directory, contact));
                SubjectState::Clock(status.and_then(|status| status.clock))
            }
            Subject::Domain(domain) => SubjectState::Domain(
                state.acme_orders.get(domain).cloned(),
                state.certificates.get(domain).cloned(),
            ),
            Subject::Record(domain, token) => {
                SubjectState::Record(state.challenge_tokens.get(&key(domain, token)).cloned())
            }
            Subject::KeyChange(id) => {
                SubjectState::Account(state.acme_accounts.get(id).cloned(), None)
            }
            Subject::Revocation(id) => {
                let exposed = state.exposed_certificates.get(id);
                let lacks_successor = exposed.is_some_and(|exposed| state.lacks_successor(exposed));
                SubjectState::Revocation { exposed: exposed.cloned(), lacks_successor }
            }
            Subject::Sweep => SubjectState::Sweep(due),
        }
    }
}

/// The operation that a subject is waiting for.
#[derive(Debug, PartialEq)]
pub(super) enum Waiting {
    Call(OpId),
    /// A proposal, which is repeated until it is applied or rejected.
    Step {
        change: Box<AcmeChange>,
        op: Option<OpId>,
        accepted: bool,
        seen: SubjectState,
    },
}

/// The progress of a subject's current step.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    pub(super) waiting: Option<Waiting>,
    pub(super) backoff_until: Option<Mono>,
    /// Number of retries or polls of this step.
    pub(super) retries: u32,
    /// Start of the wait for the token or record to propagate.
    pub(super) propagating_since: Option<Mono>,
    /// This leader started the order and has not sent it, so the CA cannot have it yet.
    pub(super) is_unsent: bool,
    /// The record was published by this leader.
    pub(super) is_published: bool,
    /// All authoritative servers have the record.
    pub(super) is_visible: bool,
}

impl InFlight {
    /// Returns the change that is being proposed.
    pub(super) fn change(&self) -> Option<&AcmeChange> {
        match &self.waiting {
            Some(Waiting::Step { change, .. }) => Some(change),
            Some(Waiting::Call(_)) | None => None,
        }
    }

    /// Resets the entry after its step has been applied.
    pub(super) fn reset(&mut self, is_unsent: bool) {
        *self = InFlight { is_unsent, ..InFlight::default() };
    }
}

pub(super) type InFlightMap = BTreeMap<Subject, InFlight>;
