//! Containers that share namespaces, as with `network_mode: service:x`.
//!
//! A guest is a container that joins the network, IPC or PID namespace of another, its host.

use crate::plan::SharedNamespaces;
use crate::task::{Assignment, Phase, Run, Task, TrackedContainer};
use crate::tasks::Tasks;
use jaco_model::entity::Slot;
use jaco_model::spec::NetworkMode;
use jaco_model::{DeploymentName, InstanceId, ServiceName};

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
    pub(crate) fn of(tasks: &Tasks) -> NamespaceHosts {
        if !tasks.iter().any(|task| task.assignment().is_guest()) {
            return NamespaceHosts::default();
        }
        NamespaceHosts(tasks.iter().map(TaskSnapshot::of).collect())
    }

    /// Returns the containers whose namespaces `guest` must join, or the service that has none
    /// running.
    pub(crate) fn hosts(
        &self,
        guest: &Assignment,
        container: &TrackedContainer,
    ) -> Result<(SharedNamespaces, Vec<Run>), ServiceName> {
        let [network, ipc, pid] = guest.shares();
        let mut runs: Vec<Run> = Vec::new();
        let mut join = |service: Option<&ServiceName>| -> Result<Option<String>, ServiceName> {
            let Some(service) = service else { return Ok(None) };
            let run = self
                .pick_host(guest, container.joined(), service)
                .ok_or_else(|| service.clone())?;
            if !runs.contains(&run) {
                runs.push(run.clone());
            }
            Ok(Some(run.container))
        };
        let shared = SharedNamespaces { network: join(network)?, ipc: join(ipc)?, pid: join(pid)? };
        Ok((shared, runs))
    }

    pub(crate) fn host_status(
        &self,
        guest: &Assignment,
        container: &TrackedContainer,
    ) -> HostStatus {
        let joined = container.joined();
        if !guest.is_guest() || joined.is_empty() {
            return HostStatus::Unchanged;
        }
        let Ok((_, runs)) = self.hosts(guest, container) else { return HostStatus::Unchanged };
        if runs == joined {
            HostStatus::Unchanged
        } else if runs.iter().map(|run| &run.container).eq(joined.iter().map(|run| &run.container))
        {
            HostStatus::Restarted
        } else {
            HostStatus::Replaced
        }
    }

    /// Returns the address at which a container is probed. A guest has the address of its host, and
    /// none while the host is down.
    pub(crate) fn probe_address(
        &self,
        assignment: &Assignment,
        container: &TrackedContainer,
    ) -> Option<String> {
        let mut target = ProbeTarget::of(assignment, container)?;
        let mut joined = container.joined();
        // A host can be a guest itself. The bound ends a cycle between revisions.
        for _ in 0..=self.0.len() {
            let service = match target {
                ProbeTarget::Address(address) => return Some(address),
                ProbeTarget::Host(service) => service,
            };
            // A retired host counts too: its guests serve until it stops.
            let hosts = self.0.iter().filter(|other| other.can_host(assignment, &service));
            let host = hosts.min_by_key(|host| host.rank(joined, &assignment.instance().slot))?;
            target = host.probe_target.clone()?;
            joined = &host.joined;
        }
        None
    }

    /// Returns true while retired guests of `container` still exist. Guests stop before their host.
    pub(crate) fn has_leaving_guests(&self, container: &str) -> bool {
        let mut leaving = self.0.iter().filter(|other| !other.wanted && other.has_container);
        leaving.any(|guest| guest.joined.iter().any(|run| run.container == container))
    }

    fn pick_host(&self, guest: &Assignment, joined: &[Run], service: &ServiceName) -> Option<Run> {
        let hosts = self.0.iter().filter(|other| other.wanted && other.can_host(guest, service));
        hosts.min_by_key(|host| host.rank(joined, &guest.instance().slot))?.run.clone()
    }
}

impl TaskSnapshot {
    fn of(task: &Task) -> TaskSnapshot {
        let instance = task.assignment().instance();
        let container = task.container();
        TaskSnapshot {
            id: instance.id.clone(),
            deployment: instance.deployment.clone(),
            service: instance.service.clone(),
            slot: instance.slot.clone(),
            wanted: task.assignment().is_wanted(),
            // A one-off run is no host.
            run: if instance.run.is_none() { container.run() } else { None },
            joined: container.joined().to_vec(),
            has_container: container.exists() && !matches!(task.phase(), Phase::Gone),
            probe_target: ProbeTarget::of(task.assignment(), container),
        }
    }

    /// Returns true for a running container of `service` in the guest's deployment.
    fn can_host(&self, guest: &Assignment, service: &ServiceName) -> bool {
        self.deployment == guest.instance().deployment
            && self.service == *service
            && self.run.is_some()
    }

    /// Orders the hosts of a guest: the current one first, then the one in the same slot, then the
    /// lowest id.
    fn rank(&self, joined: &[Run], slot: &Slot) -> (bool, bool, InstanceId) {
        let is_joined = |own: &Run| joined.iter().any(|run| run.container == own.container);
        let is_current = self.run.as_ref().is_some_and(is_joined);
        (!is_current, self.slot != *slot, self.id.clone())
    }
}

impl ProbeTarget {
    fn of(assignment: &Assignment, container: &TrackedContainer) -> Option<ProbeTarget> {
        let spec = &assignment.service().container;
        let addresses = &container.get()?.addresses;
        let address = match &spec.network_mode {
            NetworkMode::Service(host) => return Some(ProbeTarget::Host(host.clone())),
            NetworkMode::Networks => {
                spec.networks.iter().find_map(|attached| addresses.get(&attached.network)).cloned()
            }
            NetworkMode::Host => Some("127.0.0.1".to_owned()),
            // The node runs the probe, so loopback would be the host's and not the container's.
            NetworkMode::None => None,
        };
        Some(ProbeTarget::Address(address.unwrap_or_default()))
    }
}
