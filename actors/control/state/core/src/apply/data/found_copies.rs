//! Whole copies that a node has, and that the state lacks or has in another role.
//!
//! A rescue or a restore of the cluster can set the state back, but no marker. So a marker that the
//! state cannot explain makes its copy `diverged`, which nothing overwrites or removes.
//!
//! Tested by the scheduler's `tests/scheduler/standbys.rs`.

use super::{audit, switch};
use crate::apply::{Tx, events};
use crate::{State, host_of};
use jaco_model::command::FoundCopy;
use jaco_model::entity::{AuditType, Role, VolumeCopy};

pub(super) fn record(tx: &mut Tx<'_>, reported: &[FoundCopy]) {
    for found in reported {
        let Some(role) = role_of(tx.state, found) else { continue };
        // Copies are promoted together only if they have one time.
        let siblings = reported.iter().filter(|other| are_one_set(other, found));
        let data_as_of = siblings.map(|other| other.data_as_of).fold(found.data_as_of, Ord::min);
        let copy = VolumeCopy {
            key: found.key.clone(),
            group: found.group.clone(),
            part: found.part.clone(),
            role,
            epoch: found.marker.epoch,
            data_as_of,
            changed_at: tx.now,
            is_marked: role == found.marker.role,
            unsaved: None,
            is_expired: false,
            divergence: None,
            takeover: None,
            precedes_unclean_boot: false,
            is_retired_by_undo: false,
        };
        if role == Role::Diverged {
            let host = host_of(tx.state, &copy.key.node);
            audit(tx, AuditType::VolumeDiverge, &copy.group, &[("host", host)]);
            events::copy_diverged(tx, &copy);
        }
        tx.mark_changed(&copy.group.deployment);
        tx.state.put(copy);
    }
    switch::complete(tx);
}

fn are_one_set(one: &FoundCopy, other: &FoundCopy) -> bool {
    let has_same_switch = one.marker.epoch > 0 && one.marker == other.marker;
    // A part that has joined a project's standby later has another number.
    let is_one_standby = one.group.is_project()
        && one.marker.role == Role::Standby
        && other.marker.role == Role::Standby;
    one.group == other.group
        && (one.key.number == other.key.number || has_same_switch || is_one_standby)
}

/// Returns the role that a found copy gets, or `None` if the state is right or ahead of the marker.
fn role_of(state: &State, found: &FoundCopy) -> Option<Role> {
    let marker = &found.marker;
    if matches!(marker.role, Role::Filling | Role::Removing) {
        return None;
    }
    let Some(known) = state.volume_copies.get(&found.key) else {
        return Some(if is_in_use(state, found) { Role::Primary } else { Role::Diverged });
    };
    // A `filling` copy is never marked, and a clone has the same epoch when it is whole.
    let is_unmarked = !known.is_marked && !state.is_unfinished_clone(&found.key);
    let is_ahead = marker.epoch < known.epoch || (marker.epoch == known.epoch && is_unmarked);
    // The report that it is whole may be on its way.
    let is_newly_whole = (known.role, marker.role) == (Role::Filling, Role::Standby);
    if known.role == marker.role || known.role == Role::Diverged || is_ahead || is_newly_whole {
        return None;
    }
    Some(Role::Diverged)
}

/// Returns true for a primary that has the plain name on the node where the state expects the data.
fn is_in_use(state: &State, found: &FoundCopy) -> bool {
    let key = &found.key;
    found.marker.role == Role::Primary
        && (key.number == 0 || key.source().is_directory())
        && state.primary_copy(&key.name, &key.node).is_none()
        && state.group(&found.group).is_some_and(|group| group.node.as_ref() == Some(&key.node))
}
