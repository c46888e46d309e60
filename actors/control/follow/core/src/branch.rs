//! [`Branch`]: the polls and the pack that the follows of one source share.
//!
//! It has one request at a time, so an old answer cannot replace a newer one.

use crate::Effect;
use crate::settings::retry_delay;
use crate::turn::Turn;
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::FollowSource;
use jaco_model::{Fault, WallMs};
use jaco_views::FollowPoll;
use std::time::Duration;

/// The leader's knowledge of one branch.
#[derive(Debug, Default)]
pub(crate) struct Branch {
    request: Option<Request>,
    answer: Option<Answer>,
    /// The polls in a row that have failed.
    failures: u32,
    /// The fetch that has the head, or its error.
    pack: Option<Result<OpId, Fault>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Poll(OpId),
    Fetch(OpId),
}

#[derive(Debug)]
struct Answer {
    head: Result<String, Fault>,
    at: Mono,
    cluster_time: WallMs,
}

/// A follow's use for the pack of the head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Demand {
    None,
    /// A pack that is there should stay.
    Keep,
    Fetch,
}

impl Branch {
    pub(crate) fn head(&self) -> Option<&Result<String, Fault>> {
        self.answer.as_ref().map(|answer| &answer.head)
    }

    pub(crate) fn pack(&self) -> Option<&Result<OpId, Fault>> {
        self.pack.as_ref()
    }

    pub(crate) fn last_poll(&self) -> Option<FollowPoll> {
        let answer = self.answer.as_ref()?;
        Some(FollowPoll { at: answer.cluster_time, head: answer.head.clone().ok() })
    }

    /// Fetches or polls, if either is due. `every` is the shortest interval of its follows.
    pub(crate) fn advance(
        &mut self,
        turn: &mut Turn,
        source: &FollowSource,
        every: Duration,
        demand: Demand,
    ) {
        // The follows that have waited for a failed fetch have taken its error by now.
        if demand == Demand::None || matches!(self.pack, Some(Err(_))) {
            self.release_pack(turn);
        }
        if self.request.is_some() {
            return;
        }
        let delay = if self.failures == 0 { every } else { retry_delay(every, self.failures) };
        if demand == Demand::Fetch {
            let op = turn.start(|op| Effect::Fetch { op, source: source.clone() });
            self.request = Some(Request::Fetch(op));
        } else if self.answer.as_ref().is_none_or(|last| !turn.waits_until(last.at.plus(delay))) {
            let op = turn.start(|op| Effect::Poll { op, source: source.clone() });
            self.request = Some(Request::Poll(op));
        }
    }

    /// Takes the answer if it is to this branch's request.
    pub(crate) fn receive(&mut self, turn: &mut Turn, op: OpId, head: &Result<String, Fault>) {
        if self.request == Some(Request::Poll(op)) {
            self.request = None;
            if self.head() != Some(head) {
                self.release_pack(turn);
            }
            self.failures = if head.is_ok() { 0 } else { self.failures.saturating_add(1) };
            let cluster_time = turn.cluster_time();
            self.answer = Some(Answer { head: head.clone(), at: turn.now.mono, cluster_time });
        } else if self.request == Some(Request::Fetch(op)) {
            self.request = None;
            self.pack = Some(head.clone().map(|_| op));
            if head.is_err() {
                turn.release(op);
            } else if let Some(answer) = &mut self.answer {
                answer.head.clone_from(head);
            }
        }
    }

    /// Forgets the head, so that the next one is from a request that starts after this call.
    pub(crate) fn reset(&mut self, turn: &mut Turn) {
        if let Some(Request::Poll(op) | Request::Fetch(op)) = self.request {
            turn.release(op);
        }
        self.release_pack(turn);
        *self = Branch::default();
    }

    pub(crate) fn release_pack(&mut self, turn: &mut Turn) {
        if let Some(Ok(op)) = self.pack.take() {
            turn.release(op);
        }
    }
}
