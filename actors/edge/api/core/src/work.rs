//! [`Impact`]: the work that a command meets, and what becomes of it.
//!
//! The table in [`jaco_model::work`] says which kinds of work are named, and gives their outcomes.
//! A request and its preview both get their lists here.
//!
//! Tested by `actors/edge/api/src/tests/work.rs`.

mod changes;
pub(crate) mod overlaps;
mod stops;

use changes::Changes;
use jaco_endpoints::view::WorkView;
use jaco_model::command::{Command, NodeAction, RestartTarget};
use jaco_model::entity::{DataOperation, DataPhase, Node, Slot};
use jaco_model::work::{Disruption, OpenSession, Outcome, Report, WorkKind};
use jaco_model::{DeploymentName, NodeId, ServiceName};
use jaco_queries::{drain_blocker, entry_wait, obstacle_to_entry_move, obstacle_to_move, work_on};
use jaco_reports::describe_work;
use jaco_scheduler::Cancellation;
use jaco_state::{DataGroup, State, Work, WorkEntity, disruption_of, host_of};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A disruption that a user asks for, with the part of the cluster that it reaches.
#[derive(Clone, Debug)]
pub struct Impact {
    before: Arc<State>,
    /// The state once the command is applied, before the scheduler acts on it.
    after: Arc<State>,
    disruption: Disruption,
    scope: Scope,
}

#[derive(Clone, Debug)]
enum Scope {
    Node(NodeId),
    /// An empty set means all services.
    Services(DeploymentName, BTreeSet<ServiceName>),
    /// The parts of these deployments that the commands replace or remove.
    Changes(Vec<DeploymentName>, Vec<Command>),
    /// The containers that use the group's data.
    Group(Box<DataGroup>),
    /// The containers of these services.
    Containers(DeploymentName, BTreeSet<ServiceName>),
}

/// Returns what stops for an upgrade of data, for the way back or for an undo, if one has begun.
fn stopped_before_revision(before: &State, after: &State) -> Option<Scope> {
    let mut begun =
        after.open_operations().filter(|open| !before.data_operations.contains_key(&open.id));
    let operation = begun.find(|open| open.tied_revision().is_some())?;
    if operation.is_undo() {
        let services = operation.tied_revision()?.locked_services.clone();
        return Some(Scope::Containers(operation.group.deployment.clone(), services));
    }
    Some(Scope::Group(Box::new(after.group_affected_by(operation)?)))
}

impl Impact {
    /// Returns the impact of commands, of which the first turns `before` into `after`.
    pub fn of(before: Arc<State>, after: State, commands: &[Command]) -> Option<Impact> {
        if let Some(scope) = stopped_before_revision(&before, &after) {
            return Some(Impact::of_stop_for_switch(before, scope));
        }
        let changes = |names: Vec<DeploymentName>| Scope::Changes(names, commands.to_vec());
        let (disruption, scope) = match commands.first()? {
            Command::Apply(apply) => (Disruption::Apply, changes(vec![apply.spec.name.clone()])),
            Command::Scale { deployment, .. } => {
                (Disruption::Apply, changes(vec![deployment.clone()]))
            }
            Command::Restart { target, .. } => {
                (Disruption::Apply, changes(vec![deployment_of(&before, target)?]))
            }
            Command::Rollback(rollback) => {
                (Disruption::Rollback, changes(vec![rollback.deployment.clone()]))
            }
            Command::Stop { deployment, services } => {
                (Disruption::Stop, Scope::Services(deployment.clone(), services.clone()))
            }
            Command::Delete { deployment, .. } => {
                (Disruption::Delete, Scope::Services(deployment.clone(), BTreeSet::new()))
            }
            Command::ManageNode {
                node,
                action: NodeAction::Drain { .. } | NodeAction::DrainWithData { .. },
            }
            | Command::RemoveNode { node, .. } => {
                (disruption_of(after.nodes.get(node)?)?, Scope::Node(node.clone()))
            }
            // The rotation of a secret, for one, makes revisions as an apply does.
            _ => {
                let names = before.deployments.keys();
                let revised = names.filter(|name| is_revised(&before, &after, name));
                (Disruption::Apply, changes(revised.cloned().collect()))
            }
        };
        Some(Impact { before, after: Arc::new(after), disruption, scope })
    }

    /// Returns the impact of a restore or promotion. Like a deletion, its switch ends all work in
    /// the containers that use the data.
    pub fn of_switch(state: Arc<State>, group: &DataGroup) -> Impact {
        Impact::of_stop_for_switch(state, Scope::Group(Box::new(group.clone())))
    }

