//! The daemon's life: start, serve, stop.

mod requests;
mod stop;

use requests::EXIT_AGAIN;

use crate::daemon::backend::{DaemonBackend, REQUESTS_MAX, Request};
use crate::daemon::boot::{self, Frame, Running};
use crate::daemon::config::{self, Config, SettingsFile};
use crate::daemon::hub::{Boards, Hub};
use crate::daemon::identity::{Fence, RosterFile};
use crate::daemon::moved::{self, Moved};
use crate::daemon::network::{PEER_REQUESTS_MAX, PeerRequest};
use crate::daemon::passed::Passed;
use crate::daemon::renew::{self, Renewal};
use crate::daemon::sole::Claim;
use crate::daemon::{alone, cluster, init, logging, notify, socket};
use actix_web::dev::ServerHandle;
use jaco_api::Membership;
use jaco_kit::{Clock, Supervisor};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_raft::{Disk, HostDisk, Space};
use jaco_runtime::DriverHandle;
use std::error::Error;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// What differs between a daemon under systemd and one inside `jaco up`.
pub(crate) struct Options {
    /// The configuration file, read again on SIGHUP.
    pub(crate) file: Option<PathBuf>,
    /// Make a cluster of this name when there is none yet.
    pub(crate) init: Option<String>,
    /// Told once the API answers.
    pub(crate) ready: Option<std::sync::mpsc::Sender<()>>,
    /// Ends the daemon.
    pub(crate) stop: Option<oneshot::Receiver<()>>,
    /// Whether SIGTERM and SIGINT end the daemon; not when it shares a process.
    pub(crate) signals: bool,
    /// Whether it opens ports for other members and for nodes that join.
    pub(crate) listens: bool,
}

impl Options {
    /// A daemon that has its process to itself.
    pub(crate) fn alone(file: Option<PathBuf>) -> Options {
        Options { file, init: None, ready: None, stop: None, signals: true, listens: true }
    }
}

/// Exit code of a daemon that could not start (`EX_SOFTWARE`).
const EXIT_START: u8 = 70;

/// Runs a daemon until a signal, a broken disk or `stop` ends it; gives the exit code.
pub(crate) fn run(config: Config, options: Options) -> u8 {
    let clock = Clock::new();
    let system = actix::System::new();
    let outcome = system.block_on(async move {
        let supervisor = Supervisor::new(clock);
        logging::hook_panics(supervisor.recorder().clone());
        serve(config, options, supervisor).await
    });
    match outcome {
        Ok(code) => code,
        Err(error) => {
            logging::report(&*error);
            EXIT_START
        }
    }
}

/// The parts of a running daemon.
struct Daemon {
    config: Config,
    options: Options,
    supervisor: Supervisor,
    boards: Boards,
    engine: Arc<OnceLock<DriverHandle>>,
    content: super::content::Content,
    /// Where the API's threads and tasks of this one send what they want.
    requests: mpsc::Sender<Request>,
    /// Where peers' requests go.
    peer_requests: mpsc::Sender<PeerRequest>,
    member: Option<Running>,
    /// The cluster's settings that are in force.
    settings: config::Settings,
    /// This host, once there is a member.
    claim: Option<Claim>,
    /// Sockets from before, until they are in use.
    passed: Passed,
    /// A join or rejoin is under way.
    is_joining: bool,
    renewal: Option<JoinHandle<()>>,
}

