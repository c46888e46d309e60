//! The work that goes on, of every kind that the state records. Sessions are known only to their
//! nodes.

use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::deploy::assessment::with_node_reasons;
use jaco_model::entity::{
    DataOperation, DataWork, Desired, Drain, Instance, Leaving, Node, RolloutState, Run, Slot,
    Trigger,
};
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_model::{DeploymentName, InstanceId, NodeId, ServiceName};

/// A replica, run, backup, restore or move that has not ended, or whose container is yet to be removed.
#[derive(Clone, Copy, Debug)]
pub struct Work<'a> {
    pub kind: WorkKind,
    pub deployment: &'a DeploymentName,
    /// For a backup, restore or move, the service that names its group.
    pub service: &'a ServiceName,
    /// `None` for a run that waits for a node or a replica. A move has its new node, except among the
    /// work on its old one.
    pub node: Option<&'a NodeId>,
    pub entity: WorkEntity<'a>,
}

/// The record behind a piece of [`Work`].
#[derive(Clone, Copy, Debug)]
pub enum WorkEntity<'a> {
    /// Work with a container of its own. Jobs and runs have a `run`.
    Instance {
        instance: &'a Instance,
        run: Option<&'a Run>,
    },
    /// A command in a replica, or a run that waits for a node.
    Run(&'a Run),
    Operation(&'a DataOperation),
}

impl<'a> Work<'a> {
    /// Returns the name by which commands take it: that of its run, replica or data group.
    pub fn name(&self) -> String {
        match self.entity {
            WorkEntity::Instance { run: Some(run), .. } | WorkEntity::Run(run) => {
                run.id.to_string()
            }
            WorkEntity::Instance { instance, run: None } => instance.id.replica.to_string(),
            WorkEntity::Operation(operation) => operation.group.to_string(),
        }
    }

    /// Returns the kind and the name in words, such as `backup of shop/db`.
    pub fn description(&self) -> String {
        let title = self.kind.title();
        match (self.entity, self.container()) {
            (WorkEntity::Operation(_), _) => format!("{title} of {}", self.name()),
            (WorkEntity::Run(run), Some(container)) => {
                format!("command {} in {}", run.id, container.replica)
            }
            (WorkEntity::Run(run), None) if run.in_replica => format!("command {}", run.id),
            (WorkEntity::Run(_) | WorkEntity::Instance { .. }, _) => {
                format!("{title} {}", self.name())
            }
        }
    }

    pub fn outcome(&self, disruption: Disruption) -> Outcome {
        self.kind.outcome(disruption)
    }

    /// Returns its own instance, which a command in a replica does not have.
    pub fn instance(&self) -> Option<&'a Instance> {
        match self.entity {
            WorkEntity::Instance { instance, .. } => Some(instance),
            WorkEntity::Run(_) | WorkEntity::Operation(_) => None,
        }
    }

    /// Returns the instance in whose container it runs.
    pub fn container(&self) -> Option<&'a InstanceId> {
        match self.entity {
            WorkEntity::Instance { instance, .. } => Some(&instance.id),
            WorkEntity::Run(run) => run.instance.as_ref(),
            WorkEntity::Operation(_) => None,
        }
    }

    pub fn run(&self) -> Option<&'a Run> {
        match self.entity {
            WorkEntity::Instance { run, .. } => run,
            WorkEntity::Run(run) => Some(run),
            WorkEntity::Operation(_) => None,
        }
    }
}

impl State {
    /// Returns the work on a node.
    pub fn work_on<'a>(&'a self, node: &'a NodeId) -> impl Iterator<Item = Work<'a>> {
        let instances = self.unfinished_on(node).map(|instance| self.instance_work(instance));
        let runs = self.active_runs().filter_map(|run| containerless_work(run));
        let involved = self.open_operations().filter(move |open| open.involves(node));
        let operations =
            involved.map(move |open| Work { node: Some(node), ..operation_work(open) });
        let all =
            instances.chain(runs.chain(operations).filter(move |work| work.node == Some(node)));
        all.filter(|work| work.run().is_none() || !is_injected(InjectedBug::DrainedBesideRuns))
    }

    /// Returns the work of a deployment, with the runs that wait for a node.
    pub fn work_of<'a>(&'a self, name: &'a DeploymentName) -> impl Iterator<Item = Work<'a>> {
        let unfinished = self.instances_in(name).filter(|instance| !self.is_finished(instance));
        let instances = unfinished.map(|instance| self.instance_work(instance));
        let runs = self.active_runs_of(name).filter_map(|run| containerless_work(run));
        let operations = self.open_operations().map(operation_work);
        instances.chain(runs).chain(operations.filter(move |work| work.deployment == name))
    }

