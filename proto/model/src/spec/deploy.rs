//! Specs of a deployment and its services: replica counts, placement, updates and restarts.

use super::{
    BackupSpec, BoundPath, Capture, ContainerSpec, DnsProvider, FileMount, FollowImage, Isolation,
    JobSpec, Mount, MountKind, NetworkMode, NetworkSpec, PortSpec, ProbeSpec, ProjectData, Routes,
    Schedule, SecretText, Services, StandbySpec, VolumeSpec,
};
use crate::{DeploymentName, Millis, NodeName, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Maximum number of replicas per service.
pub const REPLICAS_MAX: u32 = 1_000_000;

/// The desired state of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentSpec {
    pub name: DeploymentName,
    /// Enabled services by name.
    pub services: Services,
    /// Networks by compose key; `_default` is present when a service uses it.
    pub networks: BTreeMap<String, NetworkSpec>,
    /// Named volumes by compose key.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Number of revisions to retain; `None` uses the cluster's setting.
    pub history: Option<u32>,
    /// Routes by domain and path, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Routes,
    /// Contact address of the ACME account; `None` uses the cluster's setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
    /// The deployment's own DNS-01 providers, in addition to the cluster's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub acme_dns: BTreeMap<String, DnsProvider>,
    /// Content of the secrets that routes and providers refer to, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretText>,
    /// Services of disabled profiles, which only `jaco run` starts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disabled: BTreeMap<ServiceName, ServiceSpec>,
    /// The standby and the backup of the whole project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project_data: Option<Box<ProjectData>>,
    /// The services that have `backup: false`, by their own key or by the project's.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_local_backup: BTreeSet<ServiceName>,
}

impl DeploymentSpec {
    /// The deployment and service of the dashboard's route. No user can deploy under that name.
    pub const DASHBOARD: (&str, &str) = ("jaco", "dashboard");

    /// Returns true for the built-in spec with the dashboard's route, which is no deployment.
    pub fn is_dashboard(&self) -> bool {
        self.name.as_str() == Self::DASHBOARD.0
    }

    /// Returns the direct and indirect [prerequisites](ServiceSpec::prerequisites) of a service.
    pub fn prerequisites_of(&self, service: &ServiceName) -> BTreeSet<&ServiceName> {
        let mut found = BTreeSet::new();
        let mut open: Vec<_> = self.services.get(service).into_iter().collect();
        while let Some(next) = open.pop() {
            let new = next.prerequisites().filter(|name| found.insert(*name));
            open.extend(new.filter_map(|name| self.services.get(name)));
        }
        found
    }

    /// Returns the file mounts of all services.
    pub fn files(&self) -> impl Iterator<Item = &FileMount> {
        self.services.values().flat_map(|service| &service.container.files)
    }

    /// Returns the volume of each mount of a named volume.
    pub fn mounted_volumes(&self) -> impl Iterator<Item = &VolumeSpec> {
        let keys = self.services.values().flat_map(ServiceSpec::mounted_volumes);
        keys.filter_map(|key| self.volumes.get(key))
    }

    /// Returns the project paths that services bind in place.
    pub fn bound_paths(&self) -> BTreeMap<&String, &BoundPath> {
        self.services.values().flat_map(|service| &service.placement.bound_paths).collect()
    }

    /// Returns the file mounts of all services, for pinning their content. Disabled services mount
    /// only what enabled ones do.
    pub fn files_mut(&mut self) -> impl Iterator<Item = &mut FileMount> {
        let services = self.services.values_mut().chain(self.disabled.values_mut());
        services.flat_map(|service| &mut service.container.files)
    }
}

/// One compose service with all of its cluster settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub name: ServiceName,
    pub mode: ServiceMode,
    pub placement: Placement,
    /// A replica is replaced when the hash of this spec changes.
    pub container: ContainerSpec,
    /// Checks run by the node itself, besides Docker's healthcheck.
    pub probe: Option<ProbeSpec>,
    /// Maximum time from container start to ready, excluding the image pull.
    pub start_limit: Millis,
    /// True if the manifest sets `start_limit` to the value of its default, which the healthcheck of
    /// an image would otherwise extend. False below feature level 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_start_limit_fixed: bool,
    /// Maximum wait for open connections before a stop.
    pub drain_timeout: Millis,
    /// Policy for rolling out a new revision.
    pub update: UpdatePolicy,
    /// Policy for rolling back a failed revision.
    pub rollback: UpdatePolicy,
    pub restart: RestartPolicy,
    /// Dependencies that must be satisfied before a replica is created.
    pub depends_on: Vec<Dependency>,
    /// Published and documented ports.
    pub ports: Vec<PortSpec>,
    /// `deploy.labels`: on the service, not on its containers.
    pub labels: BTreeMap<String, String>,
    pub on_node_loss: NodeLossPolicy,
    /// True if two instances must never run at the same time.
    pub singleton: bool,
    /// Time without contact to the majority after which replicas stop; `None` keeps them running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_grace: Option<Millis>,
    /// True if replicas may be moved off an overloaded node.
    pub rebalance: bool,
    /// Set by a job mode, `job` or `schedule`. [`DeploymentSpec::job`] also knows the other jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobSpec>,
    /// The service's own `schedule`, or the entries of its `cron`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<Schedule>,
    /// Set if the manifest has `capture` or `max_pause`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture: Option<Capture>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<BackupSpec>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbySpec>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow_image: Option<FollowImage>,
}

