//! The duties that the state gives the two nodes of a standby, and the copies that it misjudges.

use crate::source::Permission;
use jaco_model::data::DataSource;
use jaco_model::entity::{
    CopyKey, DataOperation, DataPhase, Marker, Part, Role, Standby, StandbyPlace, VolumeCopy,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_queries::{is_standby_suspended, may_refresh};
use jaco_state::State;

const PROMOTION_RETRIES_MAX: u32 = 5;

/// Returns the standby whose place has this id.
pub fn standby_at(state: &State, id: u64) -> Option<(&Standby, &StandbyPlace)> {
    state.placed_standbys().find(|(_, place)| place.id == id)
}

/// Returns true while `me` shall look after that standby. It asks for refreshes all that time, and
/// the source decides by [`may_feed`] whether it gets any.
pub fn should_maintain(state: &State, me: &NodeId, id: u64) -> bool {
    let Some((standby, place)) = standby_at(state, id) else { return false };
    place.node == *me && !is_standby_suspended(state, standby)
}

/// Decides whether `me` sends its data to the standby of `caller`.
pub fn may_feed(state: &State, me: &NodeId, caller: &NodeId, id: u64) -> Permission {
    let Some((standby, place)) = standby_at(state, id) else { return Permission::NotYet };
    if place.node != *caller {
        return Permission::Refused(other_node(id));
    }
    if place.awaits_clones() {
        // The caller has work to do first, so it must not wait here.
        return Permission::Refused(not_cloned());
    }
    if place.source != *me || !may_refresh(state, standby) {
        return Permission::NotYet;
    }
    Permission::Granted
}

/// Has the code of an outage, after which the next attempt follows soon.
fn not_cloned() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the standby is first kept as a copy")
}

fn other_node(id: u64) -> Fault {
    Fault::new(ErrorCode::Forbidden, format!("standby {id} is on another node"))
}

/// Returns true after the switch of a move to a standby on `me`. Its agent may still mount the work
/// files, and has gone when the move ends.
pub fn is_lent_to_move(state: &State, me: &NodeId) -> bool {
    state.open_operations().any(|operation| {
        operation.phase == DataPhase::Switched
            && operation.as_move().is_some()
            && operation.takes_standby()
            && operation.node == *me
    })
}

/// Returns true if a promotion is tried again, after `n_failures` earlier failures and this one.
///
/// `auto` does not repeat a promotion that has failed, so that of a standby outlasts a passing error of
/// the engine, or a killed agent.
pub fn should_retry_promotion(operation: &DataOperation, fault: &Fault, n_failures: u32) -> bool {
    operation.takes_standby()
        && fault.code == ErrorCode::DockerError
        && n_failures < PROMOTION_RETRIES_MAX
}

/// Returns true if the copies of a standby that has ended must become one recovery point before its
/// work files go: none of them is in use, and some may yet be promoted.
pub fn needs_settling(state: &State, keys: &[CopyKey]) -> bool {
    let role_of = |key: &CopyKey| state.volume_copies.get(key).map(|copy| copy.role);
    let is_in_use = |key: &CopyKey| matches!(role_of(key), Some(Role::Primary | Role::Standby));
    let may_be_promoted = |key: &CopyKey| {
        role_of(key).is_none_or(Role::is_set_aside)
            || state.kept_standby_copies().any(|kept| kept == key)
    };
    !keys.iter().any(is_in_use) && keys.iter().any(may_be_promoted)
}

/// Returns true if the primary's node `me` has lost data when it does not find this part.
pub fn must_have_part(state: &State, me: &NodeId, part: &Part, source: &DataSource) -> bool {
    let name = source.copy_name(part);
    // After a switch, a directory has its path only once this node has renamed it.
    let awaits_rename =
        source.is_directory() && state.primary_copy(&name, me).is_some_and(|copy| !copy.is_marked);
    state.is_in_standby(&name) && !awaits_rename
}

/// Returns false once no history can guard a copy. Copies that were set aside are never refreshed, and
/// a later standby is filled anew. A state without a cluster proves nothing.
pub fn needs_histories(state: &State) -> bool {
    state.cluster.is_none()
        || !state.standbys.is_empty()
        || state.open_operations().any(|operation| operation.as_move().is_some())
}

/// Returns the time since which the primary of a standby cannot serve. It tells one loss from the
/// next. The removal of a node begins no new loss, so it has the earliest time.
pub fn primary_lost_since(state: &State, standby: &Standby) -> Option<WallMs> {
    let place = standby.place.as_ref()?;
    let Some(source) = state.nodes.get(&place.source) else { return Some(WallMs(0)) };
    source.down_since().or(standby.halted_since)
}

/// Returns true if the record of a whole copy is missing, or older than its marker. A record that
/// only waits for its mark is newer.
pub fn is_misjudged(record: Option<&VolumeCopy>, marker: &Marker) -> bool {
    let Some(record) = record else { return true };
    match record.role {
        Role::Diverged => false,
        role if role == marker.role => false,
        // The standby's node reports again that the copies are whole.
        Role::Filling => marker.role != Role::Standby,
        // Only a copy that has served can have writes that no other has.
        Role::Removing => marker.role == Role::Primary && record.epoch < marker.epoch,
        Role::Primary | Role::Standby | Role::Retired => {
            record.is_marked || record.epoch < marker.epoch
        }
    }
}

/// Returns true if the copies of an old primary are ready for their fingerprint, and have none.
pub fn is_check_due(copies: &[&VolumeCopy]) -> bool {
    copies.iter().all(|copy| copy.is_marked) && !is_checked(copies)
}

pub fn is_checked(copies: &[&VolumeCopy]) -> bool {
    copies.iter().all(|copy| copy.takeover.is_some_and(|takeover| takeover.checked_at.is_some()))
}
