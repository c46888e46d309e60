//! [`Handover`]: the old holder keeps the address until its proxy has no request there (ADR 0137).
//!
//! Its report says `Held` for that long, and so tells the next holder that the answers to its probes
//! are no conflict.

use crate::Effect;
use crate::holder::pending_successor;
use crate::settings::{CLOSING_MAX, HANDOVER_AT_STOP_MAX, HANDOVER_MAX, QUIESCE_EVERY};
use crate::turn::Turn;
use jaco_kit_core::{Mono, OpId};
use jaco_model::entity::AddressStatus;
use jaco_model::request_hold::AddressUse;
use jaco_model::spec::EntryAddress;
use jaco_model::{NodeId, level};
use jaco_queries::entry_address_status;
use jaco_state::State;

/// The wait of an old holder for its proxy.
#[derive(Debug)]
pub(crate) struct Handover {
    began: Mono,
    /// The last time at which the proxy held requests, or the beginning.
    closing_since: Mono,
    /// The time of the next call to the proxy.
    due: Mono,
    pending: Option<OpId>,
    is_idle: bool,
}

impl Handover {
    pub(crate) fn new(now: Mono) -> Handover {
        Handover { began: now, closing_since: now, due: now, pending: None, is_idle: false }
    }

    /// Calls the proxy if that is due. Returns false once the address is to be dropped.
    pub(crate) fn advance(
        &mut self,
        turn: &mut Turn<'_>,
        address: EntryAddress,
        is_stopping: bool,
    ) -> bool {
        let longest = if is_stopping { HANDOVER_AT_STOP_MAX } else { HANDOVER_MAX };
        let end = self.began.plus(longest).min(self.closing_since.plus(CLOSING_MAX));
        if self.is_idle || turn.has_reached(end) {
            return false;
        }
        if self.pending.is_none() && turn.has_reached(self.due) {
            self.pending = Some(turn.start(|op| Effect::Quiesce { op, address }));
        }
        true
    }

    pub(crate) fn quiesced(&mut self, now: Mono, op: OpId, usage: AddressUse) {
        if self.pending.take_if(|pending| *pending == op).is_none() {
            return;
        }
        self.due = now.plus(QUIESCE_EVERY);
        match usage {
            AddressUse::Holding => self.closing_since = now,
            AddressUse::Closing => {}
            AddressUse::Idle => self.is_idle = true,
        }
    }
}

/// Returns true if the next holder waits for `node` to drop the address. One of an earlier release
/// would report a conflict instead.
pub(crate) fn is_awaited(state: &State, node: &NodeId) -> bool {
    state.feature_level() >= level::QUIESCED_STOPS
        && state.is_alive(node)
        && pending_successor(state, node).is_some()
        && matches!(entry_address_status(state, node), Some(AddressStatus::Held { .. }))
}

/// Returns true while the previous holder may still answer for the address.
pub(crate) fn awaits_previous_holder(turn: &Turn<'_>, state: &State) -> bool {
    let Some(entry) = state.entry() else { return false };
    turn.now.wall.0 < entry.since.after(HANDOVER_MAX.into()).0
        && entry.previous.as_ref().is_some_and(|previous| is_awaited(state, previous))
}
