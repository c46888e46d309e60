//! Starts a member from its data directory. Storage, cores and drivers are assembled here.

use crate::acme_setup::AcmeSetup;
use crate::config::Config;
use crate::host_lock::HostLocked;
use crate::hub::{Cores, Hub, HubParts, Mailboxes, StatusChannels, start_encoder};
use crate::network_setup::NetworkSetup;
use crate::peer_server::{self, PeerServer, PeerServerDeps};
use crate::socket_store::SocketStore;
use jaco_api::Membership;
use jaco_kit::{Branch, Entropy, Mailbox, Supervisor, task};
use jaco_membership::{Addresses, Cluster, PeerPort, Storage};
use jaco_model::entity::Capacity;
use jaco_model::{ClusterId, Millis, NodeId};
use jaco_peers::NodeFiles;
use jaco_raft::{Loaded, Marker, Persister};
use jaco_raft_core::RaftCore;
use jaco_runtime::{DriverHandle, EngineConfig, Watchdog};
use jaco_runtime_core::Host;
use jaco_state::State;
use jaco_wiring::{ClockSettings, EffectRouter, LocalMember, RouterInit, decode_state};
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// An error starting a member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The raft core rejected the stored data.
    #[error("cannot start raft")]
    Raft(#[from] jaco_raft_core::Error),
    /// The snapshot cannot be decoded.
    #[error("cannot read the state")]
    State(#[from] jaco_wiring::Error),
    /// Certificates cannot be created or read.
    #[error("cannot use this node's certificate")]
    Identity(#[from] jaco_peers::Error),
    #[error("cannot open this node's ports")]
    PeerServer(#[from] peer_server::Error),
    /// Another member runs on this host.
    #[error("cannot lock this host")]
    HostLocked(#[from] HostLocked),
    /// An OS call failed, such as spawning a thread or reading random bytes.
    #[error("a system call failed")]
    System(#[from] io::Error),
}

/// Configuration and shared handles for starting a member.
pub(crate) struct StartOptions<'a> {
    pub(crate) host: &'a jaco_membership::Host,
    pub(crate) supervisor: &'a Supervisor,
    pub(crate) channels: &'a StatusChannels,
    pub(crate) engine: &'a Arc<OnceLock<DriverHandle>>,
    pub(crate) content: &'a super::content::Content,
    pub(crate) api: &'a jaco_api::Cluster,
    /// The main thread's queue of peer requests.
    pub(crate) requests: &'a super::hub::HubHandle,
    pub(crate) sockets: &'a Arc<SocketStore>,
    pub(crate) program: &'a Path,
}

/// A running member.
pub(crate) struct RunningMember {
    pub(crate) hub: Hub,
    /// `None` while the node has no certificate or no address to listen on.
    pub(crate) peer_server: Option<PeerServer>,
    /// Kept so that the ports can be opened later.
    pub(crate) deps: PeerServerDeps,
    pub(crate) marker: Marker,
}

impl RunningMember {
    /// Opens the peer port and the join API. Does nothing if the node has no certificate.
    pub(crate) fn open_ports(
        &mut self,
        host: &jaco_membership::Host,
        addresses: &Addresses,
    ) -> Result<(), Error> {
        let Some(files) = NodeFiles::read(&host.config.data_dir)? else { return Ok(()) };
        let handler = Arc::new(self.deps.clone());
        let port = PeerPort::open(host, &self.marker, files, addresses.clone(), handler);
        let port = port.map_err(peer_server::Error::from)?;
        self.peer_server = Some(PeerServer::start(&port, addresses, &host.config, &self.deps)?);
        self.hub.connect(&port);
        self.hub.driver().attach(port);
        Ok(())
    }
}

/// Starts a member from its opened store.
pub(crate) fn start(
    options: &StartOptions<'_>,
    (store, loaded): Storage,
) -> Result<RunningMember, Error> {
    let StartOptions { host: local, supervisor, channels, sockets, program, .. } = *options;
    let config = &local.config;
    let opens_ports = local.opens_ports;
    let mailboxes = Mailboxes::default();
    let addresses = if opens_ports { local.addresses() } else { None };

    let node = NodeId::new(loaded.marker.node_id.clone());
    let cluster = ClusterId::from_bytes(loaded.marker.cluster_id);
    let start = RouterInit {
        state: initial_state(&loaded)?,
        term: loaded.durable.snapshot.at.term,
        members: loaded.durable.snapshot.members.clone(),
        last_index: loaded.durable.last_command_index(),
        is_only_voter: loaded.durable.is_only_voter(loaded.marker.raft_id),
        session: Entropy.seed()?,
        clock: ClockSettings::default(),
    };
    let marker = loaded.marker.clone();
    let me = LocalMember { node: node.clone(), raft_id: loaded.marker.raft_id };
    let raft = RaftCore::new(raft_config(local, me.raft_id)?, loaded.durable)?;

    let disk = Persister::spawn(store, mailboxes.raft.sender())?;
    let engine = start_engine(options, &cluster, &mailboxes.runtime);

    let table =
        super::calls::table(options.requests, &node, &engine, options.content, channels, config);
    let handlers = Arc::new(table);
    channels.rpc.set_own(node.clone(), handlers.clone());

    channels.membership.send_replace(Membership::CatchingUp);
    let parts = HubParts {
        me: node.clone(),
        member: EffectRouter::new(supervisor.clock().now(), me, start),
        data_dir: config.data_dir.clone(),
        disk,
        encoder: start_encoder(mailboxes.raft.clone())?,
        engine,
        watchdog: watchdog(config),
        witness: config.witness.clone(),
        channels: channels.clone(),
        clock: supervisor.clock(),
        membership: jaco_membership::Driver::new(
            local.clone(),
            channels.rpc.clone(),
            mailboxes.membership.clone(),
            channels.exit.clone(),
        ),
    };
    let hub = Hub::new(parts, mailboxes.clone());
    let requests = options.requests.clone();
    let api = options.api.clone();
    let deps = PeerServerDeps { shells: mailboxes, hub: requests, handlers, api };
    let mut running = RunningMember { hub: hub.clone(), peer_server: None, deps, marker };
    if let Some(addresses) = &addresses {
        running.open_ports(local, addresses)?;
        if addresses.are_advertised() && local.node_dir().preferred_address().is_none() {
            local.node_dir().prefer_address(addresses.peer.ip());
        }
    }

    let host = host(config, node.clone(), cluster.clone(), addresses.as_ref());
    start_samplers(&hub, config, cluster.clone(), addresses);
    let cores = Cores::new(&hub, supervisor, config);
    let clock = supervisor.clock();
    let acme = AcmeSetup::load(config, clock, node.clone(), Entropy.seed()?);
    let network =
        NetworkSetup { config, clock, hub: &hub, sockets, program, node, cluster, opens_ports };
    cores.start_all(raft, running.marker.raft_id, host, network.start(&cores, &acme)?)?;
    start_settings(&hub, options, acme);
    hub.publish_state();
    start_watches(hub, supervisor);
    Ok(running)
}

/// Passes this node's settings to the cores, and starts the task that follows those of the cluster.
fn start_settings(hub: &Hub, options: &StartOptions<'_>, acme: AcmeSetup) {
    hub.set_scheduling(scheduling(&options.host.config));
    hub.announce_channels();
    let hub = hub.clone();
    let store = options.content.store.clone();
    let watch = move || hub.clone().watch_secret_settings(store.clone(), acme.clone());
    task::spawn_local(task::restarting(Branch::Control, "settings", watch));
}

/// Starts the tasks that notice a host or a runtime that cannot do its work.
fn start_watches(hub: Hub, supervisor: &Supervisor) {
    let watched = hub.clone();
    let watch = move || watched.clone().watch_health();
    task::spawn_local(task::restarting(Branch::Node, "health-watch", watch));
    let supervisor = Supervisor::clone(supervisor);
    let watch = move || hub.clone().watch_runtime(supervisor.clone());
    task::spawn_local(task::restarting(Branch::Node, "runtime-watch", watch));
}

fn raft_config(host: &jaco_membership::Host, raft_id: u64) -> io::Result<jaco_raft_core::Config> {
    let mut config = jaco_raft_core::Config::new(raft_id, Entropy.seed()?);
    config.tick = Duration::from_millis(host.config.raft_tick);
    if host.opens_ports && host.node_dir().has_peers() {
        config.campaign_delay = jaco_membership_core::lineage::CAMPAIGN_DELAY;
    }
    Ok(config)
}

/// Starts the tasks that report this host's load and addresses.
fn start_samplers(hub: &Hub, config: &Config, cluster: ClusterId, addresses: Option<Addresses>) {
    let sampler = hub.clone();
    let interval_ms = config.sample_interval_ms();
    let sample = move || sampler.clone().sample_load(cluster.clone(), interval_ms);
    task::spawn_local(task::restarting(Branch::Node, "load-sampler", sample));
    let Some(addresses) = addresses.filter(Addresses::are_advertised) else { return };
    let hub = hub.clone();
    let endpoint = config.wireguard.endpoint.clone();
    let port = config.wg_port;
    let watch = move || hub.clone().watch_addresses(addresses.clone(), endpoint.clone(), port);
    task::spawn_local(task::restarting(Branch::Node, "address-watch", watch));
}

/// The directory of the engine's driver, in the data directory.
pub(crate) const ENGINE_FILES: &str = "files";

fn start_engine(
    options: &StartOptions<'_>,
    cluster: &ClusterId,
    mailbox: &Mailbox<jaco_runtime_core::Input>,
) -> DriverHandle {
    let config = EngineConfig {
        docker_host: options.host.config.docker_host.clone(),
        files: options.host.config.data_dir.join(ENGINE_FILES),
        run_dir: options.host.config.run_dir().to_owned(),
        content: Some(Arc::new(options.content.clone())),
        images: Some(options.content.images.clone()),
    };
    if let Err(error) = jaco_runtime::claim_logs(&config.files, cluster) {
        tracing::error!(%error, "cannot make sure that no logs of an earlier cluster are left");
    }
    let engine = DriverHandle::spawn(config, cluster, mailbox.sender());
    engine.log_store().follow(options.channels.state.subscribe());
    let driver = engine.clone();
    let sweep = move || driver.clone().sweep_logs();
    task::spawn_local(task::restarting(Branch::Node, "kept-logs", sweep));
    // A process becomes a member at most once, so the cell is still empty.
    let _ = options.engine.set(engine.clone());
    engine
}

/// Returns the lease watchdog, restarting it if it died with the previous daemon.
fn watchdog(config: &Config) -> Watchdog {
    let watchdog = Watchdog::new(config.run_dir(), &config.docker_host);
    if let Err(error) = watchdog.resume() {
        tracing::error!(%error, "cannot start the lease watchdog");
    }
    watchdog
}

/// Decodes the state in the snapshot. A node that has just joined starts with an empty state.
pub(super) fn initial_state(loaded: &Loaded) -> Result<State, Error> {
    match loaded.durable.snapshot.at.index {
        0 => Ok(State::default()),
        index => Ok(decode_state(index, &loaded.snapshot)?),
    }
}

/// Extracts the scheduler's settings.
pub(crate) fn scheduling(config: &Config) -> jaco_scheduler::Settings {
    jaco_scheduler::Settings {
        raises_level: config.auto_feature_level,
        reschedule_grace: Millis(config.reschedule_grace),
        manages_standbys: true,
        rebalances: config.rebalance == "auto",
    }
}

/// Builds the runtime's description of this node from the configuration.
fn host(config: &Config, node: NodeId, cluster: ClusterId, addresses: Option<&Addresses>) -> Host {
    // The cast cannot overflow, because the range was validated with the configuration.
    let cpu_milli = (config.reserved.cpus * 1_000.0).round() as u64;
    Host {
        node,
        cluster,
        address: addresses.map(|at| at.public_peer.clone()).unwrap_or_default(),
        api_address: addresses.map(|at| at.public_api.clone()).unwrap_or_default(),
        version: jaco_release::VERSION.to_owned(),
        reserved: Capacity {
            cpu_milli,
            memory: reserved_memory(config.reserved.memory),
            ..Capacity::default()
        },
        labels: config.node_labels.clone(),
    }
}

/// Returns the configured amount, or for 0 the larger of 256 MiB and 5 % of the host's memory.
fn reserved_memory(configured: u64) -> u64 {
    if configured > 0 {
        return configured;
    }
    let info = rustix::system::sysinfo();
    let total = u64::from(info.mem_unit).saturating_mul(info.totalram as u64);
    (total / 20).max(256 * 1024 * 1024)
}
