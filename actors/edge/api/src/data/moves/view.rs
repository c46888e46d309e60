//! Describes a move that is in progress, or has ended.

use crate::server::cluster_handle::Cluster;
use jaco_api_core::moves::restarted_services;
use jaco_endpoints::view::{
    MoveProgressView, MoveView, OldCopyView, OperationKind, OperationPhase, OperationView,
};
use jaco_kit::shell_quote;
use jaco_model::entity::{DataOperation, DataPhase, MoveWork, Node, Role, VolumeCopy};
use jaco_queries::replaced_set;
use jaco_state::{DataGroup, State, host_of};

/// Returns the details of a move that the state has, or `None` for other work.
pub(crate) fn details(state: &State, operation: &DataOperation) -> Option<MoveView> {
    let work = operation.as_move()?;
    let group = state.group(&operation.group);
    Some(MoveView {
        from: host_of(state, &work.source),
        services: group.map(|group| restarted_services(state, &group)).unwrap_or_default(),
        max_downtime_ms: work.options.max_downtime.0,
        size: work.estimate.map(|estimate| estimate.size),
        expected_downtime_ms: work.estimate.map(|estimate| estimate.downtime.0),
        stopped_ms: stopped_ms(operation, work),
        waiting_for: waiting_for(state, operation),
        progress: None,
        work: Vec::new(),
        old_copies: old_copies(state, operation, work),
        leaves_standby: leaves_standby(state, operation, work),
    })
}

pub(crate) fn waiting_for(state: &State, operation: &DataOperation) -> Option<String> {
    if operation.phase == DataPhase::Switched {
        // Only the new node can complete the switch.
        let node = state.nodes.get(&operation.node)?;
        return node.down_since().is_some().then(|| format!("{}, which is down", node.name));
    }
    state.move_wait(operation).map(|wait| wait.to_string())
}

/// Asks the new node for the progress of a move, unless no answer can be expected.
pub(crate) async fn progress(
    cluster: &Cluster,
    operation: &DataOperation,
) -> Option<MoveProgressView> {
    let is_copying = matches!(operation.phase, DataPhase::Filling | DataPhase::Finishing);
    if !is_copying || cluster.backend.peer_reachability().is_silent(&operation.node) {
        return None;
    }
    cluster.backend.move_progress(operation).await
}

/// Returns the response to a move to the node that has the data.
pub(super) fn without_move(group: &DataGroup, node: &Node) -> OperationView {
    OperationView {
        id: OperationView::NO_ID,
        group: group.key.to_string(),
        kind: OperationKind::Move,
        node: node.name.to_string(),
        phase: OperationPhase::Succeeded,
        ended: true,
        moving: Some(MoveView { from: node.name.to_string(), ..MoveView::default() }),
        ..OperationView::default()
    }
}

fn stopped_ms(operation: &DataOperation, work: &MoveWork) -> Option<u64> {
    if operation.phase != DataPhase::Succeeded {
        return None;
    }
    Some(operation.changed_at.0.saturating_sub(work.stopped_at?.0))
}

fn leaves_standby(state: &State, operation: &DataOperation, work: &MoveWork) -> bool {
    let standby = state.whole_standby(&operation.group);
    operation.phase == DataPhase::Succeeded
        && work.takes_standby
        && standby.is_some_and(|place| place.node == work.source)
}

fn old_copies(state: &State, operation: &DataOperation, work: &MoveWork) -> Vec<OldCopyView> {
    let replaced = replaced_set(state, operation);
    let replaced = replaced.filter(|set| *set.node == work.source && !set.has_role(Role::Standby));
    let host = host_of(state, &work.source);
    let describe = |copy: &VolumeCopy| OldCopyView {
        location: copy.location(),
        remove: format!(
            "jaco volume rm {} --copy {} --node {host}",
            shell_quote(&copy.key.name),
            copy.key.number
        ),
    };
    replaced.into_iter().flat_map(|set| set.copies).map(describe).collect()
}
