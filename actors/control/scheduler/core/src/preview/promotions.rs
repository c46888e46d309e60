//! The promotions of `jaco plan --without-node`.
//!
//! Cluster time does not pass in a dry run, so this file applies the conditions of `auto` itself. It
//! also has the commands with which the dry run then carries those promotions out, so that the plan
//! shows the services that follow or depend on the promoted ones.
//!
//! Tested by `tests/scheduler/standbys/plans.rs`.

use super::changes::send;
use crate::cluster::node_status::SilentNodes;
use crate::data::move_room;
use crate::placement::allocations::Allocations;
use crate::placement::capacity::ClusterCapacity;
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::entity::{DataPhase, GroupKey, Node, NodeStatus, Role, Standby, SyncRecord};
use jaco_model::{DeploymentName, Fault, NodeId, NodeName};
use jaco_queries::{reaches_majority, takeover_wait};
use jaco_state::{AutoObstacle, DataGroup, NoLease, State};
use jaco_views::{PlanView, PlannedPromotion, ReplacementOrder, ReplicaAction};
use std::collections::BTreeSet;
use std::sync::Arc;

const FROM_STANDBY: &str = "promotion of its standby";

/// A promotion, with the replicas that it starts on the standby's node.
pub(crate) struct Promotion {
    pub(crate) group: GroupKey,
    pub(crate) view: PlannedPromotion,
    replicas: BTreeSet<String>,
}

impl Promotion {
    /// Returns the group if the leader promotes its standby without a user.
    pub(crate) fn automatic_group(&self) -> Option<&GroupKey> {
        self.view.after_seconds.is_some().then_some(&self.group)
    }
}

/// Returns the promotions that the loss of the `absent` nodes allows. `state` has them as down.
pub(crate) fn find(
    state: &State,
    name: &DeploymentName,
    absent: &BTreeSet<NodeName>,
) -> Vec<Promotion> {
    if absent.is_empty() {
        return Vec::new();
    }
    let state = lost_just_now(state, absent);
    let groups = state.standbys_of(name).filter_map(|standby| state.group(&standby.group));
    groups.filter_map(|group| promotion_of(&state, &group, absent)).collect()
}

/// The conditions of `auto` compare the time of the loss with that of the standby's last change.
fn lost_just_now(state: &State, absent: &BTreeSet<NodeName>) -> State {
    let mut after = state.clone();
    for node in state.nodes.values().filter(|node| absent.contains(&node.name)) {
        let lost = Node { liveness_since: Some(state.cluster_time()), ..Node::clone(node) };
        after.nodes.insert(lost.id.clone(), Arc::new(lost));
    }
    // Only their nodes know the age of the standbys' files, which is a few seconds as a rule.
    for standby in state.standbys.values().filter(|standby| standby.sync.held().is_some()) {
        let mut fresh = Standby::clone(standby);
        fresh.sync.record =
            fresh.sync.record.map(|record| SyncRecord { has_fresh_files: true, ..record });
        after.standbys.insert(fresh.group.clone(), Arc::new(fresh));
    }
    after
}

fn promotion_of(
    state: &State,
    group: &DataGroup,
    absent: &BTreeSet<NodeName>,
) -> Option<Promotion> {
    let primary = state.nodes.get(group.node.as_ref()?)?;
    let node = state.nodes.get(&state.whole_standby(&group.key)?.node)?;
    if !absent.contains(&primary.name) || !state.can_act(&node.id) {
        return None;
    }
    let refusal = state.check_standby_promotion(group).err().map(|fault| fault.message);
    let mut view = PlannedPromotion {
        group: group.key.to_string(),
        node: node.name.to_string(),
        command: group.promote_command(),
        rejection: refusal.or_else(|| promotion_rejection(state, group, node)),
        ..PlannedPromotion::default()
    };
    match state.auto_obstacle(group) {
        None if !keeps_majority(state) => {
            view.auto_off = Some(NoLease::ThinMajority.describe().to_owned());
        }
        None if view.rejection.is_none() => {
            view.after_seconds = Some(takeover_wait(state, group)?.0 / 1_000);
        }
        None | Some(AutoObstacle::Unleased(NoLease::Manual)) => {}
        Some(obstacle) => view.auto_off = Some(obstacle.to_string()),
    }
    let slots = state.restarting_slots(group);
    let replicas = slots.iter().map(|(_, id)| id.to_string()).collect();
    Some(Promotion { group: group.key.clone(), view, replicas })
}

pub(crate) fn keeps_majority(state: &State) -> bool {
    let down = state.nodes.values().filter(|node| node.status == NodeStatus::Down);
    reaches_majority(state, &down.map(|node| node.id.clone()).collect())
}

/// Returns the reason why the services of a group would not fit on the node of its standby now.
pub fn promotion_rejection(state: &State, group: &DataGroup, node: &Node) -> Option<String> {
    let mut allocations = Allocations::default();
    allocations.update(state);
    let silent = SilentNodes::default();
    let mut cluster = ClusterCapacity::of(state, &allocations, &silent, state.cluster_time());
    Some(move_room::rejection_of_group(state, &mut cluster, group, node)?.text())
}

/// Starts the promotion of a standby, and reports for its node that the copies are settled.
pub(crate) fn begin(state: &mut State, group: &GroupKey) -> Result<(), Fault> {
    let change = DataChange::PromoteStandby { group: group.clone(), skips_jobs: false };
    send(state, Command::ChangeData { change: Box::new(change) })?;
    settlement(state, group).map_or(Ok(()), |report| send(state, report))
}

/// Returns the report that the standby of an open promotion is settled, and lacks no write.
fn settlement(state: &State, group: &GroupKey) -> Option<Command> {
    let operation = state.open_operation(group)?;
    let settled = DataReport::Settled {
        operation: operation.id,
        data_as_of: state.cluster_time(),
        log_as_of: None,
        fingerprint: None,
        silence: None,
        anonymous: Vec::new(),
    };
    Some(report_of(&operation.node, settled))
}

/// Returns the reports that end the promotions which have switched.
pub(crate) fn marks(state: &State) -> Vec<Command> {
    let mut reports = Vec::new();
    for operation in state.open_operations().filter(|open| open.phase == DataPhase::Switched) {
        for copy in operation.incoming() {
            let marked = DataReport::Marked { copy: copy.clone(), role: Role::Primary };
            reports.push(report_of(&operation.node, marked));
        }
    }
    reports
}

pub(crate) fn report_of(node: &NodeId, report: DataReport) -> Command {
    Command::ReportData { node: node.clone(), report: Box::new(report) }
}

/// Returns true if a node has a standby of the volume, so that a promotion creates nothing there.
pub(crate) fn is_standby(state: &State, volume: &str, node: &NodeId) -> bool {
    state.copies_named(volume).any(|copy| copy.key.node == *node && copy.role == Role::Standby)
}

/// Lists the promotions in the plan, and names them as the reason why their replicas move.
pub(crate) fn add(plan: &mut PlanView, promotions: Vec<Promotion>) {
    for Promotion { view, replicas, .. } in promotions {
        if view.after_seconds.is_some() {
            explain_moves(plan, &replicas);
        }
        plan.promotions.push(view);
    }
}

fn explain_moves(plan: &mut PlanView, replicas: &BTreeSet<String>) {
    for change in &mut plan.changes {
        if replicas.contains(&change.replica) && change.action == ReplicaAction::Move {
            change.order = Some(ReplacementOrder::StopFirst);
            change.reasons = vec![FROM_STANDBY.to_owned()];
            change.expected_downtime_seconds = None;
            plan.expected_downtime_seconds = None;
        }
    }
}