async fn serve(
    config: Config,
    mut options: Options,
    supervisor: Supervisor,
) -> Result<u8, Box<dyn Error>> {
    let mut signals = Signals::new()?;
    let (requests, inbox) = mpsc::channel(REQUESTS_MAX);
    let (peer_requests, peer_inbox) = mpsc::channel(PEER_REQUESTS_MAX);
    let boards = Boards::default();
    let engine = Arc::new(OnceLock::new());
    let content = super::content::start(&config, &boards, &requests, engine.clone());
    let stop = options.stop.take();
    let ready = options.ready.take();
    let backend = DaemonBackend::new(
        requests.clone(),
        boards.clone(),
        engine.clone(),
        content.clone(),
        supervisor.clock(),
        &config,
        options.file.clone(),
    );
    let settings = SettingsFile::of(&config.data_dir).read();
    let mut daemon = Daemon {
        config,
        options,
        supervisor: supervisor.clone(),
        boards,
        engine,
        content,
        requests,
        peer_requests,
        member: None,
        claim: None,
        settings,
        passed: Passed::default(),
        is_joining: false,
        renewal: None,
    };
    if daemon.options.signals {
        daemon.passed = Passed::take();
    }
    let api = daemon.passed.api.take();
    daemon.boot()?;
    if daemon.member.is_none() {
        daemon.passed.keep_doors(|_| false);
    }
    let listener = socket::listen(&daemon.config, api)?;
    let backend = Arc::new(backend);
    let server = jaco_api::serve(backend.clone(), listener)?;
    let handle = server.handle();
    actix::spawn(server);
    let scraped = for_scrapers(&daemon.config, backend)?;
    notify::ready();
    tracing::info!(socket = %daemon.config.unix_socket.display(), "daemon is ready");
    if let Some(ready) = ready {
        // Whoever waited may have gone.
        let _ = ready.send(());
    }
    let watchdog = actix::spawn(notify::watchdog());
    let code = daemon.work(inbox, peer_inbox, &mut signals, stop).await;
    notify::stopping();
    tokio::join!(daemon.hand_over(code), daemon.close_doors(code));
    supervisor.shutting_down();
    watchdog.abort();
    handle.stop(true).await;
    if let Some(scraped) = scraped {
        scraped.stop(false).await;
    }
    if let Some(network) = daemon.member.take().and_then(|member| member.network) {
        network.stop().await;
    }
    tracing::info!("daemon has stopped");
    Ok(code)
}

/// The listener for scrapers, if there is to be one.
fn for_scrapers(
    config: &Config,
    backend: Arc<DaemonBackend>,
) -> Result<Option<ServerHandle>, Box<dyn Error>> {
    let keys = &config.metrics;
    if !keys.enabled || keys.listen.is_empty() {
        return Ok(None);
    }
    let server = jaco_api::serve_metrics(backend, TcpListener::bind(&keys.listen)?)?;
    let handle = server.handle();
    actix::spawn(server);
    tracing::info!(address = keys.listen, "metrics are served");
    Ok(Some(handle))
}

impl Daemon {
    /// Starts the member that the data directory holds, or begins one if asked to.
    fn boot(&mut self) -> Result<(), boot::Error> {
        if let Some(fence) = RosterFile::of(&self.config.data_dir).fenced() {
            self.stay_out(fence);
            return Ok(());
        }
        let opened = match boot::open(&self.config) {
            Ok(opened) => opened,
            Err(error) => {
                if let Some(fault) = self.way_out(&error) {
                    tracing::error!(%fault, "this node's log cannot be used");
                    self.boards.membership.send_replace(Membership::Failed(fault));
                    return Ok(());
                }
                if matches!(&error, boot::Error::Store(error) if is_broken(error)) {
                    let advice = "restore it from a copy, or move it away and begin again";
                    tracing::error!(advice, "the data directory cannot be used");
                }
                return Err(error);
            }
        };
        let alone = !self.options.listens;
        let store = match (opened, &self.options.init) {
            (Some(store), _) => store,
            (None, Some(name)) => {
                let clock = self.supervisor.clock();
                init::begin(&self.config, &clock, Some(name.clone()), alone)?.store
            }
            (None, None) => {
                tracing::info!("this node is not in a cluster yet; run `jaco cluster init`");
                return Ok(());
            }
        };
        self.start(store)
    }

    /// Serves no state, since that on the disk is wrong. An older copy is nobody's mistake to look
    /// into, so such a node joins again by itself.
    fn stay_out(&self, fence: Fence) {
        let (code, index, message, hint) = match fence {
            Fence::Diverged(index) => (
                ErrorCode::StateDivergence,
                index,
                "most members have another state than this node",
                "jaco node rejoin",
            ),
            Fence::OldCopy(index) => (
                ErrorCode::StorageFailed,
                index,
                "this node's log is an older copy without what it had acknowledged",
                "wait: the node joins again by itself",
            ),
        };
        tracing::error!(index, reason = message, "this node is fenced");
        let fault = Fault::new(code, format!("{message} at index {index}"))
            .with("host", init::node_name(&self.config))
            .with("index", index)
            .with("hint", hint);
        self.boards.membership.send_replace(Membership::Failed(fault));
        if code == ErrorCode::StorageFailed {
            actix::spawn(requests::rejoin_until_done(self.requests.clone()));
        }
    }

