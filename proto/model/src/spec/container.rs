//! The effective container configuration that is passed to the engine.

use super::{FileMount, Healthcheck, Mount, NetworkAttachment, NetworkMode};
use crate::{Millis, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The container of a replica. Equal specs with the same image digest produce equivalent
/// containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The image reference as the user wrote it; the digest is pinned per revision.
    pub image: String,
    pub pull_policy: PullPolicy,
    /// The requested `os/arch[/variant]`.
    pub platform: Option<String>,
    /// Replaces the image's command, unless it is `None` or empty.
    pub command: Option<Vec<String>>,
    /// Replaces the image's entrypoint; `None` keeps it, an empty list clears it.
    pub entrypoint: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    /// Container labels without those set by the system.
    pub labels: BTreeMap<String, String>,
    /// OCI annotations.
    pub annotations: BTreeMap<String, String>,
    /// `user[:group]`.
    pub user: Option<String>,
    /// Extra groups.
    pub group_add: Vec<String>,
    pub working_dir: Option<String>,
    /// Hostname; `None` is the instance's name.
    pub hostname: Option<String>,
    /// NIS domain name.
    pub domainname: Option<String>,
    /// Run an init process that reaps children.
    pub init: Option<bool>,
    /// Keep standard input open.
    pub stdin_open: bool,
    /// Allocate a terminal.
    pub tty: bool,
    /// Mount the root file system read-only.
    pub read_only: bool,
    /// Volumes, binds, tmpfs and images.
    pub mounts: Vec<Mount>,
    pub network_mode: NetworkMode,
    /// Networks in attach order; empty unless the mode is [`NetworkMode::Networks`].
    pub networks: Vec<NetworkAttachment>,
    /// `host:address` lines for /etc/hosts.
    pub extra_hosts: Vec<String>,
    /// Name servers that replace the built-in resolver.
    pub dns: Vec<String>,
    /// Resolver options.
    pub dns_opt: Vec<String>,
    /// Search domains.
    pub dns_search: Vec<String>,
    /// Fixed MAC address, only with one replica.
    pub mac_address: Option<String>,
    /// Docker's own healthcheck; `None` keeps the image's.
    pub healthcheck: Option<Healthcheck>,
    /// Stop signal; `None` keeps the image's.
    pub stop_signal: Option<String>,
    /// Time between the stop signal and the kill.
    pub stop_grace_period: Millis,
    /// Commands run in the container after it starts.
    pub post_start: Vec<Hook>,
    /// Commands run in the container before it stops.
    pub pre_stop: Vec<Hook>,
    /// CPU, memory, device and other limits.
    pub resources: Resources,
    pub security: Security,
    pub logging: Logging,
    /// OCI runtime; `None` is the engine's default.
    pub runtime: Option<String>,
    /// Storage driver options.
    pub storage_opt: BTreeMap<String, String>,
    /// Files of the project, configs and secrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<FileMount>,
    /// True if mounts and their volumes have templates to expand. Otherwise braces are literal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expands_mounts: bool,
}

/// The policy for resolving and pulling an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// Resolve the reference at each apply, and pull even if the image is present.
    Always,
    /// Resolve the reference at each apply, and pull only if the image is absent.
    #[default]
    Missing,
    /// Never contact a registry: the image must be on the node.
    Never,
}

/// A command run inside the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    /// Program and arguments.
    pub command: Vec<String>,
    /// User to run as; `None` is the container's.
    pub user: Option<String>,
    /// Run with all capabilities.
    pub privileged: bool,
    /// Working directory; `None` is the container's.
    pub working_dir: Option<String>,
    /// Extra environment.
    pub environment: BTreeMap<String, String>,
}

