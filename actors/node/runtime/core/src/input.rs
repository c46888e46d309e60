//! Inputs of the runtime core, and the data that the engine reports.

use crate::{Condition, ContainerPlan, HoldRequest, Writer};
use jaco_kit_core::{Mono, OpId, Policy, Queued};
use jaco_model::entity::{Capacity, InstanceStatus, MeshFacts, Platform, WritableMount};
pub use jaco_model::error::PullReason;
use jaco_model::request_hold::RunningRequests;
use jaco_model::spec::Probe;
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// An external event, or the result of the operation `op`.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    /// True if the following states may lack acknowledged writes. While it is set, nothing is
    /// removed for being absent from the state.
    StateMayBeStale(bool),
    /// Status of the firewall that isolates deployments. On an error no container is created or
    /// started, but running containers are kept.
    Isolation(Result<(), Fault>),
    DaemonPlan(DaemonPlan),
    /// The standby that this record names has answered a message from `asked_at`, so it had not begun
    /// to take over by then.
    StandbyConfirmed {
        record: u64,
        asked_at: Mono,
    },
    /// MTU of new bridges, in bytes.
    Mtu(u16),
    /// Sets or clears a condition of the node.
    Condition(Condition, bool),
    /// The file system of the engine's images and containers was measured.
    DiskSampled {
        /// Bytes in use.
        used: u64,
        /// Bytes that can still be written.
        available: u64,
    },
    /// This node's mesh configuration, for the node report.
    Mesh(MeshFacts),
    /// This node's WireGuard endpoints and its other host addresses, for the node report.
    HostAddresses(Vec<SocketAddr>, Vec<Ipv4Addr>),
    /// A client has begun or ceased to wait for the start of an attached run.
    Client {
        instance: InstanceId,
        is_waiting: bool,
    },
    /// The input of an attached run was closed before its client had ended it.
    InputCut(InstanceId),
    /// A step of the hold with this number.
    Hold {
        hold: u64,
        request: HoldRequest,
    },
    /// A proposal was applied or rejected, or its result is unknown.
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
    /// Outcome of [`crate::Effect::RenewLease`].
    LeaseRenewed {
        op: OpId,
        /// The last `StateChanged` includes everything committed before the renewal began.
        is_current: bool,
    },
    /// The engine is connected. All earlier observations are stale.
    EngineUp(EngineFacts),
    /// The engine does not respond, or its event stream broke.
    EngineDown {
        reason: String,
        /// The daemon has run out of open files, so the engine was never asked.
        lacks_descriptors: bool,
    },
    /// An engine event about one of this cluster's containers.
    Event {
        /// The engine's id of the container.
        container: String,
        event: EngineEvent,
    },
    /// Outcome of [`crate::Effect::Observe`].
    Observed {
        op: OpId,
        /// All containers, networks and volumes of this cluster.
        result: Result<Observation, EngineFault>,
    },
    /// Outcome of [`crate::Effect::FindProcesses`].
    ProcessesFound {
        op: OpId,
        /// `None` if the processes of the host are not visible.
        result: Option<Processes>,
    },
    /// Outcome of [`crate::Effect::Pull`].
    Pulled {
        op: OpId,
        result: Result<(), PullFault>,
    },
    /// Outcome of [`crate::Effect::Create`].
    Created {
        op: OpId,
        /// The engine's id of the container, and the names of its replica's anonymous volumes.
        result: Result<(String, Vec<String>), EngineFault>,
    },
    /// Outcome of [`crate::Effect::ListWriters`].
    WritersListed {
        op: OpId,
        result: Result<Vec<Writer>, EngineFault>,
    },
    /// Outcome of [`crate::Effect::Inspect`].
    Inspected {
        op: OpId,
        /// `None` if the container does not exist.
        result: Result<Option<ContainerFacts>, EngineFault>,
    },
    /// Outcome of [`crate::Effect::Exec`].
    Executed {
        op: OpId,
        result: Result<ExecOutcome, EngineFault>,
    },
    /// Outcome of [`crate::Effect::CountConnections`].
    Counted {
        op: OpId,
        result: Result<Connections, EngineFault>,
    },
    /// Outcome of [`crate::Effect::Quiesce`].
    Quiesced {
        op: OpId,
        answers: QuiesceAnswers,
    },
    /// Outcome of [`crate::Effect::ListPorts`].
    PortsListed {
        op: OpId,
        /// The open ports.
        result: Result<BTreeSet<u16>, EngineFault>,
    },
    /// Outcome of [`crate::Effect::TryPorts`].
    PortsTried {
        op: OpId,
        trial: PortTrial,
    },
    /// Outcome of [`crate::Effect::Probe`] or [`crate::Effect::PingPostgres`].
    Probed {
        op: OpId,
        /// The error is a message for users.
        result: Result<(), String>,
    },
    /// Outcome of any other operation.
    Finished {
        op: OpId,
        /// Stopping or removing something that no longer exists is `Ok`.
        result: Result<(), EngineFault>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::StateMayBeStale(_) => Policy::Change("staleness"),
            Input::Isolation(_) => Policy::Change("isolation"),
            Input::DaemonPlan(_) => Policy::Newest("plan"),
            Input::StandbyConfirmed { .. } => Policy::Drop,
            Input::Mtu(_) => Policy::Newest("mtu"),
            Input::Condition(condition, _) => Policy::Newest(condition.as_str()),
            Input::DiskSampled { .. } => Policy::Newest("disk"),
            Input::Mesh(_) => Policy::Newest("mesh"),
            Input::HostAddresses(..) => Policy::Newest("addresses"),
            Input::EngineUp(_) | Input::EngineDown { .. } => Policy::Change("engine"),
            Input::Event { .. }
            | Input::Client { .. }
            | Input::InputCut(_)
            | Input::Hold { .. }
            | Input::Proposed { .. }
            | Input::LeaseRenewed { .. }
            | Input::Observed { .. }
            | Input::ProcessesFound { .. }
            | Input::Pulled { .. }
            | Input::Created { .. }
            | Input::WritersListed { .. }
            | Input::Inspected { .. }
            | Input::Executed { .. }
            | Input::Counted { .. }
            | Input::Quiesced { .. }
            | Input::PortsListed { .. }
            | Input::PortsTried { .. }
            | Input::Probed { .. }
            | Input::Finished { .. } => Policy::Keep,
        }
    }
}