    /// Returns the work that an instance does.
    pub fn instance_work<'a>(&'a self, instance: &'a Instance) -> Work<'a> {
        let is_meant_to_end = instance.run.is_some() || self.job_of(instance).is_some();
        let run = if is_meant_to_end { self.run_of(instance).map(AsRef::as_ref) } else { None };
        let kind = match run {
            Some(run) => kind_of_run(run),
            None if instance.run.is_some() => WorkKind::OneOffRun,
            None if is_meant_to_end => WorkKind::Job,
            None if self.spec_of(instance).is_some_and(|spec| spec.singleton) => {
                WorkKind::Singleton
            }
            None => WorkKind::Replica,
        };
        Work {
            kind,
            deployment: &instance.deployment,
            service: &instance.service,
            node: Some(&instance.node),
            entity: WorkEntity::Instance { instance, run },
        }
    }

    /// Returns true if the node is being drained or removed.
    pub fn is_being_drained(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|node| disruption_of(node).is_some())
    }

    /// Returns true if a drain has left no work on the node, and visitors no longer come to it.
    pub fn is_drained(&self, node: &Node) -> bool {
        node.drain.is_some()
            && self.work_on(&node.id).next().is_none()
            && self.entry_wait(node).is_none()
    }

    /// Returns the reason why a replica does not leave its node, which is drained or removed.
    pub fn obstacle_to_move(&self, work: &Work<'_>) -> Option<String> {
        let instance = work.instance()?;
        let is_replica = matches!(work.kind, WorkKind::Replica | WorkKind::Singleton);
        // A global replica does not move, but stops last.
        let moves = is_replica && matches!(instance.slot, Slot::Index(_));
        if !moves || instance.desired == Desired::Stop {
            return None;
        }
        if let Some(reason) = &self.replicas.get(&instance.id.replica)?.waiting {
            return Some(with_node_reasons(reason).message);
        }
        let rollout =
            self.rollouts.get(&(instance.deployment.clone(), instance.service.clone()))?;
        match (rollout.state, &rollout.reason) {
            (RolloutState::Paused, Some(cause)) => Some(format!(
                "its rollout is paused until an apply, rollback or restart: {}",
                cause.message
            )),
            (RolloutState::Completed, _) if rollout.failures > 0 => {
                Some("its successor has failed; an apply or restart tries again".to_owned())
            }
            _ => None,
        }
    }
}

/// Returns the drain or removal that a node is under. Of two, the more forceful counts.
pub fn disruption_of(node: &Node) -> Option<Disruption> {
    match (node.leaving, node.drain) {
        (Some(Leaving::Force), _) => Some(Disruption::ForcedRemove),
        (_, Some(Drain::Stop)) => Some(Disruption::ForcedDrain),
        (Some(Leaving::Drain), _) => Some(Disruption::NodeRemove),
        (None, Some(Drain::Move)) => Some(Disruption::Drain),
        (None, None) => None,
    }
}

fn kind_of_run(run: &Run) -> WorkKind {
    match run.trigger {
        Trigger::Revision => WorkKind::Job,
        Trigger::Command => WorkKind::OneOffRun,
        Trigger::Schedule { .. } if run.in_replica => WorkKind::ReplicaCommand,
        Trigger::Schedule { .. } => WorkKind::ScheduledRun,
    }
}

/// Returns the work of an active run, unless the run has its own instance, which is listed instead.
fn containerless_work(run: &Run) -> Option<Work<'_>> {
    let is_placed = run.instance.is_some();
    if is_placed && !run.in_replica {
        return None;
    }
    Some(Work {
        kind: kind_of_run(run),
        deployment: &run.deployment,
        service: &run.service,
        node: if is_placed { run.node.as_ref() } else { None },
        entity: WorkEntity::Run(run),
    })
}

fn operation_work(operation: &DataOperation) -> Work<'_> {
    Work {
        kind: match operation.work {
            DataWork::Backup(_) => WorkKind::Backup,
            DataWork::Restore(_) | DataWork::Promote(_) => WorkKind::Restore,
            DataWork::Move(_) => WorkKind::Move,
        },
        deployment: &operation.group.deployment,
        service: &operation.group.service,
        node: Some(&operation.node),
        entity: WorkEntity::Operation(operation),
    }
}
