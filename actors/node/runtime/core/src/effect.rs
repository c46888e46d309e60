//! Effects of the runtime core, and the plans for containers, networks and volumes.

use crate::HoldNotice;
use ipnet::Ipv4Net;
use jaco_kit_core::{Mono, OpId};
use jaco_model::command::Command;
use jaco_model::entity::ImagePin;
use jaco_model::request_hold::Quiesce;
use jaco_model::spec::{DeploymentSpec, FileMount, Hook, Mount, PortSpec, ProbeCheck, PullPolicy};
use jaco_model::{DeploymentName, InstanceId, Millis, NodeId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// A request to the engine, the prober, the proxies or raft. An effect with an `op` is answered by
/// exactly one input with the same `op`. `container` is always the engine's container id.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Write a report into the replicated state.
    Propose {
        /// Answered by `Proposed`.
        op: OpId,
        command: Box<Command>,
    },
    /// Publish the addresses of all local containers, by network key. DNS uses them to serve a new
    /// container before its address is in the replicated state. There is no response.
    LocalAddresses(BTreeMap<InstanceId, BTreeMap<String, String>>),
    /// Catch up with the leader by a linearizable read.
    RenewLease {
        /// Answered by `LeaseRenewed`.
        op: OpId,
    },
    /// Replace the watchdog's list of containers and the times to kill them, which holds even if
    /// the daemon and the engine are down. There is no response.
    SetKillList(BTreeMap<String, Mono>),
    /// Like `SetKillList`, but the other containers keep the times of the previous daemon.
    AmendKillList(BTreeMap<String, Mono>),
    /// Log that the instance is stopped because its lease has expired. There is no response.
    LogExpiredLease(InstanceId),
    /// Tell the driver about the hold with this number. There is no response.
    NotifyHolder { hold: u64, notice: HoldNotice },
    /// List this cluster's containers, networks and volumes.
    Observe {
        /// Answered by `Observed`.
        op: OpId,
    },
    /// Ask the kernel which containers have processes. This works without the engine.
    FindProcesses {
        /// Answered by `ProcessesFound`.
        op: OpId,
        containers: BTreeSet<String>,
    },
    /// End a container's processes without the engine.
    Terminate {
        /// Answered by `Finished` once the signal is sent.
        op: OpId,
        container: String,
        /// Send SIGKILL to all processes, instead of SIGTERM to the first.
        by_force: bool,
    },
    /// Pull an image unless it is present.
    Pull {
        /// Answered by `Pulled`.
        op: OpId,
        /// The instance under which the progress is shown.
        instance: InstanceId,
        image: ImagePin,
        policy: PullPolicy,
        /// `os/arch[/variant]` wanted by the user.
        platform: Option<String>,
    },
    /// Create a network unless it exists. A network of the same name that belongs to another
    /// cluster or has other bridge options is an error and is left unchanged.
    EnsureNetwork {
        /// Answered by `Finished`.
        op: OpId,
        plan: NetworkPlan,
    },
    /// Create a volume unless it exists or has held data. An external volume must exist.
    EnsureVolume {
        /// Answered by `Finished`.
        op: OpId,
        plan: VolumePlan,
    },
    /// Create a container. An existing one with the same name and labels is reused if it never
    /// started.
    Create {
        /// Answered by `Created`.
        op: OpId,
        plan: Box<ContainerPlan>,
    },
    /// List the containers of the whole engine that can write to volumes and host paths.
    ListWriters {
        /// Answered by `WritersListed`.
        op: OpId,
        /// The container that is about to start.
        container: String,
    },
    /// Start a container's process.
    Start {
        /// Answered by `Finished`.
        op: OpId,
        container: String,
        /// The files that it mounts. Secrets are gone after a reboot and are unpacked again.
        files: Vec<(DeploymentName, FileMount)>,
        /// Host directories that hold data. It does not start while one of them is missing.
        directories: Vec<String>,
    },
    /// Send SIGTERM to the commands that run in a container for sessions, schedules and backups.
    /// The kernel would kill them without a signal when the first process exits.
    EndCommands {
        /// Answered by `Finished` once they have ended, or after `grace`.
        op: OpId,
        container: String,
        grace: Millis,
    },
    /// Send the stop signal, wait, kill.
    Stop {
        /// Answered by `Finished` once the process ended.
        op: OpId,
        container: String,
        /// Time between the stop signal and the kill.
        grace: Millis,
        recipients: Recipients,
    },
    /// Remove a stopped container and its anonymous volumes.
    Remove {
        /// Answered by `Finished`.
        op: OpId,
        container: String,
    },
    /// Inspect one container.
    Inspect {
        /// Answered by `Inspected`.
        op: OpId,
        container: String,
    },
    /// Run a command in a container.
    Exec {
        /// Answered by `Executed`.
        op: OpId,
        /// The instance whose secrets are hidden in the output.
        instance: InstanceId,
        container: String,
        hook: Hook,
        /// Kill it and report failure after this long.
        timeout: Millis,
    },
    /// Run a health probe once.
    Probe {
        /// Answered by `Probed`.
        op: OpId,
        /// The instance whose secrets are hidden in the output.
        instance: InstanceId,
        /// The replica's address: loopback in host mode, and empty if it has none.
        address: String,
        check: ProbeCheck,
        timeout: Millis,
        /// The engine's id, for `exec` probes.
        container: String,
    },
    /// Count the connections that a container still has from the ingress and by its slot address.
    CountConnections {
        /// Answered by `Counted`.
        op: OpId,
        container: String,
        /// At these TCP ports of the container; without any, at those it listens on.
        ports: BTreeSet<u16>,
        /// From these addresses: the container's gateways, the nodes, and slots.
        from: BTreeSet<Ipv4Addr>,
        /// Also from any address outside this pool: the clients of published ports.
        outside: Option<Ipv4Net>,
    },
    /// Send a call to the proxies of several nodes at once.
    Quiesce {
        /// Answered by `Quiesced`.
        op: OpId,
        /// The members that are not down, and always this node.
        nodes: Vec<NodeId>,
        call: Quiesce,
    },
    /// List the TCP ports that a container listens on, without those on loopback.
    ListPorts {
        /// Answered by `PortsListed`.
        op: OpId,
        container: String,
    },
    /// Connect to TCP ports of a container, as the proxy does, and close the connections.
    TryPorts {
        /// Answered by `PortsTried`.
        op: OpId,
        container: String,
        address: String,
        ports: BTreeSet<u16>,
    },
    /// Ask a PostgreSQL whether it has started, without logging in.
    PingPostgres {
        /// Answered by `Probed`, which is an error only while the server says that it is starting.
        op: OpId,
        address: String,
        port: u16,
    },
    /// Remove a network that nothing uses.
    RemoveNetwork {
        /// Answered by `Finished`.
        op: OpId,
        /// The engine's name.
        name: String,
    },
    /// Remove a volume and its data.
    RemoveVolume {
        /// Answered by `Finished`.
        op: OpId,
        /// The engine's name.
        name: String,
    },
}

