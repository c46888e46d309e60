//! Containers that share namespaces, as with `network_mode: service:x`.
//!
//! A guest is a container that joins the network, IPC or PID namespace of another, its host.

use crate::plan::SharedNamespaces;
use crate::task::{Phase, Task};
use jaco_model::entity::Slot;
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use std::collections::BTreeMap;

/// A snapshot of all tasks for matching guests with hosts. Empty if no task shares a namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceHosts(Vec<TaskSnapshot>);

#[derive(Clone, Debug)]
struct TaskSnapshot {
    id: InstanceId,
    deployment: DeploymentName,
    service: ServiceName,
    slot: Slot,
    wanted: bool,
    /// Engine id and start of a running process.
    run: Option<Run>,
    /// The hosts whose namespaces the container has joined.
    joined: Vec<Run>,
    has_container: bool,
}

/// One run of a container: the engine's id and when its process started.
pub(crate) type Run = (String, Option<u64>);

/// The state of a guest's hosts, compared with when the guest joined them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostStatus {
    /// The hosts are unchanged, or one is down and the guest has to wait.
    Unchanged,
    /// A host was restarted, so the guest must restart.
    Restarted,
    /// A host has a new container, so the guest must be recreated.
    Replaced,
}

impl NamespaceHosts {
    pub(crate) fn of(tasks: &BTreeMap<InstanceId, Task>) -> NamespaceHosts {
        if !tasks.values().any(Task::is_guest) {
            return NamespaceHosts::default();
        }
        let other = |task: &Task| TaskSnapshot {
            id: task.id().clone(),
            deployment: task.instance.deployment.clone(),
            service: task.instance.service.clone(),
            slot: task.instance.slot.clone(),
            wanted: task.is_wanted(),
            run: task.run(),
            joined: task.joined.clone(),
            has_container: task.container.is_some() && !matches!(task.phase, Phase::Gone),
        };
        NamespaceHosts(tasks.values().map(other).collect())
    }

    /// Returns the containers whose namespaces `task` must join, or the service that has none
    /// running.
    pub(crate) fn hosts(&self, task: &Task) -> Result<(SharedNamespaces, Vec<Run>), ServiceName> {
        let [network, ipc, pid] = task.shares();
        let mut runs: Vec<Run> = Vec::new();
        let mut join = |service: Option<&ServiceName>| -> Result<Option<String>, ServiceName> {
            let Some(service) = service else { return Ok(None) };
            let run = self.host(task, service).ok_or_else(|| service.clone())?;
            if !runs.contains(&run) {
                runs.push(run.clone());
            }
            Ok(Some(run.0))
        };
        let shared = SharedNamespaces { network: join(network)?, ipc: join(ipc)?, pid: join(pid)? };
        Ok((shared, runs))
    }

    /// Picks a host: the current one first, then the one in the same slot, then the lowest id.
    fn host(&self, task: &Task, service: &ServiceName) -> Option<Run> {
        let fits = |other: &&TaskSnapshot| {
            other.deployment == task.instance.deployment
                && other.service == *service
                && other.wanted
        };
        let mut runs: Vec<_> = self.0.iter().filter(fits).filter(|p| p.run.is_some()).collect();
        runs.sort_by_key(|other| {
            let present = other
                .run
                .as_ref()
                .is_some_and(|(id, _)| task.joined.iter().any(|(joined, _)| joined == id));
            (!present, other.slot != task.instance.slot, other.id.clone())
        });
        runs.first().and_then(|other| other.run.clone())
    }

    pub(crate) fn host_status(&self, task: &Task) -> HostStatus {
        if !task.is_guest() || task.joined.is_empty() {
            return HostStatus::Unchanged;
        }
        let Ok((_, runs)) = self.hosts(task) else { return HostStatus::Unchanged };
        if runs == task.joined {
            return HostStatus::Unchanged;
        }
        let same = runs.iter().map(|run| &run.0).eq(task.joined.iter().map(|run| &run.0));
        if same { HostStatus::Restarted } else { HostStatus::Replaced }
    }

    /// Returns true while retired guests of `container` still exist. Guests stop before their host.
    pub(crate) fn has_leaving_guests(&self, container: &str) -> bool {
        let has_joined = |other: &TaskSnapshot| other.joined.iter().any(|(id, _)| id == container);
        self.0.iter().any(|other| !other.wanted && other.has_container && has_joined(other))
    }
}

impl Task {
    /// Returns true if the container joins a namespace of another.
    pub(crate) fn is_guest(&self) -> bool {
        self.shares().iter().any(Option::is_some)
    }

    /// The container's current run, once its start time is known.
    pub(crate) fn run(&self) -> Option<Run> {
        let container = self.running()?;
        container.started_at_ms.map(|start| (container.id.clone(), Some(start)))
    }
}