impl ServiceSpec {
    /// Returns the services that must start before this one, and stop after it.
    pub fn prerequisites(&self) -> impl Iterator<Item = &ServiceName> {
        self.depends_on.iter().map(|dependency| &dependency.service).chain(self.namespace_owners())
    }

    /// Returns the services whose network, IPC or PID namespace this service joins. Its replicas must
    /// run on the same nodes as theirs.
    pub fn namespace_owners(&self) -> BTreeSet<&ServiceName> {
        let container = &self.container;
        let mut joined = BTreeSet::new();
        if let NetworkMode::Service(service) = &container.network_mode {
            joined.insert(service);
        }
        for isolation in [&container.security.ipc, &container.security.pid] {
            if let Isolation::Service(service) = isolation {
                joined.insert(service);
            }
        }
        joined
    }

    /// Returns the compose keys of the named volumes that the service mounts.
    pub fn mounted_volumes(&self) -> impl Iterator<Item = &str> {
        self.container.mounts.iter().filter_map(|mount| match &mount.kind {
            MountKind::Volume { volume, .. } => Some(volume.as_str()),
            MountKind::Anonymous
            | MountKind::Bind { .. }
            | MountKind::Tmpfs { .. }
            | MountKind::Image { .. } => None,
        })
    }

    /// Returns true if the manifest sets `start-first` explicitly. Old and new instance then
    /// overlap and cannot share anonymous volumes.
    pub fn has_explicit_start_first(&self) -> bool {
        self.update.order_explicit && self.update.order == UpdateOrder::StartFirst
    }

    /// Returns true if the service can write to a named volume or a host directory.
    pub fn writes_data(&self) -> bool {
        self.container.mounts.iter().any(|mount| {
            mount.host_directory().is_some()
                || matches!(mount.kind, MountKind::Volume { .. }) && !mount.read_only
        })
    }

    /// Returns false if the host paths of the service are the same on all nodes, which a set
    /// `on_node_loss.grace` declares.
    pub fn has_local_binds(&self) -> bool {
        self.on_node_loss.grace.is_none()
    }

    /// Returns the writable host directories that pin replicas to their node, with their templates.
    pub fn local_directories(&self) -> impl Iterator<Item = &str> {
        let mounts: &[Mount] = if self.has_local_binds() { &self.container.mounts } else { &[] };
        mounts.iter().filter_map(Mount::host_directory)
    }

    /// Returns the project paths for which an apply may pin the service, as [`Constraint::data`]
    /// names them: those that are bound in place, and the uploads that it can write to.
    pub fn pinning_paths(&self) -> impl Iterator<Item = String> {
        let files = self.container.files.iter().filter(|file| !file.read_only);
        let uploaded = files.filter_map(|file| file.source.project_path());
        let bound = self.placement.bound_paths.keys().map(String::as_str);
        bound.chain(uploaded).map(|path| format!("./{path}"))
    }

    /// Returns the first of [`ServiceSpec::local_directories`].
    pub fn data_directory(&self) -> Option<&str> {
        self.local_directories().next()
    }
}

/// The replication mode of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum ServiceMode {
    /// A fixed number of replicas that run until removed.
    Replicated {
        /// Desired replica count. With 0, the service and its names still exist.
        replicas: u32,
    },
    /// One replica on each eligible node.
    Global,
}

/// The placement rules of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    pub policy: PlacementPolicy,
    /// The only allowed nodes, for [`PlacementPolicy::Hosts`].
    pub hosts: Vec<NodeName>,
    /// A node must satisfy all constraints.
    pub constraints: Vec<Constraint>,
    /// Spread over the values of node labels, in order.
    pub preferences: Vec<Preference>,
    /// Maximum replicas of this service per node; `None` means unlimited.
    pub max_per_node: Option<u32>,
    /// Project paths that are bound in place. A constraint pins the service to their node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bound_paths: BTreeMap<String, BoundPath>,
}

impl Placement {
    /// Returns true if `hosts` and `constraints` allow the node.
    pub fn admits(&self, node: &crate::entity::Node) -> bool {
        let pinned = self.policy == PlacementPolicy::Hosts || !self.hosts.is_empty();
        (!pinned || self.hosts.contains(&node.name))
            && self.constraints.iter().all(|constraint| node.satisfies(constraint))
    }

    /// Returns true if there is the constraint `node.hostname == name`, or with `!=` unless `equal`.
    pub fn has_hostname(&self, name: &NodeName, equal: bool) -> bool {
        let mut all =
            self.constraints.iter().filter(|constraint| constraint.key == ConstraintKey::Hostname);
        all.any(|constraint| constraint.equal == equal && constraint.names(name.as_str()))
    }
}

