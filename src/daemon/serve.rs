//! The daemon's lifecycle: startup, the main loop, signals and configuration reloads.

mod dashboard;
mod data_leases;
mod lifecycle;
mod recovery;
mod requests;
mod restarts;
mod shutdown;
#[cfg(test)]
mod tests;

use crate::boot::{self, RunningMember};
use crate::config::{self, Config};
use crate::content::ClusterHandle;
use crate::host_lock::HostLock;
use crate::hub::{Hub, HubHandle, HubTask, StatusChannels};
use crate::main_requests::{REQUESTS_MAX, Request};
use crate::socket_activation::InheritedSockets;
use crate::socket_store::SocketStore;
use crate::{api_socket, logging, sd_notify};
use actix_web::dev::ServerHandle;
use data_leases::DataLeases;
use jaco_api::Membership;
use jaco_kit::{Branch, Clock, Supervisor, task};
use jaco_membership::{AddressFaults, AddressWatcher, Cluster, Exit, Host};
use jaco_membership_core::Life;
use jaco_model::WallMs;
use jaco_raft::{Disk, HostDisk, Space};
use jaco_reports::shown_settings;
use jaco_runtime::DriverHandle;
use shutdown::End;
use std::error::Error;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// Options that differ between a standalone daemon and the one embedded in `jaco up`.
#[derive(Debug)]
pub struct Options {
    /// The configuration file, read again on SIGHUP.
    pub file: Option<PathBuf>,
    /// Initialise a cluster with this name if there is none.
    pub init: Option<String>,
    /// Notified once the API is up.
    pub ready: Option<std::sync::mpsc::Sender<()>>,
    /// Stops the daemon when signalled or dropped.
    pub stop: Option<oneshot::Receiver<()>>,
    /// Handle SIGTERM, SIGINT and SIGHUP. False if the daemon shares its process.
    pub signals: bool,
    /// Open the peer port and the join API.
    pub opens_ports: bool,
    /// The binary from which the proxy is started.
    pub program: PathBuf,
}

impl Options {
    /// Returns the options of a daemon that runs in its own process.
    pub fn own_process(file: Option<PathBuf>) -> Options {
        Options {
            file,
            init: None,
            ready: None,
            stop: None,
            signals: true,
            opens_ports: true,
            // This is the running binary even after an upgrade has replaced its file.
            program: PathBuf::from("/proc/self/exe"),
        }
    }
}

/// Exit code of a daemon that could not start (`EX_SOFTWARE`).
const EXIT_START: u8 = 70;

/// Exit code that requests a restart (`EX_TEMPFAIL`), after a change of membership or of address.
const EXIT_RESTART: u8 = 75;

