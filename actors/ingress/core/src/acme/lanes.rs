//! The leader's in-memory state per subject: the one call or proposal in flight, and the back-off.

use jaco_kit_core::{Mono, OpId};
use jaco_model::command::AcmeChange;
use jaco_model::entity::{
    AccountFailure, AcmeAccount, AcmeOrder, Certificate, ChallengeToken, ClockSuspicion,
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
    /// The cleanup of expired ACME entries in the state.
    Sweep,
}

/// The part of the state that a subject's steps change. A step counts as applied once it differs.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum View {
    Account(Option<Arc<AcmeAccount>>, Option<AccountFailure>),
    Clock(Option<ClockSuspicion>),
    Domain(Option<Arc<AcmeOrder>>, Option<Arc<Certificate>>),
    Record(Option<Arc<ChallengeToken>>),
    Sweep(bool),
}

impl View {
    pub(super) fn of(state: &State, subject: &Subject, due: bool) -> View {
        let key = |a: &String, b: &String| (a.clone(), b.clone());
        match subject {
            Subject::Account(directory, contact) => {
                let key = key(directory, contact);
                let standing = state.acme_standings.get(&key);
                let failure = standing.and_then(|standing| standing.failure.clone());
                View::Account(state.acme_accounts.get(&key).cloned(), failure)
            }
            Subject::Clock(directory, contact) => {
                let standing = state.acme_standings.get(&key(directory, contact));
                View::Clock(standing.and_then(|standing| standing.clock))
            }
            Subject::Domain(domain) => View::Domain(
                state.acme_orders.get(domain).cloned(),
                state.certificates.get(domain).cloned(),
            ),
            Subject::Record(domain, token) => {
                View::Record(state.challenge_tokens.get(&key(domain, token)).cloned())
            }
            Subject::Sweep => View::Sweep(due),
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
        seen: View,
    },
}

/// The progress of a subject's current step.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) waiting: Option<Waiting>,
    pub(super) rest_until: Option<Mono>,
    /// Number of retries or polls of this step.
    pub(super) misses: u32,
    /// Start of the wait for the token or record to propagate.
    pub(super) gate_since: Option<Mono>,
    /// This leader started the order and has not sent it, so the CA cannot have it yet.
    pub(super) is_unsent: bool,
    /// The record was published by this leader.
    pub(super) is_published: bool,
    /// All authoritative servers have the record.
    pub(super) is_visible: bool,
}

impl Lane {
    /// Returns the change that is being proposed.
    pub(super) fn change(&self) -> Option<&AcmeChange> {
        match &self.waiting {
            Some(Waiting::Step { change, .. }) => Some(change),
            Some(Waiting::Call(_)) | None => None,
        }
    }

    /// Resets the entry after its step has been applied.
    pub(super) fn settle(&mut self, is_unsent: bool) {
        *self = Lane { is_unsent, ..Lane::default() };
    }
}

pub(super) type Lanes = BTreeMap<Subject, Lane>;