    fn of_stop_for_switch(state: Arc<State>, scope: Scope) -> Impact {
        Impact { before: state.clone(), after: state, disruption: Disruption::Delete, scope }
    }

    /// Returns the impact of a move. Like a drain, it waits for the runs that use the data, and ends
    /// the sessions in the replicas that it stops.
    pub fn of_move(state: Arc<State>, group: &DataGroup) -> Impact {
        Impact { disruption: Disruption::Drain, ..Impact::of_switch(state, group) }
    }

    /// Returns the nodes that are up and may have sessions which it ends.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        let in_scope = self.in_scope();
        let nodes = in_scope.iter().filter_map(|work| Some(&work.instance()?.node));
        nodes.filter(|node| self.before.is_alive(node)).cloned().collect()
    }

    /// Returns the work that the command names, given the sessions on [`Impact::nodes`].
    pub fn work(&self, sessions: &[OpenSession], cancellation: &Cancellation) -> Vec<WorkView> {
        let is_named = |work: &Work<'_>| {
            let has_ended = work.run().is_some_and(|run| run.state.has_ended());
            work.kind.rule(self.disruption).report == Report::Named && !has_ended
        };
        let mut met = self.in_scope();
        let has_session = |work: &Work<'_>| {
            sessions.iter().any(|session| work.container() == Some(&session.instance))
        };
        // The dry run of the scheduler is costly, and most commands meet nothing to name.
        if !met.iter().any(|work| is_named(work) || has_session(work)) {
            return Vec::new();
        }
        let mut changes = Changes::default();
        if let Scope::Changes(deployments, commands) = &self.scope {
            changes =
                Changes::simulate(&self.before, &self.after, deployments, commands, cancellation);
            met.retain(|work| changes.meet(&self.before, work));
        }
        let named = met.iter().filter(|work| is_named(work));
        let mut views: Vec<WorkView> =
            named.map(|work| view(&self.before, work, self.outcome(work, &changes))).collect();
        for session in sessions {
            let is_around = |work: &&Work<'_>| {
                work.instance().is_some_and(|instance| instance.id == session.instance)
            };
            if let Some(around) = met.iter().find(is_around)
                && self.outcome(around, &changes).interrupts()
            {
                views.push(self.session_view(session, around));
            }
        }
        views
    }

    fn in_scope(&self) -> Vec<Work<'_>> {
        let state = &*self.before;
        match &self.scope {
            Scope::Node(node) => work_on(state, node).collect(),
            Scope::Services(name, services) => {
                let all = state.work_of(name);
                let is_meant = |work: &Work<'_>| {
                    let own = state.services_of_owner(name, work.owner());
                    own.into_iter().any(|service| services.contains(service))
                };
                all.filter(|work| services.is_empty() || is_meant(work)).collect()
            }
            Scope::Changes(names, _) => names.iter().flat_map(|name| state.work_of(name)).collect(),
            Scope::Containers(name, services) => {
                let all = state.work_of(name);
                all.filter(|work| work.container().is_some() && services.contains(work.service))
                    .collect()
            }
            Scope::Group(group) => {
                let users = state.group_instances(group);
                let all = state.work_of(&group.key.deployment);
                all.filter(|work| users.iter().any(|user| work.container() == Some(&user.id)))
                    .collect()
            }
        }
    }

    /// Returns the outcome of the table, or the exception that its rule states.
    fn outcome(&self, work: &Work<'_>, changes: &Changes) -> Outcome {
        if let WorkEntity::Operation(operation) = work.entity {
            if self.has_ended(operation)
                || self.cuts_dump(operation, changes)
                || changes.remove_group(&operation.group)
            {
                return Outcome::Ended;
            }
            if self.disruption == Disruption::Delete && operation.phase == DataPhase::Switched {
                return Outcome::Continues;
            }
        }
        if self.disruption == Disruption::Stop && !self.after.is_ended_by_stop(work) {
            return Outcome::Continues;
        }
        outcome_on_node(&self.before, work, self.disruption)
    }

    fn has_ended(&self, operation: &DataOperation) -> bool {
        self.after.data_operations.get(&operation.id).is_none_or(|after| after.phase.has_ended())
    }

    /// Returns true if a backup is reading a dump or tar from a container that stops.
    fn cuts_dump(&self, operation: &DataOperation, changes: &Changes) -> bool {
        let key = &operation.group;
        let Some(group) = self.before.group(key) else { return false };
        // A global replica leaves a drained node last, after the backup.
        let is_evicted =
            self.disruption == Disruption::ForcedDrain && matches!(key.slot, Slot::Index(_));
        let is_cut = |service: &ServiceName| {
            let is_stopped_in = |state: &State| state.is_stopped(&key.deployment, service);
            let gets_stopped = is_stopped_in(&self.after) && !is_stopped_in(&self.before);
            gets_stopped || is_evicted || changes.interrupt_in_group(key, service)
        };
        operation.phase == DataPhase::Capturing
            && group.streaming_services().into_iter().any(is_cut)
    }

    fn session_view(&self, session: &OpenSession, around: &Work<'_>) -> WorkView {
        let kind = WorkKind::Session;
        WorkView {
            kind: kind.into(),
            description: format!("{} session in {}", session.kind.verb(), around.name()),
            outcome: kind.outcome(self.disruption).into(),
            cancel: None,
            ..view(&self.before, around, Outcome::Ended)
        }
    }
}