/// Interval between checks of the cluster's settings and the host's addresses.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs a daemon until a signal, a fatal error or `stop` ends it. Returns the exit code.
pub fn run(config: Config, options: Options) -> u8 {
    crate::hardening::protect_memory();
    if let Err(error) = jaco_kit::descriptors::raise_limit() {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let clock = Clock::new();
    let system = actix::System::new();
    let outcome = system.block_on(async move {
        let supervisor = Supervisor::new(clock);
        super::metrics::start(&config.metrics, &config.data_dir)?;
        serve(config, options, supervisor).await
    });
    crate::traces::flush();
    match outcome {
        Ok(End::Relaunch) if sd_notify::service_manager().is_none() => {
            let error = shutdown::relaunch();
            tracing::error!(%error, "cannot start the daemon again");
            EXIT_RESTART
        }
        Ok(end) => end.exit_code(),
        Err(error) => {
            logging::report(&*error);
            EXIT_START
        }
    }
}

/// The parts of a running daemon.
struct Daemon {
    host: Host,
    options: Options,
    supervisor: Supervisor,
    channels: StatusChannels,
    engine: Arc<OnceLock<DriverHandle>>,
    content: super::content::Content,
    api: jaco_api::Cluster,
    /// The queue of requests from the API threads and from local tasks.
    requests: mpsc::Sender<Request>,
    peer_requests: HubHandle,
    life: Life<RunningMember>,
    /// The cluster settings that were last applied.
    settings: config::Settings,
    /// Held once a member has started.
    host_lock: Option<HostLock>,
    sockets: Arc<SocketStore>,
    /// The server behind `dashboard.domain`, while it runs.
    dashboard: Option<ServerHandle>,
    /// The time at which raft has stopped for a full disk.
    disk_full_since: Option<WallMs>,
}

async fn serve(
    config: Config,
    mut options: Options,
    supervisor: Supervisor,
) -> Result<End, Box<dyn Error>> {
    let InheritedSockets { api, network } =
        if options.signals { InheritedSockets::take() } else { InheritedSockets::default() };
    let http = config.ingress.http_addr.clone();
    let systemd = sd_notify::start_store_writer()?;
    let mut signals = Signals::new()?;
    let (requests, inbox) = mpsc::channel(REQUESTS_MAX);
    let (peer_requests, peer_inbox) = HubHandle::new();
    let channels = StatusChannels::below(&config.data_dir);
    crate::traces::start(&config, &channels);
    channels.notify.send_replace(config.notify.clone());
    let engine = Arc::new(OnceLock::new());
    let opens_ports = options.opens_ports;
    let host =
        Host { config, version: jaco_release::VERSION, opens_ports, clock: supervisor.clock() };
    let hub = peer_requests.clone();
    let clock = host.clock;
    let cluster =
        ClusterHandle { channels: channels.clone(), requests: requests.clone(), hub, clock };
    let content = super::content::start(&host, &cluster, engine.clone());
    // The daemon of `jaco up` leaves no container behind.
    if options.signals {
        start_volume_keeper(content.volumes.clone());
    }
    start_inspect_tasks(&cluster, engine.clone());
    let stop = options.stop.take();
    let cluster =
        super::api_backend::cluster(cluster, content.clone(), &host, options.file.clone());
    channels.follows.set(jaco_follow::Driver::new(cluster.clone(), content.volumes.agents()));
    let settings = host.node_dir().settings();
    let mut daemon = Daemon {
        host,
        options,
        supervisor: supervisor.clone(),
        channels,
        engine,
        content,
        api: cluster.clone(),
        requests,
        peer_requests,
        life: Life::Uninitialized,
        host_lock: None,
        dashboard: None,
        disk_full_since: None,
        settings,
        sockets: Arc::new(SocketStore::new(http, systemd, network)),
    };
    jaco_membership::fence_if_duplicate(&daemon.host).await;
    daemon.inherit_dns_sockets().await;
    daemon.boot()?;
    let listener = api_socket::listen(&daemon.host.config, api)?;
    daemon.release_unused_ports().await;
    let server = jaco_api::serve(cluster.clone(), listener)?;
    let handle = api_socket::spawn_server("api", server);
    let metrics_server = start_metrics_server(&daemon.host.config, cluster)?;
    announce_ready(&mut daemon);
    let watchdog = sd_notify::watchdog(supervisor, daemon.channels.health.subscribe());
    let watchdog = task::spawn_local(task::essential(Branch::Root, "watchdog", watchdog));
    let end = daemon.run_main_loop(inbox, peer_inbox, &mut signals, stop).await;
    sd_notify::stopping();
    daemon.stop_serving(end, &handle).await;
    watchdog.abort();
    if let Some(metrics_server) = metrics_server {
        metrics_server.stop(false).await;
    }
    if let Life::Member(RunningMember { peer_server: Some(peer_server), .. }) = daemon.life {
        peer_server.stop().await;
    }
    tracing::info!("daemon has stopped");
    Ok(end)
}

fn announce_ready(daemon: &mut Daemon) {
    sd_notify::ready();
    tracing::info!(socket = %daemon.host.config.unix_socket.display(), "daemon is ready");
    if let Some(ready) = daemon.options.ready.take() {
        // The receiver may have timed out.
        let _ = ready.send(());
    }
}

fn start_volume_keeper(volumes: jaco_volumes::Volumes) {
    let keep = move || volumes.clone().keep_from_prunes();
    task::spawn_local(task::restarting(Branch::Node, "volume-keeper", keep));
}

fn start_inspect_tasks(cluster: &ClusterHandle, engine: Arc<OnceLock<DriverHandle>>) {
    let handle = cluster.clone();
    let take_back = move || jaco_inspect::take_back_data(handle.clone());
    task::spawn_local(task::restarting(Branch::Node, "returned-data", take_back));
    let handle = cluster.clone();
    let serve_runs = move || jaco_inspect::serve_runs(handle.clone(), engine.clone());
    task::spawn_local(task::restarting(Branch::Node, "runs", serve_runs));
    let handle = cluster.clone();
    let sample = move || crate::usage::sample(handle.channels.clone(), handle.clock);
    task::spawn_local(task::restarting(Branch::Node, "usage-sampler", sample));
}

/// Starts the metrics listener if one is configured.
fn start_metrics_server(
    config: &Config,
    cluster: jaco_api::Cluster,
) -> Result<Option<ServerHandle>, Box<dyn Error>> {
    let keys = &config.metrics;
    if !keys.enabled || keys.listen.is_empty() {
        return Ok(None);
    }
    let listener = match keys.listen.parse() {
        Ok(address) => jaco_peers::transport::listen(address)?,
        Err(_) => TcpListener::bind(&keys.listen)?,
    };
    let server = jaco_api::serve_metrics(cluster, listener)?;
    let handle = api_socket::spawn_server("metrics-server", server);
    tracing::info!(address = keys.listen, "metrics are served");
    Ok(Some(handle))
}

impl Daemon {
    fn member(&self) -> Option<&RunningMember> {
        self.life.member().ok()
    }

    /// The main loop. After a write fails on a full disk, the daemon exits
    /// only once there is space again. Until then containers, DNS and ingress run on the last
    /// state.
    async fn run_main_loop(
        &mut self,
        mut inbox: mpsc::Receiver<Request>,
        mut peer_inbox: mpsc::Receiver<HubTask>,
        signals: &mut Signals,
        stop: Option<oneshot::Receiver<()>>,
    ) -> End {
        let handles_signals = self.options.signals;
        let leases = DataLeases {
            hub: self.peer_requests.clone(),
            membership: self.channels.membership.subscribe(),
            volumes: self.content.volumes.clone(),
            run_dir: self.host.config.run_dir().to_owned(),
        };
        let Signals { terminate, interrupt, hangup } = signals;
        let stopped = until_stop(leases, handles_signals.then_some((terminate, interrupt)), stop);
        tokio::pin!(stopped);
        let mut fatal: Pin<Box<dyn Future<Output = u8>>> = Box::pin(self.supervisor.ended());
        let mut exit = self.channels.exit.subscribe();
        let mut moved = AddressWatcher::default();
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            tokio::select! {
                Some(request) = inbox.recv() => self.request(request),
                Some(task) = peer_inbox.recv() => {
                    if let Some(member) = self.member() {
                        task(&member.hub);
                    }
                }
                // The borrow must end here, or a second notice would block this thread.
                Some(why) = async { *exit.wait_for(Option::is_some).await.ok()? } => {
                    match why {
                        Exit::Removed => self.leave().await,
                        Exit::LeftBehind => drop(self.remove_containers().await),
                        Exit::Restart => return End::Exit(EXIT_RESTART),
                        Exit::AddressFound => return End::Relaunch,
                    }
                    return End::Removal;
                }
                _ = checks.tick() => {
                    self.on_settings_change();
                    self.reconcile_dashboard();
                    self.check_addresses();
                    if self.was_restored() {
                        tracing::info!("a backup was restored; exiting to start from it");
                        return End::Exit(EXIT_RESTART);
                    }
                    if let Some(address) = self.has_moved(&mut moved) {
                        tracing::warn!(address, "the host's address changed; exiting to restart");
                        return End::Exit(EXIT_RESTART);
                    }
                }
                code = &mut fatal => {
                    let dir = self.host.config.data_dir.clone();
                    let hub = self.member().map(|member| &member.hub);
                    if !hub.is_some_and(Hub::has_write_failed) || !is_full(&dir) {
                        return End::Exit(code);
                    }
                    tracing::error!("the disk is full: nothing is written until space is free");
                    self.disk_full_since = Some(self.wall_time());
                    fatal = Box::pin(async move {
                        while is_full(&dir) {
                            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
                        }
                        code
                    });
                }
                end = &mut stopped => return end,
                _ = hangup.recv(), if handles_signals => self.reload(),
            }
        }
    }

    /// Caches changed cluster settings and applies those that need no restart.
    fn on_settings_change(&mut self) {
        let is_member = matches!(*self.channels.membership.borrow(), Membership::Member { .. });
        let (Life::Member(member), true) = (&self.life, is_member) else { return };
        let state = member.hub.state();
        let settings = shown_settings(&state);
        if state.cluster.is_none() || settings == self.settings {
            return;
        }
        self.settings = settings;
        self.host.node_dir().store_settings(&self.settings);
        match config::load(self.options.file.as_deref(), &super::variables()) {
            Ok(loaded) => {
                member.hub.set_scheduling(boot::scheduling(&loaded.config));
                tracing::info!(settings = ?self.settings, "settings of the cluster changed");
            }
            Err(faults) => {
                tracing::error!(?faults, "cannot apply cluster settings: invalid configuration")
            }
        }
    }

    /// Passes the host's addresses to the member, and publishes a missing address or carrier.
    fn check_addresses(&self) {
        let faults = self.member().map(|member| member.hub.driver().check_addresses());
        let AddressFaults { missing, unplugged } = faults.unwrap_or_default();
        self.channels.unplugged.send_replace(unplugged);
        match (self.channels.missing_address.send_replace(missing), missing) {
            (None, Some(address)) => tracing::warn!(%address, "this node's address is missing"),
            (Some(address), None) => tracing::info!(%address, "this node's address has returned"),
            _ => {}
        }
    }

    /// Returns the address to which the configuration leads, if the member lacks a usable one.
    fn has_moved(&self, moved: &mut AddressWatcher) -> Option<String> {
        let options = &self.options;
        if !options.opens_ports || !options.signals {
            return None;
        }
        let member = self.member()?;
        moved.check(&self.host, member.hub.driver().addresses())
    }

    /// Reloads the log levels and the alert channels. An invalid file changes nothing.
    fn reload(&mut self) {
        sd_notify::reloading();
        match config::load(self.options.file.as_deref(), &super::variables()) {
            Ok(loaded) => {
                logging::set_levels(&loaded.config.log_level);
                if let Some(proxy) = &*self.channels.proxy.borrow() {
                    proxy.set_log_levels(loaded.config.log_level.clone());
                }
                self.host.config.log_level = loaded.config.log_level;
                self.channels.notify.send_replace(loaded.config.notify);
                if let Some(member) = self.member() {
                    member.hub.announce_channels();
                }
                tracing::info!("log_level and notify were reloaded; other keys need a restart");
            }
            Err(faults) => {
                for fault in faults {
                    tracing::error!(fault, "configuration not reloaded");
                }
            }
        }
        sd_notify::ready();
    }
}

/// Completes when the daemon has been asked to stop, and its leased groups and the entry are ready
/// for that. `signals` are SIGTERM and SIGINT.
async fn until_stop(
    leases: DataLeases,
    signals: Option<(&mut Signal, &mut Signal)>,
    stop: Option<oneshot::Receiver<()>>,
) -> End {
    let requested = async {
        match stop {
            // A sender that is dropped means stop as well.
            Some(stop) => drop(stop.await),
            None => std::future::pending().await,
        }
    };
    let hand_over = shutdown::hand_over_entry(&leases.hub);
    let Some((terminate, interrupt)) = signals else {
        requested.await;
        hand_over.await;
        return End::Stop;
    };
    tokio::select! {
        never = leases.watch_installations() => match never {},
        () = requested => {}
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {
            let cause = data_leases::sigterm_cause().await;
            let stop_groups = leases.stop_unless_restarted(cause);
            return shutdown::prepare(End::after_sigterm(cause), stop_groups, hand_over).await;
        }
    }
    shutdown::prepare(End::Stop, leases.stop(), hand_over).await
}

/// Interval between checks of a full disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

fn is_full(data_dir: &Path) -> bool {
    HostDisk.space(data_dir).is_ok_and(Space::is_full)
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }
}
