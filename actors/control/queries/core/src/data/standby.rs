//! The times at which a standby may be refreshed, and the promotion that a slot awaits.

use jaco_model::entity::{DataPhase, Role, Slot, Standby, VolumeCopy};
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::location::Location;
use jaco_state::{DataGroup, State, host_of};

/// Returns true if the node of a standby must leave its volume copies alone. A promotion takes them at
/// once, and a move once it has its turn.
pub fn is_standby_suspended(state: &State, standby: &Standby) -> bool {
    let is_taken = state.open_operation(&standby.group).is_some_and(|open| {
        let awaits_turn = open.as_move().is_some()
            && open.phase == DataPhase::Waiting
            && !state.may_begin_move(open);
        open.takes_standby() && !awaits_turn
    });
    is_taken || state.is_paused()
}

/// Returns true if the two nodes of a standby may list, fill and refresh it now.
///
/// Nothing is sent while a switch is prepared. The count of the refreshes would otherwise pass the
/// one that a move has taken along, and the standby would take the new primary for an older one.
pub fn may_refresh(state: &State, standby: &Standby) -> bool {
    let Some(place) = &standby.place else { return false };
    let has_data = |group: DataGroup| {
        let is_unmarked = |copy: &VolumeCopy| {
            copy.key.node == place.source && copy.role == Role::Primary && !copy.is_marked
        };
        group.location == Location::On(place.source.clone())
            && !state.has_diverged_primary(&group)
            && !state.copies_of_group(&group).any(is_unmarked)
    };
    !place.awaits_ready
        && !place.awaits_clones()
        && !is_standby_suspended(state, standby)
        && state.restore_locking_group(&standby.group).is_none()
        && state.group(&standby.group).is_some_and(has_data)
}

/// Returns the reason why a slot must not start before a promotion. It would start empty although
/// a copy has its data.
pub fn awaited_promotion(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceSpec,
    slot: &Slot,
) -> Option<Fault> {
    let is_candidate = |copy: &VolumeCopy| {
        copy.group.deployment == *deployment && matches!(copy.role, Role::Standby | Role::Diverged)
    };
    if !state.volume_copies.values().any(|copy| is_candidate(copy)) {
        return None;
    }
    let group = state.find_group(deployment, &service.name, Some(slot)).ok()?;
    if let Some(node) = &group.node
        && state.has_diverged_primary(&group)
    {
        return Some(without_primary(state, &group, node));
    }
    state.whole_standby(&group.key)?;
    let lost = state.lost_primary(&group).filter(|lost| !state.can_act(&lost.node))?;
    let host = host_of(state, &lost.node);
    let message = format!("its data is on {host}, which is lost");
    Some(Fault::new(ErrorCode::VolumeWaiting, message).with_host(host))
}

fn without_primary(state: &State, group: &DataGroup, node: &NodeId) -> Fault {
    let host = host_of(state, node);
    let message = format!("its data on {host} has diverged, so another copy may be newer");
    let hint = format!(
        "`jaco volume ls` lists the copies, and `{} --copy N` starts it on one",
        group.promote_command()
    );
    Fault::new(ErrorCode::VolumeWaiting, message).with_host(host).with("hint", hint)
}

/// Returns true while a rollout replaces instances of the group. The rollout of a stopped or
/// locked service makes no progress, and does not count.
pub fn is_group_rolling_out(state: &State, group: &DataGroup) -> bool {
    state.rolling_service(group).is_some() && state.restore_locking_group(&group.key).is_none()
}