/// Limits and reservations. `None` leaves the engine's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// CPU limit in billionths of a core.
    pub nano_cpus: Option<i64>,
    /// Memory limit in bytes.
    pub memory: Option<i64>,
    /// Memory plus swap in bytes; -1 is unlimited swap.
    pub memory_swap: Option<i64>,
    /// Maximum number of processes.
    pub pids: Option<i64>,
    /// CPU reserved for placement, in thousandths of a core.
    pub reserved_cpu_milli: u64,
    /// Memory reserved for placement and set as the soft limit, in bytes.
    pub reserved_memory: u64,
    /// Generic resources reserved for placement.
    pub reserved_generic: BTreeMap<String, u64>,
    /// GPUs and other devices requested by capability.
    pub device_requests: Vec<DeviceRequest>,
    /// CFS period in microseconds.
    pub cpu_period: Option<i64>,
    /// CFS quota in microseconds.
    pub cpu_quota: Option<i64>,
    /// Real-time period in microseconds.
    pub cpu_rt_period: Option<i64>,
    /// Real-time runtime in microseconds.
    pub cpu_rt_runtime: Option<i64>,
    /// Relative CPU weight.
    pub cpu_shares: Option<i64>,
    /// CPUs to run on, such as `0-2,4`.
    pub cpuset: Option<String>,
    /// Size of /dev/shm in bytes.
    pub shm_size: Option<i64>,
    /// Resource limits of processes.
    pub ulimits: Vec<Ulimit>,
    /// Kernel OOM score adjustment.
    pub oom_score_adj: Option<i64>,
    pub oom_kill_disable: Option<bool>,
    /// Block I/O weights and limits.
    pub blkio: Option<BlkioLimits>,
    /// Host devices.
    pub devices: Vec<DeviceMapping>,
    /// cgroup device rules.
    pub device_cgroup_rules: Vec<String>,
}

/// A request for devices such as GPUs, as in the engine API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRequest {
    /// Driver name, such as `nvidia`.
    pub driver: Option<String>,
    /// Number of devices; -1 means all.
    pub count: Option<i64>,
    /// Ids instead of a count.
    pub device_ids: Vec<String>,
    /// Sets of capabilities; one set must match.
    pub capabilities: Vec<String>,
    /// Driver options.
    pub options: BTreeMap<String, String>,
}

/// One process limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// Name without `RLIMIT_`, lower case.
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}

/// Block I/O weights and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlkioLimits {
    /// Weight, 10 to 1000.
    pub weight: Option<u16>,
    /// Weight by device.
    pub weight_device: Vec<BlkioDevice>,
    /// Read bytes per second by device.
    pub device_read_bps: Vec<BlkioDevice>,
    /// Write bytes per second by device.
    pub device_write_bps: Vec<BlkioDevice>,
    /// Read operations per second by device.
    pub device_read_iops: Vec<BlkioDevice>,
    /// Write operations per second by device.
    pub device_write_iops: Vec<BlkioDevice>,
}

/// A weight or rate limit for one block device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlkioDevice {
    pub path: String,
    pub value: u64,
}

/// A host device given to the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMapping {
    /// Path on the host.
    pub source: String,
    /// Path in the container.
    pub target: String,
    /// Any of `r`, `w`, `m`.
    pub permissions: String,
}

/// Capabilities, namespaces and other settings that affect container isolation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Security {
    /// All capabilities and devices.
    pub privileged: bool,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    /// `no-new-privileges`, seccomp, AppArmor and SELinux options.
    pub security_opt: Vec<String>,
    /// Kernel parameters.
    pub sysctls: BTreeMap<String, String>,
    /// IPC namespace.
    pub ipc: Isolation,
    /// PID namespace.
    pub pid: Isolation,
    /// Use the host's UTS namespace.
    pub uts_host: bool,
    /// Use the host's user namespace.
    pub userns_host: bool,
    /// Use the host's cgroup namespace.
    pub cgroup_host: bool,
    pub cgroup_parent: Option<String>,
}

/// The IPC or PID namespace mode of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "service")]
pub enum Isolation {
    /// The engine's default: a private namespace.
    #[default]
    Default,
    /// A private namespace, set explicitly.
    Private,
    /// A private namespace that other containers may join.
    Shareable,
    /// A private IPC namespace without `/dev/shm`.
    None,
    /// The host's namespace.
    Host,
    /// The namespace of a replica of another service on the same node.
    Service(ServiceName),
}

/// Log driver and options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    pub driver: String,
    pub options: BTreeMap<String, String>,
}

/// Keeps three files of 10 MiB, so that logs cannot fill the disk.
impl Default for Logging {
    fn default() -> Self {
        let options = [("max-size", "10m"), ("max-file", "3")];
        Logging {
            driver: "json-file".to_owned(),
            options: options.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
        }
    }
}
