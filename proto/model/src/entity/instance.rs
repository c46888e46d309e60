//! Replicas (stable slots) and instances (one container generation in a slot).

use super::{Crashes, RoutePorts, Volatility, WritableMount};
use crate::exit::is_for_memory;
use crate::lease::DataLease;
use crate::spec::{DeploymentSpec, ServiceSpec};
use crate::{
    DeploymentName, Fault, Generation, InstanceId, NodeId, NodeName, ReplicaId, Revision, RunId,
    ServiceName, WallMs,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A slot of a service. Its index and name stay the same when its instance is replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub id: ReplicaId,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub slot: Slot,
    /// The latest generation placed; 0 before the first.
    pub generation: Generation,
    /// Incremented by `jaco restart`. Instances with a lower value are replaced.
    pub restart_nonce: u64,
    /// The reason why the slot is waiting for an instance.
    pub waiting: Option<Fault>,
    /// Finished instances, newest last, at most [`Replica::PAST_KEPT`].
    pub past: Vec<Instance>,
    /// The node that has the slot's data, if its instances do not tell: that of a restore since its last
    /// placement, that of its retired volumes, or the removed node of a database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_on: Option<NodeId>,
    /// `None` before its first crash, for a job, and below [`crate::level::CRASHES`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crashes: Option<Box<Crashes>>,
}

impl Replica {
    /// Number of finished instances kept for `status --all` and `logs --previous`.
    pub const PAST_KEPT: usize = 5;
}

/// The stable identity of a replica within its service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Slot {
    /// For replicated services. A new replica takes the lowest free index.
    Index(u32),
    /// For global services.
    Node(NodeName),
}

impl Slot {
    /// Returns the value of `{{.Task.Slot}}`: the index counted from 1 as in Swarm, or the node
    /// name for a global service.
    pub fn task_slot(&self) -> String {
        match self {
            Slot::Index(index) => (u64::from(*index) + 1).to_string(),
            Slot::Node(node) => node.to_string(),
        }
    }
}

/// One generation of a replica, placed on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Replica and generation; also the container's name.
    pub id: InstanceId,
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub slot: Slot,
    pub node: NodeId,
    /// The revision whose spec it runs.
    pub revision: Revision,
    /// Hash of the container spec.
    pub spec_hash: String,
    pub image: ImagePin,
    /// The replica's `restart_nonce` at the time of placement.
    pub restart_nonce: u64,
    /// Incremented by `jaco restart --in-place`. The node restarts the container until
    /// `in_place_done` matches.
    pub in_place: u64,
    pub desired: Desired,
    /// Time of placement.
    pub created_at: WallMs,
    pub status: InstanceStatus,
    /// Set if the instance is a run beside the replicas. No [`Replica`] has its id, and `slot` only
    /// selects its volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Arc<RunSpec>>,
}

impl Instance {
    /// Returns true for an instance in [`Replica::past`] that was ended without its node. One whose
    /// node has reported its end is `stopped`.
    pub fn is_given_up(&self) -> bool {
        self.status.state == InstanceState::Lost
    }

    /// Returns the spec that the instance runs, given that of its revision.
    pub fn spec_in<'a>(&'a self, deployment: &'a DeploymentSpec) -> Option<&'a ServiceSpec> {
        let own = self.run.as_deref().map(|run| &run.service);
        own.or_else(|| deployment.services.get(&self.service))
    }
}

/// The spec of an instance that `jaco run` or a schedule has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSpec {
    /// Also the replica part of the instance's id.
    pub id: RunId,
    /// The result of [`ServiceSpec::for_run`].
    pub service: ServiceSpec,
    /// As in [`crate::spec::RunOptions::attached`].
    pub attached: bool,
}

/// The desired state of an instance, set by the scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Desired {
    Run,
    /// Drain, stop and remove the instance.
    Stop,
}

/// An image reference and the digest that it was resolved to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePin {
    /// As the user wrote it.
    pub reference: String,
    /// `sha256:…` of the manifest for images from a registry, else the engine's image id.
    pub digest: String,
    /// True if `digest` is an engine image id rather than a registry digest.
    pub local: bool,
    /// Image ids of the same build for other architectures, by architecture.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variants: BTreeMap<String, String>,
}

impl ImagePin {
    /// Pins an image by its digest in a registry.
    pub fn registry(reference: impl Into<String>, digest: impl Into<String>) -> ImagePin {
        ImagePin { reference: reference.into(), digest: digest.into(), ..ImagePin::default() }
    }

    /// Returns the pin that a node of this architecture runs.
    pub fn for_arch(&self, arch: &str) -> ImagePin {
        let digest = self.variants.get(arch).unwrap_or(&self.digest);
        ImagePin { local: self.local, ..ImagePin::registry(&self.reference, digest) }
    }

