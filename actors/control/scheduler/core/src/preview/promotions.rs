//! The promotions of `jaco plan --without-node`.
//!
//! Cluster time does not pass in a dry run, so this file asks the outlook of each group. It
//! also has the commands with which the dry run then carries those promotions out, so that the plan
//! shows the services that follow or depend on the promoted ones.
//!
//! Tested by `tests/scheduler/standbys/plans.rs`.

use super::changes::send;
use super::outlook::{self, FailoverObstacle, FailoverOutlook};
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::entity::{DataPhase, GroupKey, Node, NodeStatus, Role, Standby, SyncRecord};
use jaco_model::{DeploymentName, Fault, NodeId, NodeName};
use jaco_queries::reaches_majority;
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
    let node = outlook::usable_node(state, group)?;
    if !absent.contains(&primary.name) {
        return None;
    }
    let mut view = PlannedPromotion {
        group: group.key.to_string(),
        node: node.name.to_string(),
        command: group.promote_command(),
        ..PlannedPromotion::default()
    };
    match FailoverOutlook::of(state, group) {
        FailoverOutlook::Automatic { wait, .. } => view.after_seconds = Some(wait.0 / 1_000),
        FailoverOutlook::Blocked(obstacles) => add_obstacles(&mut view, obstacles),
    }
    let slots = state.restarting_slots(group);
    let replicas = slots.iter().map(|(_, id)| id.to_string()).collect();
    Some(Promotion { group: group.key.clone(), view, replicas })
}

fn add_obstacles(view: &mut PlannedPromotion, obstacles: Vec<FailoverObstacle>) {
    for obstacle in obstacles {
        match obstacle {
            FailoverObstacle::NoRoom { reason, .. } => view.rejection = Some(reason),
            FailoverObstacle::Refused(fault) => view.rejection = Some(fault.message),
            FailoverObstacle::Auto(AutoObstacle::Unleased(NoLease::Manual)) => {}
            FailoverObstacle::Auto(obstacle) => view.auto_off = Some(obstacle.to_string()),
        }
    }
}

pub(crate) fn keeps_majority(state: &State) -> bool {
    let down = state.nodes.values().filter(|node| node.status == NodeStatus::Down);
    reaches_majority(state, &down.map(|node| node.id.clone()).collect())
}

/// Starts the promotion of a standby, and reports for its node that the volume copies are settled.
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
        wal_as_of: None,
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
