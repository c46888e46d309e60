//! The consequences for standbys when a node or a deployment is removed.

use jaco_endpoints::view::Warning;
use jaco_model::entity::Role;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// Names the standbys that can take over from a node, and those that its removal ends although
/// they are the only data that is left.
pub fn node_removal_warnings(state: &State, node: &NodeId) -> Vec<Warning> {
    let host = host_of(state, node);
    let mut warnings = Vec::new();
    for (record, place) in state.placed_standbys().filter(|(_, place)| place.phase.is_whole()) {
        let group = &record.group;
        let hint = format!("`jaco promote {group}` starts the service there");
        if place.source == *node {
            let other = host_of(state, &place.node);
            let message = format!("{host} has the data of {group}, whose standby on {other} stays");
            warnings.push(Fault::new(ErrorCode::NodeLost, message).with("hint", hint));
        } else if place.node == *node && !state.can_act(&place.source) {
            let source = host_of(state, &place.source);
            let message = format!(
                "{host} has the standby of {group}, which may be its last copy, because {source} \
                 is lost"
            );
            let hint =
                format!("keep the disk of {host}; the copy is found again if that host joins");
            warnings.push(Fault::new(ErrorCode::NodeLost, message).with("hint", hint));
        }
    }
    warnings
}

/// Names the volume copies that outlast the removal of a deployment without its volumes, although
/// nothing refreshes or removes them. `after` is the state that the removal leaves.
pub fn deletion_warnings(
    before: &State,
    after: &State,
    deployment: &DeploymentName,
) -> Vec<Warning> {
    let mut kept = BTreeSet::new();
    for copy in after.volume_copies.values().filter(|copy| copy.group.deployment == *deployment) {
        let old_role = before.volume_copies.get(&copy.key).map(|old| old.role);
        if old_role == Some(Role::Standby) && copy.role.is_set_aside() {
            kept.insert((&copy.group, host_of(after, &copy.key.node), copy.key.number));
        }
    }
    let warning = |(group, host, number)| {
        let message = format!(
            "the standby of {group} stays on {host} as the retired copy {number}, because it may \
             be the last one"
        );
        let hint = format!("`jaco volume rm VOLUME --copy {number} --node {host}` removes it");
        Fault::new(ErrorCode::NodeLost, message).with("hint", hint)
    };
    kept.into_iter().map(warning).collect()
}

/// Names the diverged volume copies of a deployment, which outlast its removal even with its volumes.
pub fn diverged_warnings(state: &State, deployment: &DeploymentName) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for copy in state.volume_copies.values() {
        if copy.group.deployment != *deployment || copy.role != Role::Diverged {
            continue;
        }
        let name = &copy.key.name;
        let number = copy.key.number;
        let host = host_of(state, &copy.key.node);
        let message = format!(
            "the diverged copy {number} of {name} stays on {host}, because it may have writes that \
             no other copy has"
        );
        let hint = format!("`jaco volume rm VOLUME --copy {number} --node {host}` removes it");
        warnings.push(Fault::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    warnings
}
