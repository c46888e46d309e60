//! Life cycle of DNS-01 TXT records: publish, wait for propagation, and remove after the order.
//!
//! Tested in `tests/acme/dns01.rs`.

use super::core::AcmeCore;
use super::effect::{Call, Effect, Record};
use super::in_flight::Subject;
use jaco_kit_core::Now;
use jaco_model::entity::{AcmeOrder, ChallengeToken};
use jaco_model::name::challenge_name;
use jaco_queries::deployment_dns_provider;
use std::time::Duration;

impl AcmeCore {
    /// Returns the next call for the order's record, or `None` once validation can start.
    pub(super) fn record_call(&self, subject: &Subject, live: &AcmeOrder) -> Option<Call> {
        let key = (live.domain.clone(), live.token.clone().unwrap_or_default());
        let record = self.record(self.state.challenge_tokens.get(&key)?)?;
        let entry = self.in_flight.get(subject);
        match entry.map(|entry| (entry.is_published, entry.is_visible)) {
            Some((true, true)) => None,
            Some((true, false)) => Some(Call::Propagated(record)),
            _ => Some(Call::Publish(record)),
        }
    }

    /// Returns true if the same record is being removed for an earlier order. CAs may reuse tokens.
    pub(super) fn is_being_removed(&self, live: &AcmeOrder) -> bool {
        let token = live.token.clone().unwrap_or_default();
        let entry = self.in_flight.get(&Subject::Record(live.domain.clone(), token));
        entry.is_some_and(|entry| entry.waiting.is_some())
    }

    /// Removes the records of orders that have ended.
    pub(super) fn remove_records(&mut self, now: Now) -> Vec<Effect> {
        let tokens: Vec<_> = self.state.challenge_tokens.values().cloned().collect();
        let ended = tokens.into_iter().filter(|token| token.expires_at.is_some());
        let mut effects = Vec::new();
        for token in ended {
            let Some(record) = self.record(&token) else { continue };
            // Keep the token: a later configuration may define the provider again.
            if self.propagation_timeout(&record.provider).is_none() {
                continue;
            }
            let subject = Subject::Record(token.domain.clone(), token.token.clone());
            if self.is_idle(now, &subject) {
                effects.push(self.start_call(now, subject, Call::Unpublish(record)));
            }
        }
        effects
    }

    /// Returns the propagation timeout of a DNS provider, or `None` if it is not defined.
    pub(super) fn propagation_timeout(&self, provider: &str) -> Option<Duration> {
        let own =
            deployment_dns_provider(&self.state, provider).map(|(own, _)| own.propagation.std());
        own.or_else(|| self.settings.providers.get(provider).copied())
    }

    fn record(&self, token: &ChallengeToken) -> Option<Record> {
        let record = token.record.as_ref()?;
        let own = deployment_dns_provider(&self.state, &record.provider);
        Some(Record {
            provider: record.provider.clone(),
            own: own.map(|(provider, secret)| Box::new((provider.clone(), secret.cloned()))),
            name: challenge_name(&token.domain),
            value: record.value.clone(),
        })
    }
}
