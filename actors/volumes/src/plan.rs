//! The choice of this node's next work, as a pure function of the state.

use jaco_model::NodeId;
use jaco_model::entity::{CopyKey, DataOperation, DataPhase, DataWork, GroupKey, Role};
use jaco_state::State;
use std::collections::BTreeSet;

/// The backups and restores that a node runs at a time.
const OPERATIONS_MAX: usize = 2;

/// One piece of work. None runs twice at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// Cleans up after the previous daemon. Operations wait for it.
    Recover,
    /// Performs a backup, or fills the copies of a restore.
    Operate(u64, GroupKey),
    /// Fails an operation that has begun and that nothing performs.
    Abandon(u64),
    /// Gives the copies of a volume or directory their roles on the disk.
    Mark(String),
    Remove(CopyKey),
}

/// Returns the work to start beside that which is `running`.
pub(crate) fn next_work(state: &State, me: &NodeId, running: &BTreeSet<Work>) -> Vec<Work> {
    let mut busy = Vec::from_iter(running.iter().filter_map(|work| match work {
        Work::Operate(_, group) => Some(group),
        _ => None,
    }));
    let mut next = BTreeSet::new();
    for copy in state.volume_copies.values().filter(|it| it.key.node == *me && !it.is_marked) {
        next.extend(match copy.role {
            Role::Filling => None,
            Role::Primary | Role::Retired => Some(Work::Mark(copy.key.name.clone())),
            // The agent of a restore that has just failed may still write to it.
            Role::Removing if copy.epoch == 0 && busy.contains(&&copy.group) => None,
            Role::Removing => Some(Work::Remove(copy.key.clone())),
        });
    }
    let is_due = |it: &&DataOperation| it.node == *me && !running.contains(&Work::Recover);
    let mut operations = Vec::from_iter(state.open_operations().filter(is_due));
    // Users wait for a restore.
    operations.sort_by_key(|it| is_backup(it));
    for operation in operations {
        if busy.contains(&&operation.group) {
            continue;
        }
        if is_performed(operation.phase) {
            next.insert(Work::Abandon(operation.id));
        } else if busy.len() < OPERATIONS_MAX && may_begin(state, operation) {
            busy.push(&operation.group);
            next.insert(Work::Operate(operation.id, operation.group.clone()));
        }
    }
    next.difference(running).cloned().collect()
}

/// Returns true for the phases in which an operation needs its node's agent.
pub(crate) fn is_performed(phase: DataPhase) -> bool {
    use DataPhase::{Capturing, Filling, Uploading, Verifying};
    matches!(phase, Capturing | Uploading | Verifying | Filling)
}

fn may_begin(state: &State, operation: &DataOperation) -> bool {
    let is_rolling_out =
        || state.group(&operation.group).is_some_and(|it| state.is_group_rolling_out(&it));
    operation.phase == DataPhase::Waiting && !(is_backup(operation) && is_rolling_out())
}

fn is_backup(operation: &DataOperation) -> bool {
    matches!(operation.work, DataWork::Backup(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{copy, group, operation, restore};
    use DataPhase::{Capturing, Failed, Filling, Stopping, Switched, Waiting};
    use jaco_model::entity::VolumeCopy;
    use std::sync::Arc;

    fn plan(operations: &[DataOperation], copies: &[VolumeCopy], running: &[Work]) -> Vec<Work> {
        let mut state = State::default();
        state.data_operations.extend(operations.iter().map(|it| (it.id, Arc::new(it.clone()))));
        state.volume_copies.extend(copies.iter().map(|it| (it.key.clone(), Arc::new(it.clone()))));
        next_work(&state, &"me".into(), &running.iter().cloned().collect())
    }

    fn operate(id: u64, service: &str) -> Work {
        Work::Operate(id, group(service))
    }

    #[test]
    fn two_operations_run_at_a_time_and_restores_come_first() {
        let foreign = DataOperation { node: "other".into(), ..operation(1, "a", Waiting) };
        let all = [
            foreign,
            operation(2, "b", Waiting),
            operation(3, "c", Waiting),
            restore(4, "d", Waiting),
        ];
        assert_eq!(plan(&all, &[], &[]), [operate(2, "b"), operate(4, "d")]);
        assert_eq!(plan(&all, &[], &[operate(2, "b")]), [operate(4, "d")]);
        assert_eq!(plan(&all, &[], &[operate(2, "b"), operate(4, "d")]), []);
    }

    #[test]
    fn an_operation_waits_until_the_last_one_of_its_group_has_cleaned_up() {
        let all = [operation(1, "a", Failed), operation(2, "a", Waiting)];
        assert_eq!(plan(&all, &[], &[operate(1, "a")]), []);
        assert_eq!(plan(&all, &[], &[]), [operate(2, "a")]);
    }

    #[test]
    fn a_restarted_daemon_recovers_and_then_fails_only_what_needs_an_agent() {
        let all = [
            operation(1, "a", Capturing),
            restore(2, "b", Filling),
            restore(3, "c", Stopping),
            restore(4, "d", Switched),
        ];
        assert_eq!(plan(&all, &[], &[Work::Recover]), []);
        assert_eq!(plan(&all, &[], &[]), [Work::Abandon(1), Work::Abandon(2)]);
        assert_eq!(plan(&all, &[], &[operate(1, "a"), Work::Abandon(2)]), []);
    }

    #[test]
    fn the_copies_of_a_name_are_marked_together() {
        let marked = VolumeCopy { is_marked: true, ..copy("x", 1, Role::Primary) };
        let mut foreign = copy("y", 1, Role::Primary);
        foreign.key.node = "other".into();
        let (old, new) = (copy("v", 0, Role::Retired), copy("v", 1, Role::Primary));
        let all = [old, new, copy("w", 1, Role::Filling), marked, foreign];
        assert_eq!(plan(&[], &all, &[Work::Recover]), [Work::Mark("v".to_owned())]);
    }

    #[test]
    fn a_copy_is_not_removed_under_the_agent_that_fills_it() {
        let unused = copy("v", 2, Role::Removing);
        let expired = VolumeCopy { epoch: 1, ..copy("v", 1, Role::Removing) };
        let removals = [&expired, &unused].map(|it| Work::Remove(it.key.clone()));
        let all = [unused, expired];
        assert_eq!(plan(&[], &all, &[operate(1, "db")]), removals[..1]);
        assert_eq!(plan(&[], &all, &[]), removals);
    }
}
