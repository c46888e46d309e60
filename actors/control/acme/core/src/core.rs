//! [`AcmeCore`]: dispatches inputs and keeps at most one call or proposal in flight per subject.
//!
//! Tested in `tests/acme/main.rs`.

use super::effect::{Call, Effect};
use super::in_flight::{InFlightMap, Subject, SubjectState, Waiting};
use super::input::{Input, PeerProgress, Settings};
use super::name_checks::NameWatch;
use super::schedule;
use jaco_kit_core::{Core, Mono, Now, OpId, OpIds, Restart};
use jaco_model::command::{AcmeChange, AcmeStep};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::{AcmeSettings, State, needs_acme_sweep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Delay before retrying a proposal that was rejected or has an unknown result.
const PROPOSE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Decides which certificates to order and drives each order. Acts only on the leader.
#[derive(Debug)]
pub struct AcmeCore {
    pub(super) settings: Settings,
    /// The settings of the cluster that `settings` and the driver have.
    pub(super) applied: AcmeSettings,
    pub(super) state: Arc<State>,
    /// The raft term while this node is the leader.
    pub(super) term: Option<u64>,
    pub(super) progress: BTreeMap<NodeId, PeerProgress>,
    /// The log index of the table that this node's proxy has, once that is known.
    pub(super) proxy_index: Option<u64>,
    pub(super) in_flight: InFlightMap,
    /// Domains that are rechecked after a failed order; `None` until this leader's first pass.
    pub(super) names: Option<BTreeMap<String, NameWatch>>,
    pub(super) wake_at: Option<Mono>,
    ops: OpIds,
}

impl AcmeCore {
    /// Creates a core with an empty state.
    pub fn new(settings: Settings) -> AcmeCore {
        AcmeCore {
            ops: OpIds::default(),
            settings,
            applied: AcmeSettings::default(),
            state: Arc::new(State::default()),
            term: None,
            progress: BTreeMap::new(),
            proxy_index: None,
            in_flight: InFlightMap::new(),
            names: None,
            wake_at: None,
        }
    }

    /// Returns cluster time, which is never earlier than the time in the state.
    pub(super) fn wall(&self, now: Now) -> WallMs {
        WallMs(now.wall.0).max(self.state.cluster_time())
    }

    /// Proposes a change and blocks the subject until the change is applied.
    pub(super) fn propose(&mut self, now: Now, subject: Subject, change: AcmeChange) -> Effect {
        let op = self.ops.next_id();
        let due = needs_acme_sweep(&self.state, self.wall(now));
        let seen = SubjectState::of(&self.state, &subject, due);
        let step = AcmeStep { term: self.term.unwrap_or(0), change: change.clone() };
        let entry = self.in_flight.entry(subject).or_default();
        entry.waiting =
            Some(Waiting::Step { change: Box::new(change), op: Some(op), accepted: false, seen });
        Effect::Propose { op, step }
    }

    pub(super) fn next_op(&mut self) -> OpId {
        self.ops.next_id()
    }

    /// Starts a call and blocks the subject until the result arrives.
    pub(super) fn start_call(&mut self, now: Now, subject: Subject, call: Call) -> Effect {
        let op = self.ops.next_id();
        let at = self.wall(now);
        self.in_flight.entry(subject).or_default().waiting = Some(Waiting::Call(op));
        Effect::Call { op, at, call }
    }

    /// Clears the in-flight entries whose change has been applied.
    fn clear_applied(&mut self, now: Now) {
        let due = needs_acme_sweep(&self.state, self.wall(now));
        let state = &self.state;
        let term = self.term;
        for (subject, entry) in &mut self.in_flight {
            let Some(Waiting::Step { seen, change, .. }) = &entry.waiting else { continue };
            if *seen == SubjectState::of(state, subject, due) {
                continue;
            }
            let is_ours = match subject {
                Subject::Domain(domain) => {
                    let order = state.acme_orders.get(domain);
                    order.is_some_and(|order| order.url.is_none() && Some(order.term) == term)
                }
                _ => false,
            };
            // Only the leader that started an order can be sure that the CA has not seen it.
            let is_unsent = match change.as_ref() {
                AcmeChange::Begin { .. } => is_ours,
                AcmeChange::Preflighted { .. }
                | AcmeChange::NotReplacing { .. }
                | AcmeChange::Wait { .. } => is_ours && entry.is_unsent,
                _ => false,
            };
            entry.reset(is_unsent);
        }
    }

    fn on_proposed(&mut self, now: Now, op: OpId, result: Result<(), Fault>) {
        let matches_op = |waiting: &Option<Waiting>| matches!(waiting, Some(Waiting::Step { op: Some(sent), .. }) if *sent == op);
        let Some(entry) = self.in_flight.values_mut().find(|entry| matches_op(&entry.waiting))
        else {
            return;
        };
        let Some(Waiting::Step { change, op, accepted, .. }) = &mut entry.waiting else { return };
        match result {
            // A sweep may leave the state unchanged, so do not wait for a change.
            Ok(()) if **change == AcmeChange::Sweep => entry.waiting = None,
            Ok(()) => {
                *op = None;
                *accepted = true;
                return;
            }
            Err(fault) if is_rejection(&fault) => entry.waiting = None,
            // The result is unknown. Keep the change, so that it is proposed again.
            Err(_) => *op = None,
        }
        entry.backoff_until = Some(now.mono.plus(PROPOSE_RETRY_DELAY));
    }

    /// Delays the subject's next step. `wait` maps the number of retries to the delay.
    pub(super) fn back_off(&mut self, now: Now, subject: &Subject, wait: fn(u32) -> Duration) {
        let entry = self.in_flight.entry(subject.clone()).or_default();
        let own = wait(entry.retries);
        entry.retries = entry.retries.saturating_add(1);
        entry.backoff_until = Some(now.mono.plus(own));
    }

    /// Returns true if the subject is neither in flight nor backing off. During a back-off, sets a
    /// timer for its end.
    pub(super) fn is_idle(&mut self, now: Now, subject: &Subject) -> bool {
        let Some(entry) = self.in_flight.get(subject) else { return true };
        if entry.waiting.is_some() {
            return false;
        }
        match entry.backoff_until {
            Some(until) if until > now.mono => {
                self.wake_by(until);
                false
            }
            _ => true,
        }
    }

    /// Requests a wake-up no later than `at`.
    pub(super) fn wake_by(&mut self, at: Mono) {
        self.wake_at = Some(self.wake_at.map_or(at, |wake| wake.min(at)));
    }

    pub(super) fn wake_by_wall(&mut self, now: Now, at: WallMs) {
        let wait = Duration::from_millis(at.0.saturating_sub(self.wall(now).0).max(1));
        self.wake_by(now.mono.plus(wait.min(schedule::SLEEP_MAX)));
    }
}

/// Returns true if the state machine rejected the command, as opposed to a timeout.
fn is_rejection(fault: &Fault) -> bool {
    matches!(fault.code, ErrorCode::Conflict | ErrorCode::NotFound | ErrorCode::Forbidden)
}

impl Core for AcmeCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        match input {
            Input::StateChanged(state) => {
                self.state = state;
                self.clear_applied(now);
            }
            Input::Leadership(term) => {
                if self.term != term {
                    // Another leader may have advanced the orders; resume from the state.
                    self.in_flight.clear();
                    self.names = None;
                }
                self.term = term;
            }
            Input::Configured(applied, settings) => {
                self.applied = applied;
                self.settings = *settings;
                // The new values may mend the calls that have failed.
                self.in_flight.values_mut().for_each(|entry| entry.backoff_until = None);
            }
            Input::Progress(progress) => self.progress = progress,
            Input::ProxyConfirmed(index) => self.proxy_index = Some(index),
            Input::Proposed { op, result } => self.on_proposed(now, op, result),
            Input::CallFinished { op, result } => effects = self.on_call_finished(now, op, result),
        }
        effects.extend(self.reconcile(now));
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.reconcile(now)
    }

    fn deadline(&self) -> Option<Mono> {
        self.wake_at
    }
}

impl Restart for AcmeCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}
