//! The holder of the entry: the leader's proposals for it, and the end of a hand-over.

use crate::Leader;
use crate::turn::{Proposer, Turn};
use jaco_model::command::Command;
use jaco_model::{NodeId, WallMs};
use jaco_queries::{entry_address_status, entry_candidates, plan_entry};
use jaco_state::State;
use std::time::Duration;

/// On the leader, proposes the change that the state calls for.
pub(crate) fn propose_change(turn: &mut Turn<'_>, state: &State, proposer: &mut Proposer) {
    if !matches!(turn.leader, Leader::Me(_)) {
        return;
    }
    let now = WallMs(turn.now.wall.0);
    let plan = plan_entry(state, now);
    if let Some(change) = plan.change {
        proposer.propose(turn, Command::ChangeEntry { change: Box::new(change) });
    }
    if let Some(revisit) = plan.revisit {
        turn.wake_at(turn.now.mono.plus(Duration::from_millis(revisit.0.saturating_sub(now.0))));
    }
}

/// Returns true if a node may stop after [`crate::Input::Stopping`]: it will not be chosen, and if it
/// was the holder, the next one has tried to take the address or there is none.
pub fn has_handed_over(state: &State, node: &NodeId, now: WallMs) -> bool {
    let (Some(settings), Some(entry)) = (state.entry_settings(), state.entry()) else {
        return true;
    };
    if !state.entry_report(node).is_some_and(|report| report.is_stopping) {
        return false;
    }
    if entry.holder.as_ref() == Some(node) {
        return entry_candidates(state, now).is_empty();
    }
    settings.address.is_none() || pending_successor(state, node).is_none()
}

/// Returns the holder that has followed `node`, until it has tried to take the address.
pub(crate) fn pending_successor<'a>(state: &'a State, node: &NodeId) -> Option<&'a NodeId> {
    let entry = state.entry()?;
    let holder = entry.holder.as_ref()?;
    let is_successor = entry.previous.as_ref() == Some(node);
    (is_successor && entry_address_status(state, holder).is_none()).then_some(holder)
}