    /// The advice about data that this daemon cannot start from, if users can do something
    /// about it: others have the same, or a snapshot has most of it, or a newer version reads it.
    fn way_out(&self, error: &boot::Error) -> Option<Fault> {
        let boot::Error::Store(error) = error else { return None };
        let text = logging::chain(error);
        let host = init::node_name(&self.config);
        if let jaco_raft::Error::NeedsNewer { found, .. } = error {
            let fault = Fault::new(ErrorCode::VersionSkew, text)
                .with("host", host)
                .with("have", crate::version::VERSION)
                .with("need", format!("a version that reads format {found}"))
                .with("hint", "install the newer version again; nothing was changed");
            return Some(fault);
        }
        if !is_broken(error) {
            return None;
        }
        let fault = |text| {
            let fault = Fault::new(ErrorCode::StorageFailed, text).with("host", host);
            fault.with("hint", "jaco node rejoin")
        };
        if boot::known_peers(&self.config, "").len() > 1 {
            return Some(fault(text));
        }
        // `jaco up` ends with the first fault, so nobody could ask it to rejoin.
        let is_lone = self.options.listens && alone::is_alone(&self.config);
        let at = alone::newest_snapshot(&self.config).filter(|_| is_lone)?;
        let message = format!(
            "{text}; `jaco node rejoin` goes on from the state of {at}: what was changed after it is \
             lost, and containers that came later are removed"
        );
        Some(fault(message).with("snapshot_at", at))
    }

    /// Runs the member whose store is open.
    fn start(&mut self, store: (jaco_raft::Store, jaco_raft::Loaded)) -> Result<(), boot::Error> {
        if self.claim.is_none() {
            self.claim = Some(Claim::take()?);
        }
        let frame = Frame {
            config: &self.config,
            supervisor: &self.supervisor,
            boards: &self.boards,
            engine: &self.engine,
            content: &self.content,
            requests: &self.peer_requests,
            listens: self.options.listens,
        };
        let running = boot::start(&frame, store, std::mem::take(&mut self.passed))?;
        self.member = Some(running);
        self.watch_certificate();
        if self.options.listens {
            self.adopt_trust();
        }
        Ok(())
    }

    /// Renews the certificate of a member that has one.
    fn watch_certificate(&mut self) {
        let Some(member) = &self.member else { return };
        let Some(network) = &member.network else { return };
        let renewal = Renewal {
            hub: member.hub.clone(),
            membership: self.boards.membership.subscribe(),
            node: NodeId::new(member.marker.node_id.clone()),
            identity: network.identity.clone(),
            data_dir: self.config.data_dir.clone(),
            spread: member.marker.raft_id % 101,
        };
        if let Some(old) = self.renewal.replace(actix::spawn(renew::watch(renewal))) {
            old.abort();
        }
    }

    /// A cluster that was begun before nodes could join gets its authority once somebody leads it.
    fn adopt_trust(&self) {
        let Some(member) = self.member.as_ref().filter(|member| member.network.is_none()) else {
            return;
        };
        let (hub, requests) = (member.hub.clone(), self.requests.clone());
        let node = NodeId::new(member.marker.node_id.clone());
        let mut membership = self.boards.membership.subscribe();
        actix::spawn(async move {
            let leads = |seen: &Membership| matches!(seen, Membership::Member { node, leader } if leader.as_ref() == Some(node));
            if membership.wait_for(leads).await.is_err() || hub.state().nodes.len() != 1 {
                return;
            }
            match cluster::establish_trust(&hub, &node).await {
                // The daemon that ends does not need its ports any more.
                Ok(files) => drop(requests.send(Request::OpenPorts(files)).await),
                Err(fault) => tracing::warn!(%fault, "no certificates for this cluster"),
            }
        });
    }