impl Effect {
    /// The id that the response will carry, or `None` if there is no response.
    pub fn op(&self) -> Option<OpId> {
        match self {
            Effect::LocalAddresses(_)
            | Effect::SetKillList(_)
            | Effect::AmendKillList(_)
            | Effect::LogExpiredLease(_)
            | Effect::NotifyHolder { .. } => None,
            Effect::Propose { op, .. }
            | Effect::RenewLease { op }
            | Effect::Observe { op }
            | Effect::FindProcesses { op, .. }
            | Effect::Terminate { op, .. }
            | Effect::Pull { op, .. }
            | Effect::EnsureNetwork { op, .. }
            | Effect::EnsureVolume { op, .. }
            | Effect::Create { op, .. }
            | Effect::ListWriters { op, .. }
            | Effect::Start { op, .. }
            | Effect::EndCommands { op, .. }
            | Effect::Stop { op, .. }
            | Effect::Remove { op, .. }
            | Effect::Inspect { op, .. }
            | Effect::Exec { op, .. }
            | Effect::Probe { op, .. }
            | Effect::CountConnections { op, .. }
            | Effect::Quiesce { op, .. }
            | Effect::ListPorts { op, .. }
            | Effect::TryPorts { op, .. }
            | Effect::PingPostgres { op, .. }
            | Effect::RemoveNetwork { op, .. }
            | Effect::RemoveVolume { op, .. } => Some(*op),
        }
    }
}

/// The processes of a container that are told of its stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    /// The first process gets the stop signal, as in Compose.
    FirstProcess,
    /// If the first process is a shell, the programs that it runs get the signal too.
    BehindShell,
    /// All processes get SIGHUP before the stop signal, because their terminal is gone.
    Terminal,
}

