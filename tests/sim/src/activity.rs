//! The work that really goes on: the processes in the engines, and the agents of the daemons.
//!
//! Nothing here reads the cluster's records of that work, so checks can compare the two.

use crate::commands::ExecState;
use crate::engine::Origin;
use crate::event::HostId;
use crate::host::Host;
use crate::world::World;
use jaco_model::entity::GroupKey;
use jaco_model::work::WorkKind;
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use jaco_runtime_core::ContainerFacts;
use std::fmt;

/// The program of every one-off run. It tells such a run from a scheduled one.
pub(crate) const ONE_OFF_PROGRAM: &str = "once";

/// One execution of a piece of work. Work that starts again is another activity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Activity {
    pub(crate) host: HostId,
    pub(crate) kind: WorkKind,
    pub(crate) deployment: DeploymentName,
    pub(crate) service: ServiceName,
    /// The id of its replica or run, or the key of its data group.
    pub(crate) name: String,
    pub(crate) performer: Performer,
}

/// The thing on a host that performs an [`Activity`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Performer {
    Container { id: String, instance: InstanceId, image: String, started_at_ms: Option<u64> },
    Exec { id: String },
    Agent { operation: u64 },
    StandbyAgent { standby: u64 },
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} {} on {}", self.kind.title(), self.name, self.host)
    }
}

pub(crate) fn activities(world: &World) -> Vec<Activity> {
    let mut activities = Vec::new();
    for host in &world.hosts {
        let containers = host.engine.origins().filter(|(facts, _)| facts.running);
        activities.extend(containers.filter_map(|(facts, origin)| container(host, facts, origin)));
        activities.extend(commands(host));
        activities.extend(agents(host));
        activities.extend(agents_of_moves(host));
    }
    activities
}

/// Lets a process exit with 0. An agent ends by itself once its transfer may.
pub(crate) fn finish_activity(world: &mut World, activity: &Activity) {
    match &activity.performer {
        Performer::Container { id, instance, .. } => {
            world.one_shot.ended.insert(instance.clone());
            world.end_process(activity.host, id.clone(), 0);
        }
        Performer::Exec { id } => world.host_mut(activity.host).engine.execs.end(id, 0),
        Performer::Agent { .. } | Performer::StandbyAgent { .. } => {}
    }
}

fn container(host: &Host, facts: &ContainerFacts, origin: &Origin) -> Option<Activity> {
    let instance = facts.instance.clone()?;
    let service = origin.spec.services.get(&origin.service)?;
    let program = service.container.command.as_ref().and_then(|command| command.first());
    let kind = if program.is_some_and(|program| program == ONE_OFF_PROGRAM) {
        WorkKind::OneOffRun
    } else if instance.replica.as_str().contains(".run") {
        WorkKind::ScheduledRun
    } else if origin.spec.job(service).is_some() {
        WorkKind::Job
    } else if service.singleton {
        WorkKind::Singleton
    } else {
        WorkKind::Replica
    };
    Some(Activity {
        host: host.id,
        kind,
        deployment: origin.spec.name.clone(),
        service: origin.service.clone(),
        name: instance.replica.to_string(),
        performer: Performer::Container {
            id: facts.id.clone(),
            instance,
            image: service.container.image.clone(),
            started_at_ms: facts.started_at_ms,
        },
    })
}

fn commands(host: &Host) -> impl Iterator<Item = Activity> {
    let running = host.engine.execs.iter().filter(|(_, exec)| exec.state == ExecState::Running);
    running.map(|(id, exec)| Activity {
        host: host.id,
        kind: WorkKind::ReplicaCommand,
        deployment: exec.run.deployment.clone(),
        service: exec.run.service.clone(),
        name: exec.run.id.to_string(),
        performer: Performer::Exec { id: id.clone() },
    })
}

fn agents(host: &Host) -> Vec<Activity> {
    let Some(process) = host.running() else { return Vec::new() };
    let operations = process.volumes.operations();
    let agents = operations.map(|(operation, kind, group)| {
        agent(host.id, Performer::Agent { operation }, kind, group)
    });
    let standby_agents = process.volumes.standbys.maintained().map(|(standby, group)| {
        agent(host.id, Performer::StandbyAgent { standby }, WorkKind::Standby, group)
    });
    agents.chain(standby_agents).collect()
}

/// Returns the agents of the moves to a host, on both of their nodes.
fn agents_of_moves(host: &Host) -> Vec<Activity> {
    let Some(process) = host.running() else { return Vec::new() };
    let mut agents = Vec::new();
    for (operation, transfer) in &process.volumes.transfers {
        let Some(source) = transfer.sending_host() else { continue };
        for host in [source, host.id] {
            let performer = Performer::Agent { operation: *operation };
            agents.push(agent(host, performer, WorkKind::Move, &transfer.group));
        }
    }
    agents
}

fn agent(host: HostId, performer: Performer, kind: WorkKind, group: &GroupKey) -> Activity {
    Activity {
        host,
        kind,
        deployment: group.deployment.clone(),
        service: group.service.clone(),
        name: group.to_string(),
        performer,
    }
}
