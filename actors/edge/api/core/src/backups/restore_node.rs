//! Selects the node of a restore.
//!
//! [`State::switch_obstacles`] says if a node may take the group. The backup is not chosen yet, so
//! all parts count as arriving, and the preview of the command has the last word on other data.

use super::targets;
use jaco_endpoints::invalid_field;
use jaco_endpoints::view::Warning;
use jaco_model::entity::{Node, NodeStatus, Slot};
use jaco_model::{Fault, NodeId};
use jaco_state::location::Location;
use jaco_state::{DataGroup, Obstacle, State};

/// Returns the `named` node, or else the one that has the group's data, or else a free one.
pub fn select(state: &State, group: &DataGroup, named: Option<&Node>) -> Result<NodeId, Fault> {
    if let Some(node) = named {
        return accept(state, group, node);
    }
    let own = match &group.location {
        Location::On(node) | Location::Missing(node) => state.nodes.get(node),
        Location::Ambiguous(_) | Location::Lost(_) | Location::Nowhere => None,
    };
    match own {
        Some(node) if node.status == NodeStatus::Down => Err(own_node_is_down(group, node)),
        Some(node) => accept(state, group, node),
        None => free_node(state, group, &[]),
    }
}

/// Returns a fitting node: preferably one with the other host paths that the services need, then
/// one without the group's target, then the one that occurs least often in `taken`, then the one with
/// the fewest instances.
pub(super) fn free_node(
    state: &State,
    group: &DataGroup,
    taken: &[NodeId],
) -> Result<NodeId, Fault> {
    let mut fitting = Vec::new();
    let mut reasons = Vec::new();
    for node in state.nodes.values() {
        match describe_obstacle(state, group, node) {
            Some(reason) => reasons.push(format!("{}: {reason}", node.name)),
            None => fitting.push(&**node),
        }
    }
    let services = state.moving_services(group);
    let rank = |node: &&Node| {
        let is_refused = !obstacles(state, group, node).is_empty();
        let lacks_paths = !services.iter().all(|service| service.placement.admits(node));
        let has_target = target_warning(state, group, &node.id).is_some();
        let n_taken = taken.iter().filter(|other| **other == node.id).count();
        (is_refused, lacks_paths, has_target, n_taken, state.unfinished_on(&node.id).count())
    };
    match fitting.into_iter().min_by_key(rank) {
        Some(node) => Ok(node.id.clone()),
        None => Err(no_node_fits(group, &reasons)),
    }
}

/// Warns if the group's next backups would be stored on `node`, beside its data.
pub fn target_warning(state: &State, group: &DataGroup, node: &NodeId) -> Option<Warning> {
    let target = &group.backup.as_ref()?.to;
    targets::same_node_warning(state, target, &group.key.to_string(), node)
}

fn accept(state: &State, group: &DataGroup, node: &Node) -> Result<NodeId, Fault> {
    let Some(reason) = describe_obstacle(state, group, node) else { return Ok(node.id.clone()) };
    let message = format!("{} cannot run {}: {reason}", node.name, group.key);
    let hint = "change that, or choose another node with --node NAME";
    Err(invalid_field("node", "unfit", message).with("hint", hint))
}

fn obstacles(state: &State, group: &DataGroup, node: &Node) -> Vec<Obstacle> {
    let arriving = Vec::from_iter(group.parts.iter().map(|(_, source)| source));
    state.switch_obstacles(group, &arriving, node)
}

/// Describes the first obstacle for which the API itself refuses, in the words of the scheduler's
/// filters. `None` leaves the others to the state machine, which refuses with `unschedulable`.
fn describe_obstacle(state: &State, group: &DataGroup, node: &Node) -> Option<String> {
    let is_global = matches!(group.key.slot, Slot::Node(_));
    let describe = |obstacle| match obstacle {
        Obstacle::NotReady(NodeStatus::Down) => Some("node_down".to_owned()),
        Obstacle::NotReady(_) => Some("node_not_ready".to_owned()),
        Obstacle::Cordoned if node.drain.is_some() => Some("draining".to_owned()),
        Obstacle::Cordoned => Some("cordoned".to_owned()),
        Obstacle::OtherHost => Some("the replica of a global service stays on its node".to_owned()),
        Obstacle::OtherData(_) => None,
        Obstacle::Placement(..) if is_global => None,
        Obstacle::Placement(_, Some(constraint)) => Some(format!("constraint: {constraint}")),
        Obstacle::Placement(_, None) => Some("not_in_hosts".to_owned()),
        Obstacle::Defect(defect) => Some(defect.as_str().to_owned()),
        Obstacle::Condition(condition) => Some(condition.to_owned()),
        Obstacle::Platform(wanted) => Some(format!("platform: wants {wanted}")),
    };
    obstacles(state, group, node).into_iter().find_map(describe)
}

/// Leaving the node is the user's decision, because its data may be newer than every backup.
fn own_node_is_down(group: &DataGroup, node: &Node) -> Fault {
    let message = format!("the data of {} is on {}, which is down", group.key, node.name);
    let hint = "wait for that node, or restore onto another one with --node NAME";
    invalid_field("node", "required", message).with("hint", hint)
}

fn no_node_fits(group: &DataGroup, reasons: &[String]) -> Fault {
    let message = format!("no node can run {}", group.key);
    invalid_field("node", "unfit", message).with("nodes", reasons.join("\n"))
}
