//! Containers that share namespaces, as with `network_mode: service:x`.
//!
//! A guest is a container that joins the network, IPC or PID namespace of another, its host.

use crate::plan::SharedNamespaces;
use crate::task::{Phase, Task};
use jaco_model::entity::Slot;
use jaco_model::spec::NetworkMode;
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
    probe_target: Option<ProbeTarget>,
}

/// The destination of a container's network probes.
#[derive(Clone, Debug)]
enum ProbeTarget {
    Address(String),
    /// The container uses the network namespace of this service.
    Host(ServiceName),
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
            // A one-off run is no host.
            run: task.run().filter(|_| task.instance.run.is_none()),
            joined: task.joined.clone(),
            has_container: task.container.is_some() && !matches!(task.phase, Phase::Gone),
            probe_target: task.probe_target(),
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

    /// Picks the host that `task` should join.
    fn host(&self, task: &Task, service: &ServiceName) -> Option<Run> {
        let fits = |other: &&TaskSnapshot| {
            other.deployment == task.instance.deployment
                && other.service == *service
                && other.wanted
        };
        let hosts = self.0.iter().filter(fits).filter(|it| it.run.is_some());
        hosts.min_by_key(|it| it.rank(&task.joined, &task.instance.slot))?.run.clone()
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

    /// Returns the address at which `task` is probed. A guest has the address of its host, and none
    /// while the host is down.
    pub(crate) fn probe_address(&self, task: &Task) -> Option<String> {
        let (mut target, mut joined) = (task.probe_target()?, &task.joined);
        // A host can be a guest itself. The bound ends a cycle between revisions.
        for _ in 0..=self.0.len() {
            let service = match target {
                ProbeTarget::Address(address) => return Some(address),
                ProbeTarget::Host(service) => service,
            };
            // A retired host counts too: its guests serve until it stops.
            let hosts = self.0.iter().filter(|it| {
                it.deployment == task.instance.deployment
                    && it.service == service
                    && it.run.is_some()
            });
            let host = hosts.min_by_key(|it| it.rank(joined, &task.instance.slot))?;
            (target, joined) = (host.probe_target.clone()?, &host.joined);
        }
        None
    }

    /// Returns true while retired guests of `container` still exist. Guests stop before their host.
    pub(crate) fn has_leaving_guests(&self, container: &str) -> bool {
        let has_joined = |other: &TaskSnapshot| other.joined.iter().any(|(id, _)| id == container);
        self.0.iter().any(|other| !other.wanted && other.has_container && has_joined(other))
    }
}

impl TaskSnapshot {
    /// Orders the hosts of a guest: the current one first, then the one in the same slot, then the
    /// lowest id.
    fn rank(&self, joined: &[Run], slot: &Slot) -> (bool, bool, InstanceId) {
        let is_current = self.run.as_ref().is_some_and(|run| joined.iter().any(|it| it.0 == run.0));
        (!is_current, self.slot != *slot, self.id.clone())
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

    fn probe_target(&self) -> Option<ProbeTarget> {
        let (spec, addresses) = (&self.service.container, &self.container.as_ref()?.addresses);
        let address = match &spec.network_mode {
            NetworkMode::Service(host) => return Some(ProbeTarget::Host(host.clone())),
            NetworkMode::Networks => {
                spec.networks.iter().find_map(|it| addresses.get(&it.network)).cloned()
            }
            NetworkMode::Host => Some("127.0.0.1".to_owned()),
            // The node runs the probe, so loopback would be the host's and not the container's.
            NetworkMode::None => None,
        };
        Some(ProbeTarget::Address(address.unwrap_or_default()))
    }
}