/// A bridge network for one (deployment, network).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkPlan {
    /// The engine's name.
    pub name: String,
    /// JACO's labels and the user's.
    pub labels: BTreeMap<String, String>,
    /// The engine blocks all traffic into and out of the network.
    pub internal: bool,
    /// Without a plan, the engine chooses the subnet and the bridge.
    pub bridge: Option<BridgePlan>,
}

/// The Linux bridge, subnet and driver options of a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BridgePlan {
    /// All addresses of the network on this node.
    pub subnet: Ipv4Net,
    /// The address of the bridge.
    pub gateway: Ipv4Addr,
    /// Driver options, including the bridge name.
    pub options: BTreeMap<String, String>,
    /// Digest of the settings that cannot change after creation, stored in the label
    /// [`crate::Label::BridgeRevision`].
    pub revision: String,
}

/// A volume to create, or to look up if it is external.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumePlan {
    /// The engine's name.
    pub name: String,
    /// The volume must already exist.
    pub external: bool,
    /// The node has had data in it, so a missing volume is not created anew.
    pub holds_data: bool,
    pub driver: String,
    pub driver_opts: BTreeMap<String, String>,
    /// JACO's labels and the user's.
    pub labels: BTreeMap<String, String>,
}

/// A container with every name resolved; the driver only translates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerPlan {
    /// Replica and generation; the container's name.
    pub instance: InstanceId,
    /// The image to create from: an id or `name@digest`.
    pub image: String,
    pub spec: Arc<DeploymentSpec>,
    pub service: ServiceName,
    /// All labels. JACO's override the user's.
    pub labels: BTreeMap<String, String>,
    /// Mounts with engine names.
    pub mounts: Vec<PlannedMount>,
    /// The volumes that hold data. The container is not created while one of them is missing.
    pub required_volumes: Vec<String>,
    /// The same for host directories.
    pub required_directories: Vec<String>,
    /// The volumes with a device. Each is replaced first if the engine has it with other options.
    pub device_volumes: Vec<VolumePlan>,
    /// The volumes that may start empty and that a prune must spare. Missing ones are created first.
    pub guarded_volumes: Vec<VolumePlan>,
    /// Anonymous volumes, those of the image too, are named after the replica and outlive the
    /// container.
    pub keeps_anonymous_volumes: bool,
    /// The container starts only with a client, and its input ends with that client's.
    pub is_attached: bool,
    /// The engine's default log driver takes the place of the spec's, unless they are the same.
    pub uses_host_log_driver: bool,
    /// Networks in attach order.
    pub endpoints: Vec<Endpoint>,
    /// Container whose network namespace is shared, for `network_mode: service:`.
    pub network_of: Option<String>,
    /// Container whose IPC namespace is shared.
    pub ipc_of: Option<String>,
    /// Container whose PID namespace is shared.
    pub pid_of: Option<String>,
    /// Text of the container's `/etc/resolv.conf`; the engine writes one without it.
    pub resolv_conf: Option<String>,
    /// Upstream resolver of the engine's embedded DNS server at 127.0.0.11, an address that many
    /// nginx configurations hard-code.
    pub name_server: Option<Ipv4Addr>,
    /// Ports that Docker publishes on this node.
    pub publish: Vec<PortSpec>,
}

impl ContainerPlan {
    /// The engine's names of its named and restored volumes.
    pub fn volumes(&self) -> Arc<BTreeSet<String>> {
        Arc::new(self.mounts.iter().filter_map(|mount| mount.volume.clone()).collect())
    }
}

/// A mount and the engine's name of the volume behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMount {
    pub mount: Mount,
    /// The engine's volume name, for named volumes and restored anonymous ones.
    pub volume: Option<String>,
}

/// One network of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The engine's network name.
    pub network: String,
    /// Names in this network.
    pub aliases: Vec<String>,
    /// If `None`, the engine chooses the address.
    pub address: Option<Ipv4Addr>,
    /// Fixed MAC address.
    pub mac_address: Option<String>,
    /// The endpoint with the highest priority provides the default gateway. Needs engine API 1.48.
    pub gw_priority: i64,
    /// Needs engine API 1.49.
    pub interface_name: Option<String>,
}
