//! The choice of this node's next work, as a pure function of the state.

use crate::frequent::group_to_back_up;
use crate::standby::should_maintain;
use jaco_model::NodeId;
use jaco_model::entity::{CopyKey, DataOperation, DataPhase, DataWork, GroupKey, Role, VolumeCopy};
use jaco_queries::may_begin_backup;
use jaco_state::State;
use std::collections::BTreeSet;

/// The backups and restores that a node runs at a time.
const OPERATIONS_MAX: usize = 2;

/// One piece of work. None runs twice at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Cleans up after the previous daemon. Operations wait for it.
    Recover,
    /// Performs a backup or an upgrade, prepares the switch of a restore or promotion, or overwrites after it.
    Operate(u64, GroupKey),
    /// Performs a move to this node, or resumes it. It takes no place from other operations.
    Move(u64, GroupKey),
    /// Keeps the standby whose place has this id current, until [`should_maintain`] is false.
    Maintain(u64),
    /// Makes the frequent backups of a group, until [`group_to_back_up`] no longer returns it.
    BackUpFrequently(GroupKey),
    /// Fails an operation that has begun and that nothing performs.
    FailInterrupted(u64),
    /// Gives the copies of a volume or directory their roles on the disk.
    Mark(String),
    Remove(CopyKey),
}

/// Returns the work to start beside that which is `running`.
pub fn next_work(state: &State, me: &NodeId, running: &BTreeSet<Work>) -> Vec<Work> {
    let mut busy = Vec::from_iter(running.iter().filter_map(|work| match work {
        Work::Operate(_, group) | Work::Move(_, group) | Work::BackUpFrequently(group) => {
            Some(group)
        }
        Work::Recover
        | Work::Maintain(_)
        | Work::FailInterrupted(_)
        | Work::Mark(_)
        | Work::Remove(_) => None,
    }));
    let mut n_operating = running.iter().filter(|work| matches!(work, Work::Operate(..))).count();
    let awaits_maintenance = is_maintenance_ending(state, me, running);
    let mut next = BTreeSet::new();
    for copy in state.volume_copies.values() {
        let is_due = copy.key.node == *me && !copy.is_marked && !awaits_maintenance;
        let must_stay =
            || copy.role == Role::Removing && state.awaits_set_aside(&copy.location(), me);
        if is_due && !awaits_receiver(state, copy, running) && !must_stay() {
            next.extend(work_on_copy(copy, &busy));
        }
    }
    if !running.contains(&Work::Recover) {
        next.extend(standbys_to_maintain(state, me, running));
        for operation in operations_of(state, me) {
            let takes_copies = operation.takes_standby() || operation.as_promotion().is_some();
            if busy.contains(&&operation.group) || (takes_copies && awaits_maintenance) {
                continue;
            }
            let has_room = n_operating < OPERATIONS_MAX;
            if operation.as_move().is_some() {
                if is_move_due(state, operation) {
                    next.insert(Work::Move(operation.id, operation.group.clone()));
                }
            } else if is_performed(operation) {
                next.insert(Work::FailInterrupted(operation.id));
            } else if is_urgent(state, operation) || (has_room && may_begin(state, operation)) {
                busy.push(&operation.group);
                n_operating += 1;
                next.insert(Work::Operate(operation.id, operation.group.clone()));
            }
        }
        for key in state.data_groups.keys().filter(|key| !busy.contains(key)) {
            if group_to_back_up(state, me, key).is_some() {
                next.insert(Work::BackUpFrequently(key.clone()));
            }
        }
    }
    next.difference(running).cloned().collect()
}

/// Returns true while an agent may still write to copies that are no longer its standby.
fn is_maintenance_ending(state: &State, me: &NodeId, running: &BTreeSet<Work>) -> bool {
    running
        .iter()
        .any(|work| matches!(work, Work::Maintain(id) if !should_maintain(state, me, *id)))
}

/// The agent of a move or promotion that has just failed may still write to the standby.
fn standbys_to_maintain(state: &State, me: &NodeId, running: &BTreeSet<Work>) -> Vec<Work> {
    let is_in_use = |group: &GroupKey| {
        running.iter().any(|work| match work {
            Work::Move(id, of) | Work::Operate(id, of) => {
                of == group && state.data_operations.get(id).is_none_or(|used| used.takes_standby())
            }
            _ => false,
        })
    };
    let due = state.placed_standbys().filter(|(standby, place)| {
        should_maintain(state, me, place.id) && !is_in_use(&standby.group)
    });
    due.map(|(_, place)| Work::Maintain(place.id)).collect()
}

/// Returns true from the switch of a move until its work has ended. An attempt that has begun just
/// before the switch could otherwise write to a copy that is marked as the primary.
fn awaits_receiver(state: &State, copy: &VolumeCopy, running: &BTreeSet<Work>) -> bool {
    state.open_operation(&copy.group).is_some_and(|operation| {
        operation.phase == DataPhase::Switched
            && running.contains(&Work::Move(operation.id, operation.group.clone()))
    })
}

/// Returns the work for a copy that is not marked. `busy` has the groups whose operations run.
fn work_on_copy(copy: &VolumeCopy, busy: &[&GroupKey]) -> Option<Work> {
    match copy.role {
        Role::Filling => None,
        Role::Primary | Role::Standby | Role::Retired | Role::Diverged => {
            Some(Work::Mark(copy.key.name.clone()))
        }
        // The agent of a restore or move that has just failed may still write to it.
        Role::Removing if copy.epoch == 0 && busy.contains(&&copy.group) => None,
        Role::Removing => Some(Work::Remove(copy.key.clone())),
    }
}

/// Returns the open operations of a node. Backups come last, because users wait for a restore.
fn operations_of<'a>(state: &'a State, me: &NodeId) -> Vec<&'a DataOperation> {
    let mut operations = Vec::from_iter(state.open_operations());
    operations.retain(|operation| operation.node == *me);
    operations.sort_by_key(|operation| is_backup(operation));
    operations
}

/// Returns true in the phases in which a backup, restore or upgrade needs its node's containers.
pub fn is_performed(operation: &DataOperation) -> bool {
    use DataPhase::{Capturing, Filling, Finishing, Stopping, Uploading, Verifying};
    match operation.phase {
        Capturing | Uploading | Verifying | Filling => true,
        Stopping | Finishing => operation.as_upgrade().is_some(),
        _ => false,
    }
}

/// Returns true for work that waits for no other: a promotion moves no data, and the services of an
/// overwrite are down.
fn is_urgent(state: &State, operation: &DataOperation) -> bool {
    if matches!(operation.work, DataWork::Promote(_)) {
        return operation.phase == DataPhase::Waiting;
    }
    // Its report ends the restore, so the marks and renames of the same names come first.
    let copies = operation.replaced_names().into_iter().flat_map(|name| state.copies_named(name));
    let mut own = copies.filter(|copy| copy.key.node == operation.node);
    operation.is_overwriting() && own.all(|copy| copy.is_marked || copy.role == Role::Removing)
}

/// Returns true for a move that has its turn, or has begun and not switched.
fn is_move_due(state: &State, operation: &DataOperation) -> bool {
    if operation.phase == DataPhase::Waiting {
        return state.may_begin_move(operation);
    }
    operation.phase < DataPhase::Switched
}

fn may_begin(state: &State, operation: &DataOperation) -> bool {
    operation.phase == DataPhase::Waiting
        && (!is_backup(operation) || may_begin_backup(state, operation))
}

pub fn is_backup(operation: &DataOperation) -> bool {
    matches!(operation.work, DataWork::Backup(_))
}
