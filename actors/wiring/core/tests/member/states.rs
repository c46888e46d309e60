//! The states from which the tests start.

use crate::{FIRST, init};
use jaco_fixtures as fixtures;
use jaco_model::command::Command;
use jaco_model::entity::{NodeFacts, NodeStatus};
use jaco_model::level;
use jaco_state::State;

/// Returns a cluster of that feature level. Its only node has run the version of that level.
pub(crate) fn state_at(feature_level: u32) -> State {
    let mut state = State::default();
    jaco_state::apply(&mut state, FIRST.index, &init()).result.expect("init is accepted");
    set_up(&mut state, version_report("n1", &level::first_version(feature_level)));
    set_up(&mut state, Command::raise_level(feature_level));
    state
}

/// Applies a command that precedes the first snapshot.
pub(crate) fn set_up(state: &mut State, command: Command) {
    // The ids lie above those of the tests.
    let request = (1 << 32) + u128::try_from(state.requests.len()).expect("it fits");
    let envelope = fixtures::envelope(request, 1, "local", command);
    jaco_state::apply(state, FIRST.index, &envelope).result.expect("the command is valid");
}

pub(crate) fn version_report(node: &str, version: &str) -> Command {
    let mut facts = Box::new(NodeFacts { version: version.to_owned(), ..NodeFacts::default() });
    // Without it, the node's join would count as abandoned.
    "linux".clone_into(&mut facts.platform.os);
    Command::ReportNode { node: node.into(), status: NodeStatus::Joining, facts }
}