    /// Returns the digest, and then those of the variants.
    pub fn digests(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.digest).chain(self.variants.values())
    }

    /// Returns `name@digest`, or the image id for a local image.
    pub fn exact_name(&self) -> String {
        if self.local {
            return self.digest.clone();
        }
        format!("{}@{}", crate::name::repository(&self.reference), self.digest)
    }
}

/// The longest time from a reported kill for lack of memory to an exit that it stands for. A node
/// reports one kill a minute, and a process may fail a minute after the kill of its child.
const EXIT_FOLLOWS_KILL: crate::Millis = crate::Millis::secs(120);

/// The status of an instance, as reported by its node. Only transitions are reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceStatus {
    pub state: InstanceState,
    /// The error that caused the state, if any.
    pub fault: Option<Fault>,
    /// The engine's id of the container, once created.
    pub container_id: Option<String>,
    /// Address by network key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, String>,
    /// Restarts of the container so far.
    pub restarts: u32,
    /// Exit code of the last run.
    pub exit_code: Option<i64>,
    /// The last `in_place` restart counter that the node has acted on.
    pub in_place_done: u64,
    /// Time of the last transition.
    pub since: WallMs,
    /// Time of the container's latest start.
    pub started_at: Option<WallMs>,
    /// Time of the last successful health or readiness check.
    pub last_health_at: Option<WallMs>,
    /// The last transitions, newest last, at most [`InstanceStatus::HISTORY_KEPT`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Transition>,
    /// True if the node stops the instance when its [lease](crate::lease) expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leased: bool,
    /// The lease of a data group with `standby: auto`. `None` below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_lease: Option<DataLease>,
    /// TCP ports that the instance was observed to listen on, if it has no health check. A rollout
    /// waits for the next instance to open the same ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<u16>,
    /// The time, to within a minute, of the last kill for lack of memory in the container, which
    /// may have survived it. `None` below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_killed_at: Option<WallMs>,
    /// `None` without a route, before the checks of the process pass, and below feature level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route_ports: Option<Box<RoutePorts>>,
    /// True if the container has anonymous volumes, which the next instance inherits. False below
    /// feature level 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_anonymous_volumes: bool,
    /// The inventory of its container, which stays when that is gone. Empty below feature level 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<WritableMount>,
    /// Reported only in a deployment with a standby or a backup. Empty below feature level 9.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volatility: Vec<Volatility>,
    /// The targets of those `mounts` whose host path has been replaced, as editors and `mv` do it.
    /// The container writes to the old file or directory, and copies read the new one. Reported
    /// with `volatility`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced_mounts: Vec<String>,
}

impl InstanceStatus {
    /// Transitions kept for `get replica`.
    pub const HISTORY_KEPT: usize = 10;

    /// The `op` of a `docker_error` that means that the engine does not respond.
    pub const CONNECT: &str = "connect";

    /// Returns true if the instance is not running because its node's engine does not respond.
    pub fn awaits_engine(&self) -> bool {
        self.fault
            .as_ref()
            .is_some_and(|fault| fault.engine_operation() == Some(InstanceStatus::CONNECT))
    }

    /// Returns true if the leader may count on the instance's [`DataLease`].
    pub fn holds_data_lease(&self) -> bool {
        self.data_lease.is_some_and(|lease| lease.is_held)
    }

    /// Applies a transition and appends it to the bounded history.
    pub fn record_transition(&mut self, step: Transition) {
        (self.state, self.since) = (step.to, step.ts);
        self.history.push(step);
        let n_surplus = self.history.len().saturating_sub(InstanceStatus::HISTORY_KEPT);
        self.history.drain(..n_surplus);
    }

    /// Returns the time of the last kill for lack of memory. Of a kill while the daemon was away,
    /// only the error of the exit tells.
    pub fn last_memory_kill(&self) -> Option<WallMs> {
        let is_kill = |step: &&Transition| {
            step.from.has_process()
                && !step.to.has_process()
                && step.fault.as_ref().is_some_and(|fault| is_for_memory(&fault.details))
        };
        let exit = self.history.iter().rfind(is_kill).map(|step| step.ts);
        match self.memory_killed_at {
            Some(reported) if exit <= Some(reported.after(EXIT_FOLLOWS_KILL)) => Some(reported),
            _ => exit,
        }
    }

    /// Returns true if the instance is `lost` or was in its recorded history.
    pub fn was_lost(&self) -> bool {
        self.state == InstanceState::Lost
            || self.history.iter().any(|step| step.to == InstanceState::Lost)
    }

    /// Returns true if the instance is ready or was so before.
    pub fn was_ready(&self) -> bool {
        self.state.is_ready() || self.history.iter().any(|step| step.from.is_ready())
    }