/// The rule that picks a node among those that fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlacementPolicy {
    /// The node with the fewest replicas of this service, then the fewest in total, then by a
    /// stable hash.
    #[default]
    Spread,
    /// The fullest node that still fits.
    Pack,
    /// Like spread, within a list of nodes.
    Hosts,
    /// One replica on each eligible node.
    Global,
}

/// `key == value` or `key != value` over a node's facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub key: ConstraintKey,
    /// `true` for `==`, `false` for `!=`.
    pub equal: bool,
    /// The value to compare with. A missing label compares as the empty string.
    pub value: String,
    /// The paths and volumes for which an apply has added it. Empty if the user wrote it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub data: BTreeSet<String>,
    /// True if the value matches in any letter case, as in Swarm.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignores_case: bool,
}

impl Constraint {
    /// Keeps a service on the node that has `data`, or unless `equal` off a node that lacks it.
    pub fn for_data(node: &NodeName, equal: bool, data: BTreeSet<String>) -> Constraint {
        let key = ConstraintKey::Hostname;
        let value = node.to_string();
        Constraint { key, equal, value, data, ignores_case: false }
    }

    /// Returns true if the value is `fact`, whatever the operator.
    pub fn names(&self, fact: &str) -> bool {
        fact == self.value || self.ignores_case && fact.eq_ignore_ascii_case(&self.value)
    }
}

/// Formats as in a manifest: `node.labels.zone==east`.
impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.key {
            ConstraintKey::Hostname => f.write_str("node.hostname")?,
            ConstraintKey::Id => f.write_str("node.id")?,
            ConstraintKey::Role => f.write_str("node.role")?,
            ConstraintKey::Os => f.write_str("node.platform.os")?,
            ConstraintKey::Arch => f.write_str("node.platform.arch")?,
            ConstraintKey::Label(label) => write!(f, "node.labels.{label}")?,
        }
        let operator = if self.equal { "==" } else { "!=" };
        write!(f, "{operator}{}", self.value)
    }
}

/// The node attribute that a constraint tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "label")]
pub enum ConstraintKey {
    /// `node.hostname`
    Hostname,
    /// `node.id`
    Id,
    /// `node.role`: `manager` for voters, `worker` for others.
    Role,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`
    Arch,
    /// `node.labels.<key>`
    Label(String),
}

/// `spread: node.labels.<label>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preference {
    /// Replicas are spread evenly over the values of this label.
    pub label: String,
}

/// The parameters of a rolling update or rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// Maximum number of concurrent replacements; 0 means unlimited.
    pub parallelism: u32,
    /// Pause between batches.
    pub delay: Millis,
    pub order: UpdateOrder,
    /// True if the manifest sets `order`. A default start-first may fall back to stop-first if
    /// capacity is short.
    pub order_explicit: bool,
    /// Time for which a new replica must stay ready to count as successful.
    pub monitor: Millis,
    pub failure_action: FailureAction,
    /// Tolerated failures in parts per million of all replacements (0.2 is 200 000).
    pub max_failure_ppm: u32,
    /// Maximum number of ready replicas that may be taken down at once.
    pub max_unavailable: u32,
}

/// The order in which the old and the new instance stop and start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    /// The old replica serves until the new one is ready.
    StartFirst,
    /// The old replica stops before the new one is created.
    StopFirst,
}

/// The reaction to a failed rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// Restore the previous revision as a new one.
    Rollback,
    /// Pause the rollout. The remaining old replicas keep serving.
    Pause,
    /// Continue with the next replica.
    Continue,
}

/// The policy for restarting a container after its process exits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    /// Initial back-off delay, which doubles up to five minutes.
    pub delay: Millis,
    /// Maximum number of consecutive restarts; `None` means unlimited.
    pub max_attempts: Option<u32>,
    /// The restart count is reset after the container has been ready for this long.
    pub window: Millis,
}

/// The exits that trigger a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartCondition {
    /// Every exit.
    Any,
    /// A non-zero exit code, or a signal.
    OnFailure,
    /// Every exit, unless the process exits with 0 without having been asked to stop.
    UnlessCompleted,
    /// Never restart.
    None,
}

/// One entry of `depends_on`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub service: ServiceName,
    pub condition: Condition,
    /// True if a failed dependency blocks this service. Absent optional dependencies are dropped
    /// during compilation.
    pub required: bool,
    /// Restart this service when an operator restarts or replaces the dependency.
    pub restart: bool,
}

/// The condition that satisfies a dependency, evaluated across the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// At least one replica is `running` or `degraded`.
    ServiceStarted,
    /// At least one replica is `running`.
    ServiceHealthy,
    /// Every replica of this revision exited with code 0.
    ServiceCompletedSuccessfully,
}

/// The handling of replicas whose node is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLossPolicy {
    pub action: NodeLossAction,
    /// Extra delay before the action; `None` uses the cluster's setting.
    pub grace: Option<Millis>,
}

/// The action for replicas whose node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeLossAction {
    /// Run them on another node.
    Reschedule,
    /// Wait for the node to come back.
    Wait,
}
