//! One machine: its clock, disk and engine, and the daemon that may run on it.

use crate::backups::{Driver, LocalDirectory, Note};
use crate::clock::Clock;
use crate::cores::Cores;
use crate::disk::Disk;
use crate::engine::Engine;
use crate::entry::{Port, Standing, Stopping};
use crate::event::{Attempt, EngineOp, Event, HostId, Incarnation, OpenCall};
use crate::kernel::Kernel;
use crate::networks::own_address::PeerPort;
use crate::networks::underlay::Addresses;
use crate::proxies::Proxies;
use crate::queue::{Key, Micros};
use crate::world::{ProxyDriver, Rejoining};
use jaco_dns_core::Zones;
use jaco_kit_core::OpId;
use jaco_membership_core::messages::PeerRecord;
use jaco_model::entity::Lineage;
use jaco_model::{NodeId, NodeName};
use jaco_netmesh_core::MeshView;
use jaco_state::State;
use jaco_wiring::{CallId, EffectRouter};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A host's relation to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    /// In no cluster.
    Spare,
    /// Joining, or rejoining after a wiped disk.
    Joining,
    /// Has a data directory of a member.
    Member,
}

/// One machine.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) id: HostId,
    pub(crate) name: NodeName,
    pub(crate) clock: Clock,
    pub(crate) addresses: Addresses,
    pub(crate) membership: Membership,
    /// The node ID in the host's certificate.
    pub(crate) node: Option<NodeId>,
    pub(crate) disk: Option<Disk>,
    /// The lineage in the marker.
    pub(crate) lineage: Lineage,
    /// Set while the node is fenced after a rescue.
    pub(crate) rejoining: Option<Rejoining>,
    /// The peers file, from the last run or the join response.
    pub(crate) known_peers: Vec<PeerRecord>,
    /// Incremented each time the daemon exits.
    pub(crate) incarnation: u64,
    pub(crate) process: Option<Box<Process>>,
    /// End of a pause, which models SIGSTOP or CPU starvation.
    pub(crate) paused_until: Option<Micros>,
    /// Events deferred until the daemon resumes.
    pub(crate) parked: VecDeque<Event>,
    pub(crate) is_slow: bool,
    pub(crate) engine: Engine,
    pub(crate) kernel: Kernel,
    pub(crate) proxies: Proxies,
    pub(crate) port: Port,
    pub(crate) standing: Standing,
    /// Set while the daemon stops for good.
    pub(crate) stopping: Option<Stopping>,
    /// Counts restarts and hangs of the engine.
    pub(crate) engine_serial: u64,
    /// Counts connections to the engine.
    pub(crate) connection: u64,
    /// True if the daemon considers its engine down.
    pub(crate) is_disconnected: bool,
    /// Operations queued in a hung engine.
    pub(crate) hung: Vec<EngineOp>,
    /// The lease watchdog's deadlines by container, in true time.
    pub(crate) kill_list: BTreeMap<String, Micros>,
    /// The holds for backups, by their ids.
    pub(crate) hold_notes: BTreeMap<u64, Note>,
    pub(crate) local_backups: LocalDirectory,
    /// The number of processes that will end right after their start.
    pub(crate) crashes: u32,
}

impl Host {
    pub(crate) fn new(id: HostId, clock: Clock) -> Host {
        Host {
            id,
            name: NodeName::new(format!("host-{}", id.0)),
            clock,
            addresses: Addresses::new(id.address()),
            membership: Membership::Spare,
            node: None,
            disk: None,
            lineage: Lineage::FIRST,
            rejoining: None,
            known_peers: Vec::new(),
            incarnation: 0,
            process: None,
            paused_until: None,
            parked: VecDeque::new(),
            is_slow: false,
            engine: Engine::new(id),
            kernel: Kernel::new(),
            proxies: Proxies::default(),
            port: Port::default(),
            standing: Standing::default(),
            stopping: None,
            engine_serial: 0,
            connection: 0,
            is_disconnected: false,
            hung: Vec::new(),
            kill_list: BTreeMap::new(),
            hold_notes: BTreeMap::new(),
            local_backups: LocalDirectory::default(),
            crashes: 0,
        }
    }

    /// Returns the daemon's current incarnation.
    pub(crate) fn current_incarnation(&self) -> Incarnation {
        Incarnation { host: self.id, number: self.incarnation }
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.is_full)
    }

    /// The running daemon.
    pub(crate) fn running(&self) -> Option<&Process> {
        self.process.as_deref()
    }
}

/// The sender of a request that this daemon is serving.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    Client(Attempt),
    Peer { incarnation: Incarnation, op: OpId },
}

/// One running daemon.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) me: NodeId,
    pub(crate) raft_id: u64,
    pub(crate) member: EffectRouter,
    pub(crate) cores: Cores,
    pub(crate) volumes: Driver,
    pub(crate) proxy: ProxyDriver,
    /// The latest status from the mesh core.
    pub(crate) mesh: Arc<MeshView>,
    /// The DNS responder's current tables.
    pub(crate) zones: Arc<Zones>,
    /// The state visible to readers; `None` until the daemon has caught up.
    pub(crate) published: Option<Arc<State>>,
    pub(crate) leader: Option<NodeId>,
    /// The peers that the transport accepts, with their raft IDs.
    pub(crate) peers: BTreeMap<NodeId, u64>,
    pub(crate) peer_port: PeerPort,
    pub(crate) callers: BTreeMap<CallId, Caller>,
    pub(crate) last_ticket: u64,
    pub(crate) calls: BTreeMap<OpId, OpenCall>,
    pub(crate) alarm: Option<Key>,
    /// Serial number of the latest snapshot transfer to each peer, by raft ID.
    pub(crate) snapshots_out: BTreeMap<u64, u64>,
    pub(crate) snapshot_serial: u64,
    /// The snapshot being installed, as (sender, own raft ID, index).
    pub(crate) snapshot_in: Option<(Incarnation, u64, u64)>,
    /// Inputs so far.
    pub(crate) steps: u64,
}

impl Process {
    pub(crate) fn call_id(&mut self, caller: Caller) -> CallId {
        self.last_ticket += 1;
        let call_id = CallId(self.last_ticket);
        self.callers.insert(call_id, caller);
        call_id
    }
}
