//! The choice of the next work.

use crate::samples::{copy, group, movement, operation, restore, state_with};
use DataPhase::{Capturing, Failed, Filling, Finishing, Stopping, Switched, Waiting};
use jaco_model::entity::{DataOperation, DataPhase, Role, VolumeCopy};
use jaco_volumes_core::{Work, next_work};
use std::sync::Arc;

fn plan(operations: &[DataOperation], copies: &[VolumeCopy], running: &[Work]) -> Vec<Work> {
    let mut state = state_with(operations);
    state
        .volume_copies
        .extend(copies.iter().map(|copy| (copy.key.clone(), Arc::new(copy.clone()))));
    next_work(&state, &"me".into(), &running.iter().cloned().collect())
}

fn operate(id: u64, service: &str) -> Work {
    Work::Operate(id, group(service))
}

#[test]
fn two_operations_run_at_a_time_and_restores_come_first() {
    let foreign = DataOperation { node: "other".into(), ..operation(1, "a", Waiting) };
    let all =
        [foreign, operation(2, "b", Waiting), operation(3, "c", Waiting), restore(4, "d", Waiting)];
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
fn an_operation_begins_only_once_the_frequent_backups_of_its_group_have_ended() {
    let all = [restore(1, "a", Waiting), operation(2, "b", Waiting), operation(3, "c", Waiting)];
    let frequent = [Work::BackUpFrequently(group("a"))];
    assert_eq!(plan(&all, &[], &frequent), [operate(2, "b"), operate(3, "c")]);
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
    assert_eq!(plan(&all, &[], &[]), [Work::FailInterrupted(1), Work::FailInterrupted(2)]);
    assert_eq!(plan(&all, &[], &[operate(1, "a"), Work::FailInterrupted(2)]), []);
}

#[test]
fn the_copies_of_a_name_are_marked_together() {
    let marked = VolumeCopy { is_marked: true, ..copy("x", 1, Role::Primary) };
    let mut foreign = copy("y", 1, Role::Primary);
    foreign.key.node = "other".into();
    let old = copy("v", 0, Role::Retired);
    let new = copy("v", 1, Role::Primary);
    let all = [old, new, copy("w", 1, Role::Filling), marked, foreign];
    assert_eq!(plan(&[], &all, &[Work::Recover]), [Work::Mark("v".to_owned())]);
}

#[test]
fn a_copy_is_not_removed_under_the_agent_that_fills_it() {
    let unused = copy("v", 2, Role::Removing);
    let expired = VolumeCopy { epoch: 1, ..copy("v", 1, Role::Removing) };
    let removals = [&expired, &unused].map(|copy| Work::Remove(copy.key.clone()));
    let all = [unused, expired];
    assert_eq!(plan(&[], &all, &[operate(1, "db")]), removals[..1]);
    assert_eq!(plan(&[], &all, &[]), removals);
}

#[test]
fn a_restarted_daemon_resumes_a_move_in_each_phase_before_its_switch() {
    for phase in [Waiting, Filling, Stopping, Finishing] {
        let all = [movement(1, "db", phase)];
        assert_eq!(plan(&all, &[], &[Work::Recover]), []);
        assert_eq!(plan(&all, &[], &[]), [Work::Move(1, group("db"))], "{phase:?}");
    }
    assert_eq!(plan(&[movement(1, "db", Switched)], &[], &[]), []);
}

#[test]
fn a_move_waits_for_its_turn_and_neither_takes_nor_needs_a_place() {
    let moving = Work::Move(3, group("c"));
    let backups = [operate(1, "a"), operate(2, "b")];
    let all = [
        operation(1, "a", Waiting),
        operation(2, "b", Waiting),
        movement(3, "c", Filling),
        movement(4, "d", Waiting),
    ];
    assert_eq!(plan(&all, &[], std::slice::from_ref(&moving)), backups);
    assert_eq!(plan(&all, &[], &backups), [moving]);
}

#[test]
fn a_copy_is_neither_marked_nor_removed_under_the_agent_of_a_move() {
    let moving = [Work::Move(1, group("db"))];
    for (phase, role, expected) in [
        (Switched, Role::Primary, Work::Mark("v".to_owned())),
        (Failed, Role::Removing, Work::Remove(copy("v", 1, Role::Removing).key)),
    ] {
        let all = [movement(1, "db", phase)];
        let copies = [copy("v", 1, role)];
        assert_eq!(plan(&all, &copies, &moving), []);
        assert_eq!(plan(&all, &copies, &[]), [expected]);
    }
}
