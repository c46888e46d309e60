//! The consequences of a move that do not prevent it.

use super::standby_node;
use crate::backups::restore_node::target_warning;
use jaco_endpoints::view::{MoveRequest, Warning};
use jaco_model::entity::{DataOperation, Node};
use jaco_model::spec::{PortMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId, prose};
use jaco_state::{DataGroup, State, host_of};

pub(super) fn of_move(
    state: &State,
    group: &DataGroup,
    from: &NodeId,
    to: &NodeId,
) -> Vec<Warning> {
    let Some((old, new)) = state.nodes.get(from).zip(state.nodes.get(to)) else {
        return Vec::new();
    };
    let mut warnings = Vec::from_iter(other_architecture(group, old, new));
    for service in state.moving_services(group) {
        warnings.extend(host_ports(group, service, old, new));
    }
    warnings.extend(target_warning(state, group, to));
    warnings.extend(beside_standby(state, group, new));
    warnings
}

fn beside_standby(state: &State, group: &DataGroup, new: &Node) -> Option<Warning> {
    let standby = standby_node(state, group).filter(|standby| **standby != new.id)?;
    let message = format!(
        "{} moves to {}, while its standby stays on {}, so all its data is copied",
        group.key,
        new.name,
        host_of(state, standby)
    );
    Some(Fault::new(ErrorCode::ValidationFailed, message))
}

pub(super) fn path_in_the_way(group: &DataGroup, host: &str, path: &str) -> Warning {
    let message = format!(
        "{host} already has {path}, and the move of {} renames it to {path}.replaced-by-cN, where \
         N is the number of the new copy",
        group.key
    );
    let hint = "the renamed files stay until you remove them by hand";
    Fault::new(ErrorCode::AlreadyExists, message).with_path(path).with("hint", hint)
}

fn other_architecture(group: &DataGroup, old: &Node, new: &Node) -> Option<Warning> {
    let old_arch = &old.facts.platform.arch;
    let new_arch = &new.facts.platform.arch;
    if old_arch == new_arch {
        return None;
    }
    let message = format!(
        "{} moves from {old_arch} on {} to {new_arch} on {}, and the files of a database may not \
         be portable between processor architectures",
        group.key, old.name, new.name
    );
    let hint = "if in doubt, restore a dump on the new node instead";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn host_ports(group: &DataGroup, service: &ServiceSpec, old: &Node, new: &Node) -> Option<Warning> {
    let on_host = service.ports.iter().filter(|port| port.mode == PortMode::Host);
    let ports = Vec::from_iter(on_host.filter_map(|port| port.published));
    if ports.is_empty() {
        return None;
    }
    let message = format!(
        "{}/{} publishes {} only on its own node, so its clients must connect to {} instead of {}",
        group.key.deployment,
        service.name,
        prose::list(ports.iter().map(|port| format!("port {port}"))),
        new.name,
        old.name
    );
    Some(Fault::new(ErrorCode::ValidationFailed, message))
}

/// Warns if a request that only follows a move in progress names other options than it has.
pub fn kept_options_warning(
    state: &State,
    open: &DataOperation,
    request: &MoveRequest,
) -> Option<Warning> {
    let kept = open.as_move()?.options;
    let has_other_limit = request.max_downtime_ms.is_some_and(|limit| limit != kept.max_downtime.0);
    let discards_more = request.discard_writes && !kept.discards_writes;
    if !has_other_limit && !discards_more {
        return None;
    }
    let message = format!(
        "the move of {} is in progress and keeps its options, with a limit of {} of downtime",
        open.group, kept.max_downtime
    );
    let warning = Fault::new(ErrorCode::InUse, message);
    let Some(cancel) = state.cancel_command(open) else { return Some(warning) };
    Some(warning.with("hint", format!("to change them, run `{cancel}` and start it again")))
}