    /// Returns true if the instance is `completed` or was in its recorded history.
    pub fn has_completed(&self) -> bool {
        self.history.iter().any(|step| step.to == InstanceState::Completed)
    }

    /// Returns the initial status of a newly placed instance.
    pub fn placed(at: WallMs) -> InstanceStatus {
        InstanceStatus {
            state: InstanceState::Pending,
            fault: None,
            container_id: None,
            addresses: BTreeMap::new(),
            restarts: 0,
            exit_code: None,
            in_place_done: 0,
            since: at,
            started_at: None,
            last_health_at: None,
            history: Vec::new(),
            leased: false,
            data_lease: None,
            listening: Vec::new(),
            memory_killed_at: None,
            route_ports: None,
            has_anonymous_volumes: false,
            mounts: Vec::new(),
            volatility: Vec::new(),
            replaced_mounts: Vec::new(),
        }
    }
}

/// A state change of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    pub ts: WallMs,
    pub from: InstanceState,
    pub to: InstanceState,
    /// The error that caused the change, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Fault>,
}

/// The lifecycle state of an instance. Only `running` receives new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstanceState {
    /// Placed but not started.
    Pending,
    /// The image is being pulled.
    Pulling,
    /// The container exists but is not ready.
    Starting,
    /// Ready and serving.
    Running,
    /// Was ready, but is failing its health check.
    Degraded,
    /// Taken out of service for a stop-first replacement.
    Updating,
    /// Receives no new connections, and stops when idle or after the drain timeout.
    Draining,
    /// Exited with code 0 and will not be restarted.
    Completed,
    /// Failed and will not be restarted automatically.
    Failed,
    /// The node is down, or its engine has been down for a minute and the instance does not serve.
    Lost,
    /// The container was removed.
    Stopped,
}

impl InstanceState {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            InstanceState::Pending => "pending",
            InstanceState::Pulling => "pulling",
            InstanceState::Starting => "starting",
            InstanceState::Running => "running",
            InstanceState::Degraded => "degraded",
            InstanceState::Updating => "updating",
            InstanceState::Draining => "draining",
            InstanceState::Completed => "completed",
            InstanceState::Failed => "failed",
            InstanceState::Lost => "lost",
            InstanceState::Stopped => "stopped",
        }
    }

    /// Returns true if the container's process is running.
    pub const fn has_process(self) -> bool {
        match self {
            InstanceState::Starting
            | InstanceState::Running
            | InstanceState::Degraded
            | InstanceState::Updating
            | InstanceState::Draining => true,
            InstanceState::Pending
            | InstanceState::Pulling
            | InstanceState::Completed
            | InstanceState::Failed
            | InstanceState::Lost
            | InstanceState::Stopped => false,
        }
    }

    /// Returns true if the process has exited, and its node does not start it again.
    pub const fn has_ended(self) -> bool {
        matches!(self, InstanceState::Completed | InstanceState::Failed | InstanceState::Stopped)
    }

    /// Returns true if the instance receives new connections.
    pub const fn is_ready(self) -> bool {
        matches!(self, InstanceState::Running)
    }

    /// Returns true if a report may move an instance from this state to `next`. Reports are
    /// coalesced and may skip states, so only transitions out of the final states and `draining`
    /// are restricted.
    pub const fn may_become(self, next: InstanceState) -> bool {
        match self {
            InstanceState::Stopped => false,
            InstanceState::Completed | InstanceState::Failed => matches!(
                next,
                InstanceState::Pending
                    | InstanceState::Starting
                    | InstanceState::Running
                    | InstanceState::Draining
                    | InstanceState::Stopped
                    | InstanceState::Lost
            ),
            InstanceState::Draining => matches!(next, InstanceState::Stopped | InstanceState::Lost),
            InstanceState::Pending
            | InstanceState::Pulling
            | InstanceState::Starting
            | InstanceState::Running
            | InstanceState::Degraded
            | InstanceState::Updating
            | InstanceState::Lost => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_named_by_digest() {
        let pin = |reference: &str, local| ImagePin {
            local,
            ..ImagePin::registry(reference, "sha256:d")
        };
        for (reference, name) in [
            ("web", "web@sha256:d"),
            ("web:1.2", "web@sha256:d"),
            ("registry.test:5000/a/web:1.2", "registry.test:5000/a/web@sha256:d"),
            ("registry.test:5000/web", "registry.test:5000/web@sha256:d"),
            ("web:1@sha256:e", "web@sha256:d"),
        ] {
            assert_eq!(pin(reference, false).exact_name(), name);
        }
        assert_eq!(pin("web:1", true).exact_name(), "sha256:d");
    }
}