/// The result of connecting to ports of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PortTrial {
    pub accepted: BTreeSet<u16>,
    /// The addresses on which it listens. `None` if all ports accepted, or if they are unreadable.
    pub listeners: Option<BTreeSet<SocketAddr>>,
}

/// The near future of the daemon, on which the leases of data groups depend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DaemonPlan {
    /// It goes on, or is restarted within a lease.
    #[default]
    Run,
    /// An installation replaces it, which can take longer than a lease. The leases are withdrawn.
    Replace,
    /// It stops, and no other follows. The leased instances are stopped first.
    Stop,
}

/// A container event from the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineEvent {
    /// Its process started.
    Started,
    /// Its process ended.
    Died {
        /// Exit code; 128 + n for signal n.
        exit_code: i64,
    },
    /// The OOM killer killed one of its processes.
    OutOfMemory,
    /// The engine sent its process a signal, as it does when it shuts down.
    Signalled,
    /// It was paused (true) or resumed (false).
    Paused(bool),
    /// Its health status changed.
    Health(Health),
    /// It was removed.
    Destroyed,
}

/// The status of Docker's healthcheck.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// No healthcheck is configured.
    #[default]
    None,
    /// In its start period.
    Starting,
    /// The last check passed.
    Healthy,
    /// Too many checks failed.
    Unhealthy,
    /// The engine says `unhealthy` although too few checks failed, as it does from a pause until the
    /// next check that passes.
    Suspended,
}

