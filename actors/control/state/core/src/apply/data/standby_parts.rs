//! Keeps the volume copies of a project's standby when some of its parts join, leave or are replaced.
//!
//! The standby is filled again on its node, under a new id. The copies that it keeps stay at their
//! point until one recovery point has all parts. If the primary is lost before that, they are retired
//! with the time of the others, so that all form one set again.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups.rs`.

use super::copies;
use super::destinations::{self, Destination};
use super::standbys::{give_up, new_id, release, set_aside, store};
use crate::State;
use crate::apply::{Tx, events};
use crate::rules::data::data_group::DataGroup;
use jaco_model::entity::{
    CopyKey, DataOperation, Part, Role, Standby, StandbyPhase, StandbyPlace, VolumeCopy,
};

/// Gives a standby these parts. That of another group than a project's is released.
pub(super) fn change(
    tx: &mut Tx<'_>,
    group: &DataGroup,
    standby: &Standby,
    parts: Vec<Destination>,
) {
    let Some(place) = &standby.place else { return };
    let was_project = tx.state.standby_copies(place).iter().any(|copy| copy.group.is_project());
    let reason = "the volumes of its services have changed";
    if !group.key.is_project() && !was_project {
        release(tx, standby, reason);
    } else if !parts.is_empty() && may_refill(tx.state, group, standby, place) {
        refill(tx, standby, place, parts, &[]);
    } else {
        give_up(tx, standby, Role::Retired, reason);
    }
}

/// Handles a restore or promotion that has replaced data of the primary.
pub(super) fn on_replaced(tx: &mut Tx<'_>, operation: &DataOperation, standby: &Standby) {
    let replaced = operation.replaced_names();
    if let Some(place) = &standby.place
        && standby.group.is_project()
        && place.copies.iter().any(|key| !replaced.contains(&key.name.as_str()))
        && let Some(group) = tx.state.group(&standby.group)
        && may_refill(tx.state, &group, standby, place)
    {
        let parts = known_parts(tx.state, &group, place);
        refill(tx, standby, place, parts, &replaced);
    } else {
        give_up(tx, standby, Role::Retired, "other data has replaced its primary");
    }
}

/// Returns the declared parts of a group, and the volumes of its images that the standby has.
pub(super) fn known_parts(
    state: &State,
    group: &DataGroup,
    place: &StandbyPlace,
) -> Vec<Destination> {
    let own = state.standby_copies(place).into_iter().filter_map(|copy| group.part_of(copy));
    listed(state, group, &Vec::from_iter(own.map(|(part, _)| part)))
}

/// Returns the parts that the source of a standby has `found`, and those that it must have.
pub(super) fn listed(state: &State, group: &DataGroup, found: &[Part]) -> Vec<Destination> {
    let mut parts = destinations::listed(state, group, found);
    parts.retain(|to| {
        found.contains(&to.part) || state.standby_needs(&group.key, &to.part, &to.source)
    });
    parts
}

/// Returns false while the volume copies may be the last ones, the way back from a move or an unclean
/// boot, or in other use.
fn may_refill(state: &State, group: &DataGroup, standby: &Standby, place: &StandbyPlace) -> bool {
    group.node.as_ref() == Some(&place.source)
        && state.source_has_data(standby)
        && state.can_act(&place.node)
        && !place.awaits_ready
        && !place.awaits_clones()
        && !state.open_operations().any(|open| {
            open.takes_standby()
                && open.group.deployment == group.key.deployment
                && open.node == place.node
        })
}

/// The copies of the `replaced` names have other data than the primary, and are retired too.
fn refill(
    tx: &mut Tx<'_>,
    standby: &Standby,
    place: &StandbyPlace,
    mut parts: Vec<Destination>,
    replaced: &[&str],
) {
    let state = tx.state.clone();
    let now = tx.now;
    let known_time = state.standby_no_older_than(standby);
    let is_used = |key: &CopyKey| {
        parts.iter().any(|part| part.name == key.name) && !replaced.contains(&key.name.as_str())
    };
    let (mut keys, unused): (Vec<_>, Vec<_>) = place.copies.iter().cloned().partition(is_used);
    set_aside(tx, standby, &unused, Role::Retired);
    let mut kept = keys.clone();
    kept.retain(|key| place.phase.is_whole() || place.kept.contains(key));
    for copy in state.standby_copies(place) {
        if keys.contains(&copy.key)
            && let Some(position) = parts.iter().position(|part| part.name == copy.key.name)
        {
            let part = parts.remove(position).part;
            let data_as_of = known_time.unwrap_or(copy.data_as_of);
            let used =
                VolumeCopy { group: standby.group.clone(), part, data_as_of, ..copy.clone() };
            tx.state.put(used.clone());
            copies::set_role(tx, &used, Role::Filling);
        }
    }
    let added = copies::add_filling(tx, &standby.group, &place.node, parts, now);
    keys.extend(added.into_iter().map(|(_, key)| key));
    let place = StandbyPlace {
        id: new_id(tx),
        copies: keys,
        kept,
        phase: StandbyPhase::Filling,
        changed_at: now,
        ..place.clone()
    };
    events::standby_entered(tx, &standby.group, &place);
    let absent_since = standby.absent_since.or(Some(now));
    let cleared = Standby { fault: None, boot: None, age_fault: None, ..standby.clone() };
    store(tx, Standby { place: Some(place), absent_since, ..cleared });
}
