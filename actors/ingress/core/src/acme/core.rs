//! [`AcmeCore`]: dispatches inputs and keeps at most one call or proposal in flight per subject.
//!
//! Tested in `tests/acme/main.rs`.

use super::effect::{Call, Effect};
use super::input::{Input, PeerProgress, Settings};
use super::lanes::{Lanes, Subject, View, Waiting};
use super::name_checks::NameWatch;
use super::times;
use jaco_kit_core::{Core, Mono, Now, OpId, OpIds};
use jaco_model::command::{AcmeChange, AcmeStep};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::{State, is_acme_due};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Delay before retrying a proposal that was rejected or has an unknown result.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);

/// Decides which certificates to order and drives each order. Acts only on the leader.
#[derive(Debug)]
pub struct AcmeCore {
    pub(super) settings: Settings,
    pub(super) state: Arc<State>,
    /// The raft term while this node is the leader.
    pub(super) term: Option<u64>,
    pub(super) progress: BTreeMap<NodeId, PeerProgress>,
    pub(super) lanes: Lanes,
    /// Domains that are rechecked after a failed order; `None` until this leader's first pass.
    pub(super) names: Option<BTreeMap<String, NameWatch>>,
    pub(super) wake_at: Option<Mono>,
    ops: OpIds,
}

impl AcmeCore {
    /// Creates a core with an empty state.
    pub fn new(settings: Settings) -> AcmeCore {
        AcmeCore {
            ops: OpIds::of_epoch(settings.epoch),
            settings,
            state: Arc::new(State::default()),
            term: None,
            progress: BTreeMap::new(),
            lanes: Lanes::new(),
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
        let due = is_acme_due(&self.state, self.wall(now));
        let seen = View::of(&self.state, &subject, due);
        let step = AcmeStep { term: self.term.unwrap_or(0), change: change.clone() };
        let lane = self.lanes.entry(subject).or_default();
        lane.waiting =
            Some(Waiting::Step { change: Box::new(change), op: Some(op), accepted: false, seen });
        Effect::Propose { op, step }
    }

    pub(super) fn next_op(&mut self) -> OpId {
        self.ops.next_id()
    }

    /// Starts a call and blocks the subject until the result arrives.
    pub(super) fn ask(&mut self, now: Now, subject: Subject, call: Call) -> Effect {
        let (op, at) = (self.ops.next_id(), self.wall(now));
        self.lanes.entry(subject).or_default().waiting = Some(Waiting::Call(op));
        Effect::Ask { op, at, call }
    }

    /// Clears the in-flight entries whose change has been applied.
    fn settle(&mut self, now: Now) {
        let due = is_acme_due(&self.state, self.wall(now));
        let (state, term) = (&self.state, self.term);
        for (subject, lane) in &mut self.lanes {
            let Some(Waiting::Step { seen, change, .. }) = &lane.waiting else { continue };
            if *seen == View::of(state, subject, due) {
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
                | AcmeChange::Wait { .. } => is_ours && lane.is_unsent,
                _ => false,
            };
            lane.settle(is_unsent);
        }
    }

    fn proposed(&mut self, now: Now, op: OpId, result: Result<(), Fault>) {
        let is_it = |waiting: &Option<Waiting>| matches!(waiting, Some(Waiting::Step { op: Some(sent), .. }) if *sent == op);
        let Some(lane) = self.lanes.values_mut().find(|lane| is_it(&lane.waiting)) else { return };
        match result {
            Ok(()) => {
                match &mut lane.waiting {
                    // A sweep may leave the state unchanged, so do not wait for a change.
                    Some(Waiting::Step { change, .. }) if **change == AcmeChange::Sweep => {
                        lane.waiting = None;
                        lane.rest_until = Some(now.mono.plus(PROPOSE_AGAIN));
                    }
                    Some(Waiting::Step { op, accepted, .. }) => (*op, *accepted) = (None, true),
                    Some(Waiting::Call(_)) | None => {}
                }
            }
            Err(fault) if is_refusal(&fault) => {
                lane.waiting = None;
                lane.rest_until = Some(now.mono.plus(PROPOSE_AGAIN));
            }
            Err(_) => {
                // The result is unknown. Keep the change, so that it is proposed again.
                if let Some(Waiting::Step { op, .. }) = &mut lane.waiting {
                    *op = None;
                }
                lane.rest_until = Some(now.mono.plus(PROPOSE_AGAIN));
            }
        }
    }

    /// Delays the subject's next step. `wait` maps the number of retries to the delay.
    pub(super) fn rest(&mut self, now: Now, subject: &Subject, wait: fn(u32) -> Duration) {
        let lane = self.lanes.entry(subject.clone()).or_default();
        let own = wait(lane.misses);
        lane.misses = lane.misses.saturating_add(1);
        lane.rest_until = Some(now.mono.plus(own));
    }

    /// Returns true if the subject is neither in flight nor backing off. During a back-off, sets a
    /// timer for its end.
    pub(super) fn is_free(&mut self, now: Now, subject: &Subject) -> bool {
        let Some(lane) = self.lanes.get(subject) else { return true };
        if lane.waiting.is_some() {
            return false;
        }
        match lane.rest_until {
            Some(until) if until > now.mono => {
                self.look_at(until);
                false
            }
            _ => true,
        }
    }

    /// Requests a wake-up no later than `at`.
    pub(super) fn look_at(&mut self, at: Mono) {
        self.wake_at = Some(self.wake_at.map_or(at, |wake| wake.min(at)));
    }

    pub(super) fn look_at_wall(&mut self, now: Now, at: WallMs) {
        let wait = Duration::from_millis(at.0.saturating_sub(self.wall(now).0).max(1));
        self.look_at(now.mono.plus(wait.min(times::LOOK_AGAIN)));
    }
}

/// Returns true if the state machine rejected the command, as opposed to a timeout.
fn is_refusal(fault: &Fault) -> bool {
    matches!(fault.code, ErrorCode::Conflict | ErrorCode::NotFound | ErrorCode::Forbidden)
}

impl Core for AcmeCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        let mut effects = match input {
            Input::StateChanged(state) => {
                self.state = state;
                self.settle(now);
                Vec::new()
            }
            Input::Leadership(term) => {
                if self.term != term {
                    // Another leader may have advanced the orders; resume from the state.
                    self.lanes.clear();
                    self.names = None;
                }
                self.term = term;
                Vec::new()
            }
            Input::Progress(progress) => {
                self.progress = progress;
                Vec::new()
            }
            Input::Proposed { op, result } => {
                self.proposed(now, op, result);
                Vec::new()
            }
            Input::Answered { op, result } => self.answered(now, op, result),
        };
        effects.extend(self.drive(now));
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.drive(now)
    }

    fn deadline(&self) -> Option<Mono> {
        self.wake_at
    }
}
