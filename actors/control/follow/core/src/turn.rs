//! [`Turn`]: the time and the outputs of one step.

use crate::Effect;
use jaco_kit_core::{Mono, Now, OpId, OpIds};
use jaco_model::WallMs;

/// The context that the parts of the core share.
#[derive(Debug, Default)]
pub(crate) struct Turn {
    pub(crate) now: Now,
    pub(crate) ops: OpIds,
    pub(crate) effects: Vec<Effect>,
    pub(crate) deadline: Option<Mono>,
}

impl Turn {
    pub(crate) fn cluster_time(&self) -> WallMs {
        WallMs(self.now.wall.0)
    }

    pub(crate) fn start(&mut self, effect: impl FnOnce(OpId) -> Effect) -> OpId {
        let op = self.ops.next_id();
        self.effects.push(effect(op));
        op
    }

    pub(crate) fn release(&mut self, op: OpId) {
        self.effects.push(Effect::Release(op));
    }

    /// Returns true if `time` is still to come, and has the core woken then.
    pub(crate) fn waits_until(&mut self, time: Mono) -> bool {
        if time <= self.now.mono {
            return false;
        }
        self.deadline = Some(self.deadline.map_or(time, |earlier| earlier.min(time)));
        true
    }
}
