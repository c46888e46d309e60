//! The order in which the replicas of a service are paused or stopped for their backups: one at a
//! time, so that a database cluster keeps its quorum.
//!
//! Backups take turns by their ids. Ids and phases only rise, so a node with an old state waits too
//! long, but never too little. That is why a backup on a node that is down keeps its turn until the
//! scheduler fails it: the node may return and begin.
//!
//! Tested by the scheduler's `tests/testdata/74_backup_turns.txt`.

use super::standby::is_group_rolling_out;
use jaco_model::WallMs;
use jaco_model::entity::{DataOperation, DataPhase};
use jaco_model::spec::Capture;
use jaco_state::{DataGroup, InjectedBug, State, Verdict, assess, is_injected};

/// Returns true if the node of a waiting backup may begin it.
pub fn may_begin_backup(state: &State, backup: &DataOperation) -> bool {
    state.group(&backup.group).is_none_or(|group| {
        let must_wait = is_group_rolling_out(state, &group)
            || is_starting_after_switch(state, &group, backup)
            || (needs_hold(&group) && state.is_other_replica_returning(&group));
        !must_wait && backup_turn_since(state, &group, backup).is_some()
    })
}

/// Returns the time from which a waiting backup has its turn, or `None` while an earlier one of
/// its service has yet to make its point.
pub fn backup_turn_since(
    state: &State,
    group: &DataGroup,
    backup: &DataOperation,
) -> Option<WallMs> {
    if !needs_hold(group) || is_injected(InjectedBug::SimultaneousHolds) {
        return Some(backup.created_at);
    }
    let mut since = backup.created_at;
    for (_, earlier) in state.data_operations.range(..backup.id) {
        let is_of_service = earlier.group.deployment == group.key.deployment
            && earlier.group.service == group.key.service;
        if !is_of_service || earlier.replaces_data() {
            continue;
        }
        if earlier.phase <= DataPhase::Capturing {
            return None;
        }
        since = since.max(earlier.changed_at);
    }
    Some(since)
}

/// Returns true while the services start after a move or an upgrade before a backup. A dump or a
/// hook would find no container.
fn is_starting_after_switch(state: &State, group: &DataGroup, backup: &DataOperation) -> bool {
    let mut earlier = state.data_operations.range(..backup.id).map(|(_, earlier)| earlier);
    let previous = earlier.rfind(|earlier| earlier.group == group.key);
    if previous
        .is_none_or(|previous| previous.as_move().is_none() && previous.tied_revision().is_none())
    {
        return false;
    }
    let slots = state.restarting_slots(group);
    let mut replicas = slots.iter().filter_map(|(_, id)| state.replicas.get(id));
    replicas.any(|replica| matches!(assess(state, replica).verdict, Verdict::Progressing(_)))
}

fn needs_hold(group: &DataGroup) -> bool {
    matches!(group.capture, Capture::Pause { .. } | Capture::Stop { .. })
        && group.backup.as_ref().is_some_and(|backup| backup.files)
}