impl Health {
    /// Returns true if a single failure has made a container unhealthy, as it does with `retries: 1`.
    /// After a hold that is no verdict, because the hold may have cut the check short.
    pub fn rests_on_one_failure(self, failing_streak: u32) -> bool {
        self == Health::Unhealthy && failing_streak < 2
    }
}

/// The engine's version and the capabilities of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineFacts {
    /// Engine version, such as `20.10.24`.
    pub version: String,
    /// API version in use, such as `1.41`.
    pub api: String,
    /// Operating system and architecture.
    pub platform: Platform,
    pub capacity: Capacity,
    pub volume_drivers: Vec<String>,
    /// OCI runtimes.
    pub runtimes: Vec<String>,
    /// Containers keep running while the engine is stopped.
    pub has_live_restore: bool,
    /// Start of the engine, in milliseconds since the Unix epoch.
    pub started_at_ms: u64,
    /// Start of the host, likewise.
    pub booted_at_ms: u64,
}

impl EngineFacts {
    /// Returns true if a restart of the engine or the host has ended all processes since this
    /// container was started.
    pub(crate) fn has_stopped(&self, container: &ContainerFacts) -> bool {
        let last = if self.has_live_restore { self.booted_at_ms } else { self.started_at_ms };
        container.started_at_ms.is_some_and(|started| started < last)
    }
}

/// The inbound TCP connections of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connections {
    /// Those of the requested clients that are established or in their handshake.
    pub open: u32,
    /// All that its network namespace has accepted so far, from any client.
    pub accepted: u64,
}

/// The replies of all proxies to one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuiesceAnswers {
    pub running: RunningRequests,
    /// Each node has replied.
    pub is_complete: bool,
}

impl QuiesceAnswers {
    /// Adds up the replies. A node that has failed or is silent has `None`.
    pub fn sum(replies: &[Option<RunningRequests>]) -> QuiesceAnswers {
        let counts = replies.iter().flatten();
        QuiesceAnswers {
            running: counts.fold(RunningRequests::default(), |sum, count| sum + *count),
            is_complete: replies.iter().all(Option::is_some),
        }
    }
}

/// The kernel's view of the containers while the engine does not respond.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Processes {
    /// The requested containers that have a process.
    pub running: BTreeSet<String>,
    /// Nothing listens on the engine's socket. Otherwise the engine hangs, and may still execute the
    /// requests that it has received.
    pub is_engine_gone: bool,
}

/// A listing of this cluster's containers, networks and volumes in the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// Containers, running or not.
    pub containers: Vec<ContainerFacts>,
    pub networks: Vec<ObservedNetwork>,
    pub volumes: Vec<ObservedVolume>,
}

/// A network with this cluster's label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedNetwork {
    /// The engine's name.
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// Its subnet, as the engine writes it; empty when it has none or several.
    pub subnet: String,
}

/// A volume with this cluster's label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedVolume {
    /// The engine's name.
    pub name: String,
    pub driver: String,
    pub labels: BTreeMap<String, String>,
}

/// The result of inspecting a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerFacts {
    /// The engine's id.
    pub id: String,
    /// Replica and generation from its labels; `None` when they do not parse.
    pub instance: Option<InstanceId>,
    /// The value of [`crate::Label::SpecHash`].
    pub spec_hash: String,
    pub running: bool,
    pub paused: bool,
    /// The container mounts anonymous volumes of its replica.
    pub has_anonymous_volumes: bool,
    /// The engine's names of the volumes that it mounts.
    pub volumes: Arc<BTreeSet<String>>,
    /// In the order of their targets.
    pub mounts: Arc<Vec<WritableMount>>,
    pub never_started: bool,
    /// Exit code of the last run.
    pub exit_code: Option<i64>,
    pub oom_killed: bool,
    pub health: Health,
    /// Its healthcheck as a probe, if the engine runs it less often than once a second.
    pub slow_healthcheck: Option<Probe>,
    /// The time in which its healthcheck must pass once; zero without one.
    pub healthcheck_limit: jaco_model::Millis,
    /// The last output of its healthcheck, at most 512 bytes.
    pub health_output: Box<str>,
    /// Failures of its healthcheck in a row.
    pub failing_streak: u32,
    /// Start of the process, in milliseconds since the Unix epoch.
    pub started_at_ms: Option<u64>,
    /// End of the latest process that has ended, on the same scale.
    pub finished_at_ms: Option<u64>,
    /// Address by the engine's network name, while it runs.
    pub addresses: BTreeMap<String, String>,
    /// Static address by the engine's network name, set at creation and kept across restarts.
    pub fixed_addresses: BTreeMap<String, String>,
}