/// Returns the work that is left on a node which is being drained or removed.
pub fn remaining_on(state: &State, node: &Node) -> Vec<WorkView> {
    let Some(disruption) = disruption_of(node) else { return Vec::new() };
    let left = work_on(state, &node.id);
    left.map(|work| WorkView {
        obstacle: obstacle_to_move(state, &work),
        remedy: drain_blocker(state, &work),
        ..view(state, &work, outcome_on_node(state, &work, disruption))
    })
    .chain(remaining_entry(state, node, disruption))
    .collect()
}

fn remaining_entry(state: &State, node: &Node, disruption: Disruption) -> Option<WorkView> {
    let wait = entry_wait(state, node)?;
    let kind = WorkKind::Entry;
    let obstacle = obstacle_to_entry_move(state, wait);
    Some(WorkView {
        kind: kind.into(),
        name: kind.title().to_owned(),
        description: wait.to_string(),
        host: Some(node.name.to_string()),
        outcome: kind.outcome(disruption).into(),
        remedy: obstacle.as_ref().and_then(|_| entry_remedy(state)),
        obstacle,
        ..WorkView::default()
    })
}

/// A node that is down may come back and take the entry, but a drained one never does.
fn entry_remedy(state: &State) -> Option<String> {
    let are_all_drained = state.nodes.values().all(|node| disruption_of(node).is_some());
    are_all_drained.then(|| "uncordon or add a node that can hold the entry".to_owned())
}

/// Returns the outcome of the table. A node that is down is removed without a wait, and cannot be
/// made to end its work.
fn outcome_on_node(state: &State, work: &Work<'_>, disruption: Disruption) -> Outcome {
    let is_on_down_node = work.node.is_some_and(|node| !state.is_alive(node));
    match disruption {
        Disruption::NodeRemove if is_on_down_node => work.outcome(Disruption::ForcedRemove),
        Disruption::ForcedDrain if is_on_down_node => work.outcome(Disruption::NodeLoss),
        _ => work.outcome(disruption),
    }
}

fn view(state: &State, work: &Work<'_>, outcome: Outcome) -> WorkView {
    let has_lost_engine = work.run().is_some_and(|run| state.lost_instance(run).is_some());
    WorkView {
        kind: work.kind.into(),
        name: work.name(),
        description: describe_work(work),
        deployment: work.deployment.to_string(),
        service: work.service.to_string(),
        host: work.node.map(|node| host_of(state, node)),
        outcome: outcome.into(),
        lost: has_lost_engine || work.node.is_some_and(|node| !state.is_alive(node)),
        cancel: if outcome.interrupts() { None } else { cancel_command(state, work) },
        obstacle: None,
        remedy: None,
    }
}

fn cancel_command(state: &State, work: &Work<'_>) -> Option<String> {
    if let WorkEntity::Operation(operation) = work.entity {
        return state.cancel_command(operation);
    }
    let run = work.run().filter(|run| !run.state.has_ended())?;
    Some(format!("jaco job cancel {}", run.id))
}

fn deployment_of(state: &State, target: &RestartTarget) -> Option<DeploymentName> {
    match target {
        RestartTarget::Deployment { deployment } | RestartTarget::Service { deployment, .. } => {
            Some(deployment.clone())
        }
        RestartTarget::Replica { replica } => Some(state.replicas.get(replica)?.deployment.clone()),
    }
}

fn is_revised(before: &State, after: &State, name: &DeploymentName) -> bool {
    let revision = |state: &State| state.current(name).map(|record| record.number);
    revision(before) != revision(after)
}
