//! Names `jaco move` in a plan or an apply, where a service is not placed as asked because of its data.

use jaco_endpoints::view::PlanView;
use jaco_model::NodeName;
use jaco_model::entity::{MoveOptions, Replica};
use jaco_model::spec::DeploymentSpec;
use jaco_queries::check_move_unblocked;
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// Adds the hints to the plan for `spec`, which assumes that `absent` nodes are down.
pub(crate) fn add(
    state: &State,
    spec: &DeploymentSpec,
    absent: &BTreeSet<NodeName>,
    plan: &mut PlanView,
) {
    for unplaced in &mut plan.unplaced {
        let replica = state.replicas.get(unplaced.replica.as_str());
        unplaced.hint = replica.and_then(|replica| hint(state, spec, absent, replica));
    }
}

fn hint(
    state: &State,
    spec: &DeploymentSpec,
    absent: &BTreeSet<NodeName>,
    replica: &Replica,
) -> Option<String> {
    let group = state.find_group(&spec.name, &replica.service, Some(&replica.slot)).ok()?;
    let node = state.nodes.get(state.check_movable(&group, MoveOptions::default()).ok()?)?;
    let host = &node.name;
    if absent.contains(host) {
        let command = state.move_command(&group.key);
        let hint = format!("`{command} --to NODE` moves it with its data, as long as {host} is up");
        return Some(after_blocker(state, &[&group], hint));
    }
    if spec.services.get(&replica.service)?.placement.admits(node) {
        return None;
    }
    Some(way_to_other_node(state, &group))
}

pub(crate) fn way_to_other_node(state: &State, group: &DataGroup) -> String {
    let command = state.move_command(&group.key);
    format!("an apply moves no data: allow both nodes, apply, and run `{command} --to NODE`")
}

/// Begins the `advice` to move some groups with the step without which one of the moves is refused.
pub(crate) fn after_blocker(state: &State, groups: &[&DataGroup], advice: String) -> String {
    let mut blockers = groups.iter().filter_map(|group| check_move_unblocked(state, group).err());
    let Some(blocker) = blockers.next() else { return advice };
    let way_on = blocker.detail("hint").unwrap_or_default();
    format!("{}, so first, without this change, {way_on}; then {advice}", blocker.message)
}