impl ContainerFacts {
    /// The addresses that it has or will have when it runs again.
    pub(crate) fn all_addresses(&self) -> BTreeSet<Ipv4Addr> {
        let all = self.addresses.values().chain(self.fixed_addresses.values());
        all.filter_map(|address| address.parse().ok()).collect()
    }

    /// Returns true if no static address differs from the plan. A container created for an earlier
    /// plan can have the same name and labels but other addresses.
    pub fn has_addresses_of(&self, plan: &ContainerPlan) -> bool {
        plan.endpoints.iter().all(|endpoint| {
            let fixed = self.fixed_addresses.get(&endpoint.network);
            fixed.is_none_or(|fixed| endpoint.address.is_some_and(|at| at.to_string() == *fixed))
        })
    }
}

/// An engine request failed or timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineFault {
    /// The failed operation, such as `create`.
    pub op: &'static str,
    /// The engine's error message. It may quote [`crate::PrivateValues`].
    pub reason: String,
    /// False if the engine will always reject this request.
    pub retry: bool,
}

impl EngineFault {
    /// The `op` for a required volume that does not exist. The `reason` is the volume's name.
    pub const MISSING_VOLUME: &str = "find volume";

    /// The `op` for a volume whose marker forbids its use. The `reason` is a message for users.
    pub const NOT_PRIMARY: &str = "marker";

    /// Returns true if a message of the engine is about a full disk. The engine passes on only the
    /// text of `ENOSPC` and `EDQUOT`.
    pub fn means_full_disk(message: &str) -> bool {
        let message = message.to_lowercase();
        message.contains("no space left on device") || message.contains("disk quota exceeded")
    }

    /// Returns `no_space` if the disk is full, and else `other`.
    pub fn code_or(&self, other: ErrorCode) -> ErrorCode {
        if EngineFault::means_full_disk(&self.reason) { ErrorCode::NoSpace } else { other }
    }
}

impl EngineFault {
    /// The `reason` if the daemon could not open a connection, so that the engine was never asked.
    pub const NO_DESCRIPTORS: &str = "JACO's daemon has too many open files; raise its LimitNOFILE";

    /// The `op` of a start that the engine did not answer.
    pub const CONNECT: &str = InstanceStatus::CONNECT;

    /// Returns true if a requested IP address is taken (moby: `ipamapi.ErrIPAlreadyAllocated`).
    pub(crate) fn is_address_conflict(&self) -> bool {
        // A port conflict has the same text, but also mentions `bind`.
        self.reason.to_ascii_lowercase().contains("address already in use")
            && !self.reason.contains("bind")
    }
}

/// A pull failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullFault {
    pub reason: PullReason,
    /// The error message of the registry or the engine.
    pub message: String,
    /// The registry's `Retry-After`, in milliseconds.
    pub retry_after_ms: Option<u64>,
}

impl PullFault {
    pub fn new(reason: PullReason, message: impl Into<String>) -> PullFault {
        PullFault { reason, message: message.into(), retry_after_ms: None }
    }
}

/// The result of a command run inside a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecOutcome {
    pub exit_code: i64,
    /// The last output, at most 512 bytes.
    pub output: String,
}
