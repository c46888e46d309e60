//! The leader's calls of the heartbeat's URL.
//!
//! Only a change of their outcome is written to the state. A new leader therefore does not know when
//! its predecessor has called, and calls at once: an early call is harmless, a late one an alarm.

use crate::Effect;
use crate::settings::HEARTBEAT_EVERY;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::ContentId;
use jaco_model::command::IncidentChange;
use jaco_state::State;

/// Times the calls of one member. It outlives a term, so that many elections cause no flood.
#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    last_call: Option<Call>,
}

#[derive(Debug)]
struct Call {
    op: OpId,
    /// The value of the setting.
    content: ContentId,
    began_at: Mono,
}

/// The end of a call, which the state may not show yet.
#[derive(Debug)]
pub(crate) struct Outcome {
    content: ContentId,
    failure: Option<String>,
}

impl Heartbeat {
    /// Begins a call if one is due. It does not wait for the last one, so a slow monitor delays none.
    pub(crate) fn call(&mut self, now: Mono, state: &State, ops: &mut OpIds) -> Option<Effect> {
        let Some(setting) = state.heartbeat() else {
            self.last_call = None;
            return None;
        };
        self.last_call.take_if(|call| call.content != setting.content);
        if self.deadline().is_some_and(|due| now < due) {
            return None;
        }
        let op = ops.next_id();
        self.last_call = Some(Call { op, content: setting.content.clone(), began_at: now });
        Some(Effect::CallHeartbeat { op })
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.last_call.as_ref().map(|call| call.began_at.plus(HEARTBEAT_EVERY))
    }

    /// Returns `None` if a later call has begun.
    pub(crate) fn finish(&self, op: OpId, result: Result<(), String>) -> Option<Outcome> {
        let call = self.last_call.as_ref().filter(|call| call.op == op)?;
        Some(Outcome { content: call.content.clone(), failure: result.err() })
    }
}

impl Outcome {
    /// Returns the change that records it, unless the state says the same.
    pub(crate) fn into_change(self, state: &State) -> Option<IncidentChange> {
        let Outcome { content, failure } = self;
        if state.heartbeat()?.failure == failure {
            return None;
        }
        Some(IncidentChange::RecordHeartbeat { content, failure })
    }
}
