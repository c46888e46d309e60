//! Finds the data that a service leaves on a node, by its placement or by fewer replicas.

use crate::decision::Findings;
use crate::move_hints::way_to_other_node;
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::Warning;
use jaco_model::entity::{Node, PartKind, Slot};
use jaco_model::name::replica_in;
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault, ReplicaId, data};
use jaco_state::{DataGroup, State};
use std::collections::{BTreeMap, BTreeSet};

/// With `is_start_meant`, the user has asked for a start on other data. The replicas in `listed`
/// have their line already.
pub(super) fn check(
    state: &State,
    current: &DeploymentSpec,
    spec: &DeploymentSpec,
    is_start_meant: bool,
    listed: &BTreeSet<ReplicaId>,
    findings: &mut Findings,
) {
    for group in state.groups_of(&spec.name) {
        let Some(node) = group.node.as_ref().and_then(|id| state.nodes.get(id)) else { continue };
        let versions = |name| current.services.get(name).zip(spec.services.get(name));
        let members = Vec::from_iter(group.services.iter().filter_map(versions));
        if group.key.is_project() && !is_start_meant && !is_scaled_away(&group, &members) {
            findings.warn(WarningKind::UnusedData, unused_by_members(current, &members, node));
        }
        let excluded = members.iter().find(|member| is_newly_excluded(member, node));
        if let Some((_, service)) = excluded
            && waits_for_node(state, &group, service)
        {
            findings.warn(WarningKind::UnusedData, [stranded(state, &group, service, node)]);
            continue;
        }
        if is_start_meant || crate::backups::is_scratch_space(state, &group) {
            continue;
        }
        let host = &node.name;
        let warning = |message| Fault::new(ErrorCode::AlreadyExists, message).with_host(host);
        if is_scaled_away(&group, &members) {
            let message =
                format!("with fewer replicas, the data of {} on {host} is unused", group.key);
            findings.warn(WarningKind::UnusedData, [warning(message)]);
        } else if let Some((_, service)) = excluded
            && !listed.contains(&replica_in(&spec.name, &service.name, &group.key.slot))
        {
            let message = format!(
                "the placement of {} excludes {host}, so its next container lacks the data that it has there",
                service.name
            );
            findings.warn(WarningKind::EmptyStart, [warning(message)]);
        }
    }
}

/// A service in the current revision and in the new one.
type Member<'a> = (&'a ServiceSpec, &'a ServiceSpec);

/// Anonymous volumes count only for the last replica: many images of stateless services declare one.
fn is_scaled_away(group: &DataGroup, members: &[Member<'_>]) -> bool {
    let Slot::Index(index) = group.key.slot else { return false };
    let has_slot = |service: &ServiceSpec| match service.mode {
        ServiceMode::Replicated { replicas } => index < replicas,
        ServiceMode::Global => true,
    };
    let has_named_data = group.parts.iter().any(|(part, _)| part.kind != PartKind::Anonymous);
    (has_named_data || index == 0)
        && members.iter().any(|(old, _)| has_slot(old))
        && !members.iter().any(|(_, new)| has_slot(new))
}

/// Names the members of a project's group that lose their last replica, while the others run on.
fn unused_by_members(
    current: &DeploymentSpec,
    members: &[Member<'_>],
    node: &Node,
) -> Vec<Warning> {
    let runs = |service: &ServiceSpec| service.mode != ServiceMode::Replicated { replicas: 0 };
    let by_name = BTreeMap::from_iter(members.iter().map(|member| (&member.0.name, member)));
    let mut warnings = Vec::new();
    for linked in data::groups(current) {
        let own = Vec::from_iter(linked.iter().filter_map(|service| by_name.get(&service.name)));
        if own.iter().any(|(old, _)| runs(old)) && !own.iter().any(|(_, new)| runs(new)) {
            let message = format!(
                "with fewer replicas, the data of {}/{} on {} is unused",
                current.name, linked[0].name, node.name
            );
            warnings.push(Fault::new(ErrorCode::AlreadyExists, message).with_host(&node.name));
        }
    }
    warnings
}

fn is_newly_excluded((old, new): &Member<'_>, node: &Node) -> bool {
    old.placement.admits(node) && !new.placement.admits(node)
}

/// A replica with a named volume or a database starts on no other node. Any other replica leaves its
/// data behind.
fn waits_for_node(state: &State, group: &DataGroup, service: &ServiceSpec) -> bool {
    let has_volume = group.parts.iter().any(|(part, _)| matches!(part.kind, PartKind::Volume(_)));
    let has_database = state.has_anonymous_database(&group.key.deployment, &service.name);
    (has_volume || has_database) && service.mode != ServiceMode::Global
}

/// The replica goes on running, so nothing else would show that it cannot start again.
fn stranded(state: &State, group: &DataGroup, service: &ServiceSpec, node: &Node) -> Warning {
    let message = format!(
        "the placement of {} excludes {}, which has its data; {}",
        service.name,
        node.name,
        way_to_other_node(state, group)
    );
    let warning = Fault::new(ErrorCode::Unschedulable, message);
    warning.with_service(&service.name).with_host(&node.name)
}
