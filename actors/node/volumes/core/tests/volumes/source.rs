//! The answers of the old node of a move.

use crate::samples::{movement, restore, state_with};
use DataPhase::{Failed, Filling, Finishing, Stopping, Succeeded, Switched, Waiting};
use jaco_model::entity::DataPhase;
use jaco_state::State;
use jaco_volumes_core::{Permission, may_list, may_pause, may_send};

/// Returns the answers of `me` to a list, a stream and a pause.
fn answers(state: &State, me: &str, caller: &str) -> [&'static str; 3] {
    let [me, caller] = [me.into(), caller.into()];
    let all = [
        may_list(state, &me, &caller, 1),
        may_send(state, &me, &caller, 1),
        may_pause(state, &me, 1),
    ];
    all.map(|permission| match permission {
        Permission::Granted => "yes",
        Permission::NotYet => "not yet",
        Permission::Refused(fault) => fault.code.as_str(),
    })
}

#[test]
fn each_request_is_granted_from_its_phase_until_the_switch() {
    for (phase, expected) in [
        (Waiting, ["yes", "not yet", "not yet"]),
        (Filling, ["yes", "yes", "not yet"]),
        (Stopping, ["yes", "yes", "not yet"]),
        (Finishing, ["yes"; 3]),
        (Switched, ["run_canceled"; 3]),
        (Succeeded, ["run_canceled"; 3]),
        (Failed, ["run_canceled"; 3]),
    ] {
        let state = state_with(&[movement(1, "db", phase)]);
        assert_eq!(answers(&state, "old", "me"), expected, "{phase:?}");
    }
}

#[test]
fn data_goes_only_from_the_old_node_of_a_move_to_its_new_node() {
    let state = state_with(&[movement(1, "db", Finishing)]);
    assert_eq!(answers(&state, "old", "third")[..2], ["forbidden"; 2]);
    assert_eq!(answers(&state, "third", "me"), ["forbidden"; 3]);
    assert_eq!(answers(&state_with(&[restore(1, "db", Filling)]), "old", "me"), ["forbidden"; 3]);
}

#[test]
fn a_state_that_lacks_the_move_grants_nothing() {
    assert_eq!(answers(&State::default(), "old", "me"), ["not yet", "not yet", "run_canceled"]);
}
