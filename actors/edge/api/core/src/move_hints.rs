//! Names `jaco move` in a plan or an apply, where a service is not placed as asked because of its data.

use jaco_endpoints::view::{PlanView, Warning};
use jaco_model::entity::{MoveOptions, PartKind, Replica};
use jaco_model::spec::{DeploymentSpec, ServiceMode};
use jaco_model::{ErrorCode, Fault, NodeName, level};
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

/// Warns of each group whose volumes are on a node that `spec` newly excludes. Its replicas go on
/// running there, so nothing else would show that they cannot start again.
pub(crate) fn excluded_data_warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    if state.feature_level() < level::MOVES {
        return Vec::new();
    }
    let groups = state.groups_of(&spec.name);
    groups.iter().filter_map(|group| excluded_data_warning(state, spec, group)).collect()
}

fn excluded_data_warning(
    state: &State,
    spec: &DeploymentSpec,
    group: &DataGroup,
) -> Option<Warning> {
    let current = &state.current(&spec.name)?.spec;
    let node = state.nodes.get(group.node.as_ref()?)?;
    // A service that is placed elsewhere binds a host directory there.
    let (part, _) =
        group.parts.iter().find(|(part, _)| matches!(part.kind, PartKind::Volume(_)))?;
    let old = current.services.get(&part.service)?;
    let new = spec.services.get(&part.service)?;
    if new.mode == ServiceMode::Global || !old.placement.admits(node) || new.placement.admits(node)
    {
        return None;
    }
    let message = format!(
        "the placement of {} excludes {}, which has its data; {}",
        new.name,
        node.name,
        way_to_other_node(state, group)
    );
    let warning = Fault::new(ErrorCode::Unschedulable, message);
    Some(warning.with("service", &new.name).with("host", &node.name))
}

fn way_to_other_node(state: &State, group: &DataGroup) -> String {
    let command = state.move_command(&group.key);
    format!("an apply moves no data: allow both nodes, apply, and run `{command} --to NODE`")
}
