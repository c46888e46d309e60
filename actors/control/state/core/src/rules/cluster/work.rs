//! The work that goes on, of every kind that the state records. Sessions are known only to their
//! nodes.

use crate::State;
use jaco_model::entity::{
    DataOperation, DataWork, Drain, GroupOwner, Instance, Leaving, Node, Run, Trigger,
};
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_model::{DeploymentName, NodeId, ServiceName};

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
    pub fn owner(&self) -> GroupOwner<'a> {
        GroupOwner::named(self.service)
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

    pub fn run(&self) -> Option<&'a Run> {
        match self.entity {
            WorkEntity::Instance { run, .. } => run,
            WorkEntity::Run(run) => Some(run),
            WorkEntity::Operation(_) => None,
        }
    }
}

impl State {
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
pub fn containerless_work(run: &Run) -> Option<Work<'_>> {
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

pub fn operation_work(operation: &DataOperation) -> Work<'_> {
    Work {
        kind: match operation.work {
            DataWork::Backup(_) => WorkKind::Backup,
            DataWork::Restore(_) | DataWork::Promote(_) | DataWork::Upgrade(_) => WorkKind::Restore,
            DataWork::Move(_) => WorkKind::Move,
        },
        deployment: &operation.group.deployment,
        service: &operation.group.service,
        node: Some(&operation.node),
        entity: WorkEntity::Operation(operation),
    }
}
