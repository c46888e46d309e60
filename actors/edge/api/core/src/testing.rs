//! A cluster of one node for unit tests.

use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::level;
use jaco_state::State;

/// Returns the state of the node `a` at the newest feature level.
pub(crate) fn cluster() -> State {
    let mut node = fixtures::node("a", "a", 1);
    node.facts.version = env!("CARGO_PKG_VERSION").to_owned();
    let mut state = State::default();
    commit(&mut state, fixtures::init("c1", node, None));
    commit(&mut state, Command::raise_level(level::NEWEST));
    state
}

pub(crate) fn commit(state: &mut State, command: Command) {
    let index = state.applied_index + 1;
    let envelope = fixtures::envelope(index.into(), 1_000_000, "system", command);
    jaco_state::apply(state, index, &envelope).result.expect("the command is accepted");
}
