//! Desired state: a deployment after its files were merged, interpolated and validated.
//!
//! Only `proto/manifest` creates these values. It resolves all defaults, so a spec means the same
//! on every node and in every version.

mod backup;
mod container;
mod deploy;
mod dns_provider;
mod entry;
mod file;
mod follow_image;
mod forward_auth;
mod health;
mod indexes;
mod job;
mod named_hosts;
mod network;
mod privilege;
mod project_data;
mod route;
mod route_access;
mod secret;
mod standby;
mod storage;
mod uses;

pub use backup::{BackupSpec, Capture, Dump, Retention};
pub use container::{
    BlkioDevice, BlkioLimits, ContainerSpec, DeviceMapping, DeviceRequest, Hook, Isolation,
    Logging, PullPolicy, Resources, Security, Ulimit,
};
pub use deploy::{
    Condition, Constraint, ConstraintKey, Dependency, DeploymentSpec, FailureAction,
    NodeLossAction, NodeLossPolicy, Placement, PlacementPolicy, Preference, REPLICAS_MAX,
    RestartCondition, RestartPolicy, ServiceMode, ServiceSpec, UpdateOrder, UpdatePolicy,
};
pub use dns_provider::{DnsMethod, DnsProvider, TsigAlgorithm};
pub use entry::{DnsChoices, EntryAddress, EntrySettings, parse_host_address};
pub use file::{FileMount, FileSource, IdShift, OBJECT_MAX, ObjectKind, ObjectRef};
pub use follow_image::FollowImage;
pub use forward_auth::{ForwardAuth, matches_header};
pub use health::{
    Healthcheck, HealthcheckTest, HttpProbe, Probe, ProbeCheck, ProbeSpec, check_limit,
    default_start_limit,
};
pub use indexes::{RouteIndex, Routes, ServiceIndex, Services};
pub use job::{Concurrency, JobSpec, RunOptions, Schedule};
pub use network::{
    NetworkAttachment, NetworkMode, NetworkSpec, PortMode, PortOptions, PortPolicy, PortSpec,
    Protocol, ProxyVersion, Sharing,
};
pub use privilege::{TMPFS_DEFAULTS, TMPFS_OPTIONS, is_free_bind, privileged_volume_field};
pub use project_data::ProjectData;
pub use route::{
    AccessLog, Challenge, HeaderRules, HostHeader, LbPolicy, LoadBalancing, Maintenance, Redirect,
    RouteOptions, RouteSpec, RouteTarget, RouteTimeouts, SameSite, Sticky, TlsMode,
    UpstreamProtocol, hidden_wildcard,
};
pub use route_access::{BasicAuth, RateKey, RateLimit};
pub use secret::SecretText;
pub use standby::{Failover, StandbySpec};
pub(crate) use storage::is_file_target;
pub use storage::{BindContent, BoundPath, Mount, MountKind, VolumeSpec, bound_device};
pub use uses::DNS_ZONE;
