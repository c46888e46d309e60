//! Responses of `status`, `ps`, `get` and `logs`: deployments, replicas, routes and volumes.

use super::{
    BackupRow, CertificateView, MountedFileView, OverrideView, Problem, ScheduleView, Warning,
    WrittenFileRow,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Response to `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusView {
    /// Deployments by name.
    pub deployments: Vec<DeploymentRow>,
    /// Replicas by id; one row per instance.
    pub replicas: Vec<ReplicaRow>,
    /// Routes by domain and path.
    pub routes: Vec<RouteRow>,
    /// Certificates by domain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certs: Vec<CertificateView>,
    /// `quorum_lost` or `no_leader` if this node's state may be out of date, then the problem of
    /// each schedule, which has the detail `schedule`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// Uploaded files that containers have written to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written_files: Vec<WrittenFileRow>,
    /// The nodes that take backups on a schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<BackupRow>,
    /// The problems with the backups of volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backup_problems: Vec<Problem>,
    /// The schedules of the deployments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduleView>,
}

/// One deployment in `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentRow {
    pub name: String,
    /// The current revision.
    #[serde(default)]
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    /// `pending`, `active`, `updating`, `degraded`, `paused`, `stopping`, `stopped` or `deleting`.
    #[serde(default)]
    pub state: String,
    /// Legacy alias of `state`.
    pub status: String,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Details of that error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// The failure of the last rollout, in the format of `history`. Still set after a rollback.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failure: BTreeMap<String, String>,
    /// Legacy form of the error: `details` plus the keys `reason` and `message`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub status_details: BTreeMap<String, String>,
    /// Desired replica count.
    pub wanted: u32,
    /// Ready replicas.
    pub running: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutView>,
    /// The services that `jaco stop` has stopped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<String>,
    /// The replica counts of the files that `jaco scale` overrides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<OverrideView>,
}

/// The progress of a rollout, summed over all services of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutView {
    /// `in_progress` or `paused`.
    pub state: String,
    /// Replicas replaced.
    pub step: u32,
    /// Replicas to replace.
    pub total: u32,
}

/// One route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteRow {
    pub domain: String,
    /// Path prefix; empty matches every path.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// `segments`, `characters` or `exact`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path_match: String,
    pub deployment: String,
    /// The target service; empty if the proxy responds itself.
    pub service: String,
    /// Port in the containers.
    pub port: Option<u16>,
    /// `auto`, `off`, or the secret with the certificate.
    pub tls: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strip_path: bool,
    /// The options that can block a request, such as `basic_auth`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<String>,
    /// Replicas that are receiving requests.
    pub ready_replicas: usize,
    /// Replicas that should be receiving requests.
    pub total_replicas: usize,
}

/// Response to `get route`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteView {
    pub domain: String,
    /// In matching order.
    pub routes: Vec<RouteEntry>,
}

/// One route of a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteEntry {
    #[serde(flatten)]
    pub row: RouteRow,
    /// True if the route matches every path that no other route matches.
    pub catch_all: bool,
    /// The deployment that owns the domain.
    pub owner: String,
    pub upstreams: Vec<UpstreamRow>,
}

/// A replica behind a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpstreamRow {
    pub replica: String,
    /// Empty until the replica has an address.
    #[serde(default)]
    pub ip: String,
    /// Legacy alias of `ip`.
    pub address: String,
    pub state: String,
}

/// One line of `get deployments`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentSummary {
    pub name: String,
    /// The current revision.
    #[serde(default)]
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    #[serde(default)]
    pub state: String,
    /// Legacy alias of `state`.
    pub status: String,
    /// Services by name.
    pub services: Vec<String>,
}

/// Response to `get deployment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentView {
    pub name: String,
    /// The revision shown.
    #[serde(default)]
    pub revision: u64,
    /// Legacy alias of `revision`.
    pub applied_revision: u64,
    /// The revision before the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    #[serde(default)]
    pub state: String,
    /// Legacy alias of `state`.
    pub status: String,
    /// Services by name.
    pub services: Vec<ServiceSummary>,
    /// The overlay; empty without one.
    pub jaco_yaml: String,
    /// The compose document.
    pub compose_yaml: String,
    /// True if values that look secret were redacted.
    pub env_masked: bool,
    /// The uploaded files, secrets and configs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<MountedFileView>,
    /// Client directory of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_directory: String,
    /// `user@host` of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_user: String,
    /// Git repository and subdirectory of the last apply.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin_repository: String,
}

/// One service in `get deployment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSummary {
    pub name: String,
    /// Desired replica count, including `jaco scale`. Always 0 for global services.
    pub replicas: u32,
    /// `spread`, `pack`, `hosts` or `global`.
    pub placement: String,
    /// The only allowed nodes.
    pub hosts: Vec<String>,
    /// Networks by compose key.
    pub networks: Vec<String>,
    /// Image reference.
    pub image: String,
    /// The digest that `image` was resolved to.
    pub digest: String,
    /// `replicated`, `global`, `replicated-job`, `global-job` or `scheduled`.
    pub mode: String,
}