    /// Serves requests of the API's threads until something ends the daemon. A full disk ends it
    /// only when there is room again: until then containers, names, routes and ports go on from the
    /// last state.
    async fn work(
        &mut self,
        mut inbox: mpsc::Receiver<Request>,
        mut peer_inbox: mpsc::Receiver<PeerRequest>,
        signals: &mut Signals,
        stop: Option<oneshot::Receiver<()>>,
    ) -> u8 {
        let stopped = async {
            match stop {
                // A sender that is dropped means stop as well.
                Some(stop) => drop(stop.await),
                None => std::future::pending().await,
            }
        };
        tokio::pin!(stopped);
        let mut broken: Pin<Box<dyn Future<Output = u8>>> = Box::pin(self.supervisor.ended());
        let mut removed = self.boards.removed.subscribe();
        let listens = self.options.signals;
        let mut moved = Moved::default();
        let mut look = tokio::time::interval(moved::LOOK_EVERY);
        loop {
            tokio::select! {
                Some(request) = inbox.recv() => self.request(request),
                Some(request) = peer_inbox.recv() => {
                    if let Some(code) = self.peer_request(request).await {
                        return code;
                    }
                }
                Ok(_) = removed.wait_for(|removed| *removed) => {
                    self.leave().await;
                    return EXIT_AGAIN;
                }
                _ = look.tick() => {
                    self.follow_settings();
                    if let Some(address) = self.has_moved(&mut moved) {
                        tracing::warn!(address, "this host has another address: the daemon ends to start again");
                        return EXIT_AGAIN;
                    }
                }
                code = &mut broken => {
                    let dir = self.config.data_dir.clone();
                    let hub = self.member.as_ref().map(|member| &member.hub);
                    if !hub.is_some_and(Hub::is_unwritten) || !is_full(&dir) {
                        return code;
                    }
                    tracing::error!("the disk is full: nothing is written until there is room");
                    broken = Box::pin(async move {
                        while is_full(&dir) {
                            tokio::time::sleep(LOOK_FOR_ROOM).await;
                        }
                        code
                    });
                }
                () = &mut stopped => return 0,
                _ = signals.terminate.recv(), if listens => return 0,
                _ = signals.interrupt.recv(), if listens => return 0,
                _ = signals.hangup.recv(), if listens => self.reload(),
            }
        }
    }

    /// Takes over what the cluster decided meanwhile, as far as that needs no new start.
    fn follow_settings(&mut self) {
        let is_member = matches!(*self.boards.membership.borrow(), Membership::Member { .. });
        let Some(member) = self.member.as_ref().filter(|_| is_member) else { return };
        let Some(cluster) = member.hub.state().cluster.clone() else { return };
        if cluster.settings == self.settings {
            return;
        }
        self.settings.clone_from(&cluster.settings);
        SettingsFile::of(&self.config.data_dir).write(&self.settings);
        match config::load(self.options.file.as_deref(), &super::variables()) {
            Ok(loaded) => {
                member.hub.set_scheduling(boot::scheduling(&loaded.config));
                tracing::info!(settings = ?self.settings, "settings of the cluster changed");
            }
            Err(faults) => {
                tracing::error!(?faults, "settings of the cluster wait for a configuration")
            }
        }
    }

    /// The new address of a member whose host has another one than it listens on.
    fn has_moved(&self, moved: &mut Moved) -> Option<String> {
        let options = &self.options;
        let member = self.member.as_ref().filter(|_| options.listens && options.signals)?;
        moved.look(&self.config, member.network.as_ref().map(|network| &network.addresses))
    }

    /// Reads the configuration again. What needs a restart is said; a fault changes nothing.
    fn reload(&mut self) {
        notify::reloading();
        match config::load(self.options.file.as_deref(), &super::variables()) {
            Ok(loaded) => {
                logging::set_levels(&loaded.config);
                self.config.log_level = loaded.config.log_level;
                tracing::info!("log levels were read again; other keys need a restart");
            }
            Err(faults) => {
                for fault in faults {
                    tracing::error!(fault, "configuration not reloaded");
                }
            }
        }
        notify::ready();
    }
}

/// The pause between looks at a full disk.
const LOOK_FOR_ROOM: Duration = Duration::from_secs(5);

/// Says that there is no room where the log is.
fn is_full(data_dir: &Path) -> bool {
    HostDisk.space(data_dir).is_ok_and(Space::is_full)
}

/// Whether what is on the disk does not fit together.
fn is_broken(error: &jaco_raft::Error) -> bool {
    use jaco_raft::Error;
    matches!(error, Error::StorageCorrupt { .. } | Error::StorageIncomplete { .. })
}

/// The signals a daemon listens to.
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
