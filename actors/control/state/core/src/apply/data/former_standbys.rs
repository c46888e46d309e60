//! Removes the standbys that earlier restores and promotions have retired, where they are duplicates.
//!
//! Such a switch retires the primary and its standby together. The standby of the last one stays, so
//! that the data from before it outlasts the loss of the primary's node.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/kept.rs`.

use super::copies;
use crate::State;
use crate::apply::{Tx, replay};
use jaco_model::Millis;
use jaco_model::entity::{GroupKey, Role, VolumeCopy};

/// Removes them for a group whose new standby is whole. A set is never divided.
pub(super) fn remove_duplicates(tx: &mut Tx<'_>, key: &GroupKey) {
    if tx.state.predates(replay::FORMER_STANDBYS) {
        return;
    }
    let state = tx.state.clone();
    let Some(group) = state.group(key) else { return };
    let Some(spec) = &group.standby else { return };
    let mut sets = state.retired_sets(&group);
    sets.retain(|set| set.copies.iter().all(|copy| is_duplicate(&state, copy, spec.max_age)));
    let primaries = state.copies_of_group(&group).filter(|copy| copy.role == Role::Primary);
    let Some(last_switch) = primaries.map(|copy| copy.changed_at).max() else { return };
    sets.retain(|set| set.copies.iter().all(|copy| copy.changed_at < last_switch));
    for copy in sets.into_iter().flat_map(|set| set.copies) {
        copies::discard(tx, copy);
    }
}

fn is_duplicate(state: &State, copy: &VolumeCopy, max_age: Millis) -> bool {
    // Only its refreshes have shown that the primary had the same data.
    let was_current = copy.changed_at <= copy.data_as_of.after(max_age);
    // The data that a move has left may be the way back.
    let was_in_use = copy.key.number == 0 || copy.epoch > 0;
    copy.is_former_standby()
        && was_current
        && !was_in_use
        && copy.unsaved.is_none()
        && copies::obstacle_of_retired(state, copy).is_none()
        && state.copies_named(&copy.key.name).any(|other| is_intact_source(state, other, copy))
}

/// Returns true if `source` was the primary of a former standby, and its node still has it.
fn is_intact_source(state: &State, source: &VolumeCopy, standby: &VolumeCopy) -> bool {
    let Some(node) = state.nodes.get(&source.key.node) else { return false };
    // A host may return from an outage with other data.
    let has_stayed_up = state.can_act(&node.id)
        && node.liveness_since.is_none_or(|since| since <= standby.data_as_of);
    // A promoted volume copy keeps the time of its retirement.
    source.data_as_of == standby.changed_at
        && matches!(source.role, Role::Retired | Role::Primary)
        && source.is_marked
        && node.id != standby.key.node
        && node.leaving.is_none()
        && has_stayed_up
}