/// One instance, or a waiting slot without an instance, in `status`, `ps` and `get replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaRow {
    /// Replica id.
    pub id: String,
    pub deployment: String,
    pub service: String,
    /// Index of the slot; omitted for global services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    pub state: String,
    /// Time of the last transition, RFC 3339; empty for a waiting slot.
    #[serde(default)]
    pub since: String,
    /// True if the instance receives traffic.
    #[serde(default)]
    pub ready: bool,
    /// The node's hostname; empty for a waiting slot.
    pub host: String,
    /// Image reference.
    #[serde(default)]
    pub image: String,
    #[serde(default)]
    pub revision: u64,
    /// Empty until the container is created.
    pub container_id: String,
    /// Restarts of the container.
    pub restart_count: u32,
    /// Error code that explains the state, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Details of that error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// Time of the container's latest start, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// Time of the last successful health check, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_health_at: Option<String>,
    /// `<replica>.g<generation>`; empty for a waiting slot.
    pub instance: String,
    /// 0 for a waiting slot.
    pub generation: u64,
    /// Address on the first network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<String>,
    /// Address by network key.
    #[serde(default)]
    pub ips: BTreeMap<String, String>,
    /// Published ports, such as `8080->80/tcp`.
    #[serde(default)]
    pub ports: Vec<String>,
}

/// Response to `get replica`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaDetail {
    #[serde(flatten)]
    pub row: ReplicaRow,
    /// The digest that the image was resolved to.
    pub digest: String,
    pub depends_on: Vec<DependencyView>,
    pub placement: PlacementView,
    /// Recent transitions, oldest first.
    pub state_history: Vec<TransitionView>,
    /// Finished instances of the slot, newest first.
    pub past: Vec<ReplicaRow>,
}

/// One dependency of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DependencyView {
    pub service: String,
    pub condition: String,
    pub satisfied: bool,
    /// Current state of the dependency.
    pub state: String,
}

/// The explanation of a replica's placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementView {
    /// The reason for rejecting each node, by hostname.
    pub rejected: BTreeMap<String, String>,
}

/// One transition in `get replica`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransitionView {
    /// RFC 3339.
    pub ts: String,
    pub from: String,
    pub to: String,
    /// Error code that explains the transition, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Message of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// One line of `get volumes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeView {
    /// Name in the engine, unless `location` has another.
    pub name: String,
    /// The deployment that created the volume.
    pub deployment: String,
    /// The node that holds it.
    pub host: String,
    pub driver: String,
    /// Replicas that mount it.
    pub in_use_by: Vec<String>,
    /// The volume was created outside JACO, which therefore never deletes its data.
    #[serde(default)]
    pub adopted: bool,
    /// The node was removed from the cluster.
    #[serde(default)]
    pub lost: bool,
    /// The number of this copy of the volume; 0 for the original.
    #[serde(default)]
    pub copy: u32,
    /// `primary` for the copy that containers mount, `filling`, `retired` or `removing`.
    #[serde(default)]
    pub role: String,
    /// The name in the engine, or the path, if it differs from `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The time of the backup that filled the copy, or at which it was retired. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_as_of: Option<String>,
    /// The time of the newest backup that this cluster has made of a primary. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// Set for a retired copy that never expires, because no backup has some of its files: those
    /// that are `excluded`, or were `written` after its retirement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsaved: Option<String>,
}

/// Body of `POST /v1/volumes/{name}/adopt`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptVolumeRequest {
    /// The node that has the data now.
    pub node: String,
    /// The removed node that had it, if several had a volume of this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

/// Response to `volume rm`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedVolumeView {
    /// Name in the engine.
    pub name: String,
    /// The node that held it.
    pub host: String,
    /// Only the record was removed, because the volume was adopted or its node was removed.
    #[serde(default)]
    pub data_kept: bool,
    /// The number of the copy, if only that one is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
}

/// One line of `get networks`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkView {
    /// Name in the engine.
    pub name: String,
    pub deployment: String,
    /// The node.
    pub host: String,
    /// The network's block on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet: Option<String>,
    /// Addresses in use.
    pub used: u32,
    /// Addresses that the block has for containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u32>,
}

/// An item of a log stream. An error for one replica does not end the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LogItem {
    Log(LogLine),
    Failed(super::ErrorBody),
}

/// One line of a container's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The engine's timestamp, RFC 3339 with fractional seconds.
    pub ts: String,
    /// Replica id.
    pub replica: String,
    /// The node's hostname.
    pub host: String,
    /// `stdout` or `stderr`.
    pub stream: String,
    /// The text without the line terminator.
    pub line: String,
}
