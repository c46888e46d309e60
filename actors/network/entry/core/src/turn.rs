//! [`Turn`]: the facts and the results that the parts of the core share during one call.

use crate::settings::PROPOSAL_RETRY;
use crate::{Effect, Leader};
use jaco_kit_core::{Mono, Now, OpId, OpIds};
use jaco_model::NodeId;
use jaco_model::command::Command;

/// One call of the core.
pub(crate) struct Turn<'a> {
    pub(crate) now: Now,
    pub(crate) me: &'a NodeId,
    /// `Unknown` also while this node applies no entries.
    pub(crate) leader: Leader,
    pub(crate) ops: &'a mut OpIds,
    pub(crate) effects: Vec<Effect>,
    pub(crate) deadline: Option<Mono>,
}

impl Turn<'_> {
    pub(crate) fn has_leader(&self) -> bool {
        self.leader != Leader::Unknown
    }

    /// Starts an operation.
    pub(crate) fn start(&mut self, effect: impl FnOnce(OpId) -> Effect) -> OpId {
        let op = self.ops.next_id();
        self.effects.push(effect(op));
        op
    }

    /// Returns true from the time `at`. Until then, has the core woken at that time.
    pub(crate) fn has_reached(&mut self, at: Mono) -> bool {
        if self.now.mono >= at {
            return true;
        }
        self.wake_at(at);
        false
    }

    pub(crate) fn wake_at(&mut self, at: Mono) {
        self.deadline = Some(self.deadline.map_or(at, |deadline| deadline.min(at)));
    }
}

/// Keeps the proposals of a part to one at a time, with a pause after a failure.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    pending: Option<OpId>,
    not_before: Mono,
}

impl Proposer {
    /// Proposes the command if it may. Otherwise a later turn follows in which it may.
    pub(crate) fn propose(&mut self, turn: &mut Turn<'_>, command: Command) {
        if self.pending.is_none() && turn.has_leader() && turn.has_reached(self.not_before) {
            let command = Box::new(command);
            self.pending = Some(turn.start(|op| Effect::Propose { op, command }));
        }
    }

    pub(crate) fn proposed(&mut self, now: Mono, op: OpId, has_failed: bool) {
        if self.pending.take_if(|pending| *pending == op).is_some() && has_failed {
            self.not_before = now.plus(PROPOSAL_RETRY);
        }
    }
}
