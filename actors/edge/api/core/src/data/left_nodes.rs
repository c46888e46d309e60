//! Finds the data that a service leaves on a node, by its placement or by fewer replicas.

use crate::decision::Findings;
use crate::warning_kind::WarningKind;
use jaco_model::entity::{Node, PartKind, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State};

pub(super) fn check(
    state: &State,
    current: &DeploymentSpec,
    spec: &DeploymentSpec,
    findings: &mut Findings,
) {
    for group in state.groups_of(&spec.name) {
        let Some(node) = group.node.as_ref().and_then(|id| state.nodes.get(id)) else { continue };
        if crate::backups::is_scratch_space(state, &group) {
            continue;
        }
        let versions = |name| current.services.get(name).zip(spec.services.get(name));
        let members = Vec::from_iter(group.services.iter().filter_map(versions));
        let host = &node.name;
        let warning = |message| Fault::new(ErrorCode::AlreadyExists, message).with("host", host);
        if is_scaled_away(&group, &members) {
            let message =
                format!("with fewer replicas, the data of {} on {host} is unused", group.key);
            findings.warn(WarningKind::UnusedData, [warning(message)]);
        } else if let Some((_, new)) = members.iter().find(|member| leaves(&group, member, node)) {
            let message = format!(
                "the placement of {} excludes {host}, so its next container lacks the data that it has there",
                new.name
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

/// A replica with a named volume waits for its node instead, of which `move_hints` warns.
fn leaves(group: &DataGroup, (old, new): &Member<'_>, node: &Node) -> bool {
    let has_volume = group.parts.iter().any(|(part, _)| matches!(part.kind, PartKind::Volume(_)));
    let waits = has_volume && new.mode != ServiceMode::Global;
    !waits && old.placement.admits(node) && !new.placement.admits(node)
}
