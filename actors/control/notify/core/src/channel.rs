//! The order, pace and retries of one channel's alerts.

use crate::Audience;
use crate::settings::{ATTEMPTS_IN_TURN, BURST, PACE, RETRY};
use jaco_kit_core::{Backoff, Mono, OpId};
use jaco_model::entity::{Incident, IncidentPhase};
use std::collections::BTreeMap;

/// An alert, by the id of its incident.
pub(crate) type AlertKey = (String, IncidentPhase);

/// One destination of alerts. It has at most one attempt in flight.
#[derive(Debug)]
pub(crate) struct Channel {
    pub(crate) name: String,
    pub(crate) audience: Audience,
    /// An accepted alert that the state does not show yet. The next one waits for that, so a change
    /// of leader repeats at most one.
    pub(crate) unrecorded: Option<AlertKey>,
    /// The time at which a waiting alert may be sent.
    pub(crate) deadline: Option<Mono>,
    in_flight: Option<(OpId, AlertKey)>,
    /// Attempts without success, by incident.
    failures: BTreeMap<String, u32>,
    backoff: Backoff,
    retry_at: Mono,
    /// The theoretical arrival time of the generic cell rate algorithm.
    paced_until: Mono,
}

impl Channel {
    pub(crate) fn new(name: String, audience: Audience, seed: u64) -> Channel {
        Channel {
            name,
            audience,
            unrecorded: None,
            deadline: None,
            in_flight: None,
            failures: BTreeMap::new(),
            backoff: Backoff::new(RETRY.0, RETRY.1, seed),
            retry_at: Mono(0),
            paced_until: Mono(0),
        }
    }

    /// Returns the alert to send now: the most severe, and of those the oldest.
    pub(crate) fn next<'a>(
        &mut self,
        now: Mono,
        incidents: &[&'a Incident],
    ) -> Option<(&'a Incident, IncidentPhase)> {
        if self.in_flight.is_some() {
            return None;
        }
        let is_due = |incident: &&Incident| incident.due_on(&self.name).is_some();
        let due: Vec<&Incident> = incidents.iter().copied().filter(is_due).collect();
        // An alert that the channel keeps rejecting must not hold up the others.
        let turn = |incident: &Incident| {
            self.failures.get(&incident.id).map_or(0, |n| n / ATTEMPTS_IN_TURN)
        };
        let best = due
            .iter()
            .min_by_key(|incident| (turn(incident), incident.problem.kind, incident.since))?;
        let ready_at = self.retry_at.max(Mono(self.paced_until.0.saturating_sub(tolerance().0)));
        if now < ready_at {
            self.deadline = Some(ready_at);
            return None;
        }
        // The alerts of one subject keep their order, so that the last one tells its state.
        let subject = (best.problem.kind, &best.problem.subject);
        let same = due
            .iter()
            .filter(|incident| (incident.problem.kind, &incident.problem.subject) == subject);
        let first = *same.min_by_key(|incident| (incident.end.is_none(), incident.since))?;
        *self.failures.entry(best.id.clone()).or_default() += 1;
        self.failures.retain(|id, _| due.iter().any(|incident| incident.id == *id));
        Some((first, first.due_on(&self.name)?))
    }

    /// Returns true if the last attempt has failed.
    pub(crate) fn is_failing(&self) -> bool {
        self.backoff.failures() > 0
    }

    /// Returns true if an alert of the incident is on its way, or its delivery is not recorded yet.
    pub(crate) fn is_sending(&self, incident: &str) -> bool {
        let in_flight = self.in_flight.iter().map(|(_, alert)| alert);
        in_flight.chain(&self.unrecorded).any(|(id, _)| id == incident)
    }

    pub(crate) fn start(&mut self, op: OpId, alert: AlertKey) {
        self.in_flight = Some((op, alert));
    }

    /// Takes the result of an attempt. Returns the alert if this channel has accepted it.
    pub(crate) fn finish(&mut self, now: Mono, op: OpId, is_accepted: bool) -> Option<AlertKey> {
        let (_, alert) = self.in_flight.take_if(|(own, _)| *own == op)?;
        if !is_accepted {
            self.retry_at = now.plus(self.backoff.next_delay());
            return None;
        }
        self.backoff.reset();
        self.failures.remove(&alert.0);
        self.paced_until = self.paced_until.max(now).plus(PACE);
        Some(alert)
    }
}

/// Returns the time by which a channel may be ahead of its pace.
fn tolerance() -> Mono {
    Mono(0).plus(PACE * (BURST - 1))
}
