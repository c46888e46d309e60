//! Names `jaco move` in a plan or an apply, where a service is not placed as asked because of its data.

use jaco_endpoints::view::PlanView;
use jaco_model::entity::{MoveOptions, Replica};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{NodeName, level};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// Adds the hints to the plan for `spec`, which assumes that `absent` nodes are down.
pub(crate) fn add(
    state: &State,
    spec: &DeploymentSpec,
    absent: &BTreeSet<NodeName>,
    plan: &mut PlanView,
) {
    if state.feature_level() < level::MOVES {
        return;
    }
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
        return Some(format!(
            "`{command} --to NODE` moves it with its data, as long as {host} is up"
        ));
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
