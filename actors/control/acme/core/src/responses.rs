//! Handles the responses to calls and proposes the resulting state changes.

use super::core::AcmeCore;
use super::effect::{Call, CallFailure, CallResponse, Effect};
use super::in_flight::{Subject, Waiting};
use super::schedule;
use jaco_kit_core::{Now, OpId};
use jaco_model::command::AcmeChange;
use jaco_model::entity::{AcmeOrder, FailureClass, OrderState};
use jaco_model::spec::Challenge;
use std::time::Duration;

impl AcmeCore {
    /// Handles the result of a call. A result for an unknown operation is ignored.
    pub(super) fn on_call_finished(
        &mut self,
        now: Now,
        op: OpId,
        result: Result<CallResponse, CallFailure>,
    ) -> Vec<Effect> {
        let found = match &result {
            Ok(CallResponse::NameChecked(found)) => Some(found.clone()),
            _ => None,
        };
        if self.on_name_checked(op, found) {
            return Vec::new();
        }
        let matches_op = |waiting: &Option<Waiting>| *waiting == Some(Waiting::Call(op));
        let found = self.in_flight.iter_mut().find(|(_, entry)| matches_op(&entry.waiting));
        let Some((subject, entry)) = found else { return Vec::new() };
        entry.waiting = None;
        let subject = subject.clone();
        match (&subject, result) {
            (Subject::Domain(domain), Ok(response)) => {
                self.on_domain_response(now, &subject, domain, response)
            }
            (
                Subject::Account(directory, contact),
                Ok(CallResponse::Account { url, credentials }),
            ) => {
                let directory = directory.clone();
                let contact = contact.clone();
                let change = AcmeChange::Account { directory, contact, url, credentials };
                vec![self.propose(now, subject, change)]
            }
            (Subject::Clock(directory, contact), Ok(_)) => {
                let directory = directory.clone();
                let contact = contact.clone();
                let change = AcmeChange::Clock { directory, contact, suspicion: None };
                vec![self.propose(now, subject, change)]
            }
            (Subject::Record(domain, token), Ok(_)) => {
                let domain = domain.clone();
                let token = token.clone();
                vec![self.propose(now, subject, AcmeChange::RecordRemoved { domain, token })]
            }
            (Subject::KeyChange(id), Ok(response)) => {
                Vec::from_iter(self.on_key_change_response(now, id, response))
            }
            (Subject::Revocation(id), Ok(response)) => {
                vec![self.on_revocation_response(now, id, response)]
            }
            (Subject::Account(..) | Subject::Sweep, Ok(_)) => Vec::new(),
            (_, Err(failure)) => self.on_call_failed(now, &subject, failure),
        }
    }

    fn on_domain_response(
        &mut self,
        now: Now,
        subject: &Subject,
        domain: &str,
        response: CallResponse,
    ) -> Vec<Effect> {
        if let CallResponse::RenewalInfo { id, window, explanation, retry_after } = response {
            let advice = self.on_renewal_info(now, domain, id, window, explanation, retry_after);
            return advice.into_iter().collect();
        }
        let Some(live) = self.state.acme_orders.get(domain).cloned() else { return Vec::new() };
        if let CallResponse::Waiting { retry_after, detail } = response {
            return self.on_pending(now, subject, &live, retry_after, &detail);
        }
        if let CallResponse::Invalid { kind, detail } = response {
            let class = match (kind.as_str(), &live.state) {
                (_, OrderState::Preflight) => FailureClass::Preflight,
                ("mismatch", _) => FailureClass::OrderLost,
                ("caa" | "rejectedIdentifier", _) => FailureClass::Operator,
                _ => FailureClass::Validation,
            };
            return vec![self.fail_order(now, &live, class, detail, None)];
        }
        if self.track_dns01_progress(subject, &live, &response) {
            return Vec::new();
        }
        let domain = domain.to_owned();
        // The order has a URL once the CA has created it.
        let change = match (response, live.url.clone()) {
            (CallResponse::Verified, None) => AcmeChange::Preflighted { domain },
            (CallResponse::Order { url }, None) => AcmeChange::Ordered { domain, url },
            (CallResponse::Challenge { url, token, key_authorisation, record }, Some(order)) => {
                // A DNS-01 challenge is not served over HTTP, so it needs no key authorisation.
                let key_authorisation =
                    record.as_ref().map_or(key_authorisation, |_| String::new());
                AcmeChange::Challenge { domain, order, url, token, key_authorisation, record }
            }
            (CallResponse::Done, Some(order)) => AcmeChange::Validating { domain, order },
            (CallResponse::Verified, Some(_)) if live.state == OrderState::Validating => {
                return vec![self.start_call(now, subject.clone(), Call::NewKey)];
            }
            // The CA already has a valid authorisation, so no challenge is needed.
            (CallResponse::Verified, Some(order)) => AcmeChange::Validating { domain, order },
            (CallResponse::Key(key), Some(order)) => AcmeChange::Finalizing { domain, order, key },
            (CallResponse::Certificate { chain, not_before, not_after }, Some(order)) => {
                AcmeChange::Issued { domain, order, chain, not_before, not_after }
            }
            _ => return Vec::new(),
        };
        vec![self.propose(now, subject.clone(), change)]
    }

    /// Records that a DNS-01 record was published or has propagated. Returns false if the response
    /// concerns another step.
    fn track_dns01_progress(
        &mut self,
        subject: &Subject,
        live: &AcmeOrder,
        response: &CallResponse,
    ) -> bool {
        let is_ready = live.state == OrderState::ChallengeReady;
        if !is_ready || live.challenge == Challenge::Http {
            return false;
        }
        let entry = self.in_flight.entry(subject.clone()).or_default();
        match response {
            CallResponse::Done if !entry.is_published => entry.is_published = true,
            CallResponse::Verified if !entry.is_visible => entry.is_visible = true,
            _ => return false,
        }
        entry.retries = 0;
        entry.backoff_until = None;
        true
    }

    /// Schedules the next poll, or fails the order if its DNS-01 record did not propagate in time.
    fn on_pending(
        &mut self,
        now: Now,
        subject: &Subject,
        live: &AcmeOrder,
        retry_after: Option<Duration>,
        detail: &str,
    ) -> Vec<Effect> {
        if let (OrderState::ChallengeReady, Challenge::Dns(provider)) =
            (&live.state, &live.challenge)
        {
            let limit = self.propagation_timeout(provider).unwrap_or_default();
            let entry = self.in_flight.entry(subject.clone()).or_default();
            let since = *entry.propagating_since.get_or_insert(now.mono);
            if since.plus(limit) <= now.mono {
                let name = jaco_model::name::challenge_name(&live.domain);
                let limit = limit.as_secs();
                let detail = format!("the record {name} is not visible after {limit} s: {detail}");
                return vec![self.fail_order(now, live, FailureClass::Dns, detail, None)];
            }
        }
        self.retry_later(now, live, retry_after, detail, schedule::poll_delay)
    }
}
