//! Executes the core's effects against the engine and delivers their results as inputs.

use crate::engine::Engine;
use crate::files::{Content, Files};
use crate::hold::Holds;
use crate::image::{ImageSources, ImageUser, PullTable, WantedImage};
use crate::jobs::attached_run::Clients;
use crate::jobs::background_exec;
use crate::jobs::commands::{CommandGuard, Commands};
use crate::jobs::terminal::TerminalSize;
use crate::kept_logs::LogStore;
use crate::lease_watchdog::Watchdog;
use crate::observe::first_listing::FirstListing;
use crate::observe::logs::{LogQuery, LogStream};
use crate::observe::meters::{self, Request};
use crate::observe::saved_logs::SavedLogs;
use crate::private_output;
use crate::probe::{ping_postgres, probe, probe_by_command};
use crate::process::Process;
use crate::processes;
use crate::traffic::port_trial::try_ports;
use crate::watch::{Deliver, watch};
use jaco_kit::{Branch, task};
use jaco_model::spec::{FileMount, ProbeCheck};
use jaco_model::{ClusterId, DeploymentName, ErrorCode, Fault, InstanceId, Millis};
use jaco_runtime_core::{Connections, Effect, EngineFault, Input, PullFault, PullReason};
use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The longest wait of a request for the first connection. It is shorter than the calls of peers.
const FIRST_CONNECTION_WITHIN: Duration = Duration::from_secs(3);

/// Configuration of the engine driver.
#[derive(Clone, Debug)]
pub struct EngineConfig {
    /// `unix:///path/to/docker.sock`.
    pub docker_host: String,
    /// Directory for files that are mounted into containers, created on demand. The engine must see
    /// it under the same path.
    pub files: PathBuf,
    /// The directory of the [`Watchdog`], which ends the holds of a dead daemon, and of the
    /// records of commands.
    pub run_dir: PathBuf,
    /// The source of project files, configs and secrets.
    pub content: Option<Arc<dyn Content>>,
    /// The source of credentials, and of images from other nodes.
    pub images: Option<Arc<dyn ImageSources>>,
}

/// A function that is called with the result of one operation.
pub type Observer = Box<dyn FnOnce(&Input) + Send>;

/// A handle to a running driver. Dropping the last clone stops watching the engine; operations in
/// flight still complete.
#[derive(Clone)]
pub struct DriverHandle {
    inner: Arc<Inner>,
    runtime: Handle,
    _watch: Arc<task::AbortOnDrop>,
}

impl DriverHandle {
    /// Starts to watch the engine. Inputs go to `deliver`, which must not block.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn spawn(
        config: EngineConfig,
        cluster_id: &ClusterId,
        deliver: impl Fn(Input) + Send + Sync + 'static,
    ) -> DriverHandle {
        let runtime = Handle::current();
        let deliver: Deliver = Arc::new(move |input| {
            meters::record(&input);
            deliver(input);
        });
        let files = Files { directory: config.files.clone(), content: config.content.clone() };
        let (current, engine) = tokio::sync::watch::channel(None);
        let cluster_id = cluster_id.as_str().to_owned();
        let socket = PathBuf::from(config.docker_host.trim_start_matches("unix://"));
        let watchdog = Watchdog::new(&config.run_dir, &config.docker_host);
        let holds = Holds::start(cluster_id.clone(), watchdog, deliver.clone());
        let host = config.docker_host.clone();
        let cluster = cluster_id.clone();
        let events = deliver.clone();
        let watch = runtime.spawn(task::restarting(Branch::Node, "engine-watch", move || {
            watch(host.clone(), cluster.clone(), current.clone(), events.clone())
        }));
        let watch = Arc::new(task::AbortOnDrop::of(&watch));
        let inner = Inner {
            engine,
            socket,
            pulls: PullTable::new(config.images.clone()),
            log_store: LogStore::new(config.files.join(LogStore::DIRECTORY)),
            config,
            cluster_id,
            cut_inputs: files.noted_inputs(),
            files,
            clients: Clients::default(),
            commands: Commands::default(),
            first_listing: FirstListing::default(),
            holds,
            deliver,
        };
        DriverHandle { inner: Arc::new(inner), runtime, _watch: watch }
    }

    /// Runs a probe's command in a container.
    pub(crate) async fn probe(
        &self,
        command: ProbeCheck,
        timeout: Millis,
        container: &str,
    ) -> Result<(), String> {
        self.inner.probe("", command, timeout, container).await
    }

    /// Executes an effect in the background. An operation's result arrives as exactly one input.
    ///
    /// Operations that are not meant for the engine fail.
    pub fn run(&self, effect: Effect) {
        self.run_observed(effect, None);
    }

    /// Like [`DriverHandle::run`], and shows the result to `observer` before it is delivered.
    pub fn run_observed(&self, effect: Effect, observer: Option<Observer>) {
        // Not in a task, because notices must keep their order.
        if let Effect::NotifyHolder { hold, notice } = effect {
            return self.inner.holds.notify(hold, notice);
        }
        let inner = self.inner.clone();
        self.runtime.spawn(task::operation(async move {
            let request = Request::of(&effect);
            if let Some(input) = inner.execute(effect).await {
                request.record(&input);
                if let Some(observer) = observer {
                    observer(&input);
                }
                (inner.deliver)(input);
            }
        }));
    }

    /// The engine connection, or `None` while the engine is down.
    pub fn engine(&self) -> Option<Engine> {
        self.inner.engine.borrow().clone()
    }

    /// Like [`DriverHandle::engine`], but waits for the result of the first attempt to connect. A
    /// request that reaches a new daemon would otherwise blame an engine that is up.
    pub async fn connected_engine(&self) -> Option<Engine> {
        // The original receiver marks nothing as seen, so any result so far counts as a change.
        let mut connection = self.inner.engine.clone();
        let _ = tokio::time::timeout(FIRST_CONNECTION_WITHIN, connection.changed()).await;
        self.engine()
    }

    /// The last log lines of an instance whose container was removed, if they are still kept, and
    /// whether the log had more.
    pub async fn last_lines(
        &self,
        instance: &InstanceId,
        query: &LogQuery,
    ) -> Option<(LogStream, bool)> {
        self.saved_logs().read(&instance.to_string(), query).await
    }

    /// The whole logs of removed containers.
    pub fn log_store(&self) -> &LogStore {
        &self.inner.log_store
    }

    /// Removes the saved logs of all runs but those of these instances.
    pub async fn retain_run_logs(&self, kept: BTreeSet<InstanceId>) {
        self.saved_logs().retain_runs(kept).await;
    }

    pub(crate) fn config(&self) -> &EngineConfig {
        &self.inner.config
    }

    pub(crate) fn holds(&self) -> &Arc<Holds> {
        &self.inner.holds
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    pub(crate) fn saved_logs(&self) -> SavedLogs {
        self.inner.files.saved_logs()
    }

    /// Lets an attached run start, and returns its process. Returns `None` if another client waits
    /// for it. Never completes for a run that fails to start.
    pub async fn attach(
        &self,
        instance: &InstanceId,
        terminal: Option<TerminalSize>,
    ) -> Option<Process> {
        self.inner.clients.wait(instance, terminal, &self.inner.deliver).await
    }

    /// Announces a command in the container with this id, which its owner ends before a stop.
    pub fn guard_command(&self, container: &str) -> CommandGuard {
        self.inner.commands.guard(container)
    }

    /// Narrows `query` to the last run of a container that has ended.
    pub async fn ended_run(&self, engine: &Engine, container: &str, query: LogQuery) -> LogQuery {
        engine.ended_run(container, &self.inner.files, query).await
    }

    /// Gets an image as a replica of the deployment would.
    pub async fn pull_ahead(
        &self,
        deployment: DeploymentName,
        image: WantedImage,
    ) -> Result<(), PullFault> {
        let inner = self.inner.clone();
        // Others may share the pull, so it outlasts its caller.
        let pull = async move { inner.pull(&ImageUser::Deployment(deployment), image).await };
        let pulled = self.runtime.spawn(task::awaited("pull-ahead", pull)).await;
        pulled.map_err(|error| PullFault::new(PullReason::Network, error.to_string()))?
    }

    pub fn first_listing(&self) -> &FirstListing {
        &self.inner.first_listing
    }

    pub(crate) fn files(&self) -> &Files {
        &self.inner.files
    }

    /// The pulls in progress.
    pub fn pulls(&self) -> &PullTable {
        &self.inner.pulls
    }
}

impl fmt::Debug for DriverHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverHandle").field("engine", &self.engine()).finish_non_exhaustive()
    }
}

struct Inner {
    engine: tokio::sync::watch::Receiver<Option<Engine>>,
    socket: PathBuf,
    pulls: PullTable,
    config: EngineConfig,
    cluster_id: String,
    /// The runs whose input an earlier daemon has left open.
    cut_inputs: Vec<InstanceId>,
    files: Files,
    log_store: LogStore,
    clients: Clients,
    commands: Commands,
    first_listing: FirstListing,
    holds: Arc<Holds>,
    deliver: Deliver,
}

impl Inner {
    #[expect(clippy::too_many_lines, reason = "one short arm for each effect")]
    async fn execute(&self, effect: Effect) -> Option<Input> {
        Some(match effect {
            Effect::LocalAddresses(_)
            | Effect::SetKillList(_)
            | Effect::AmendKillList(_)
            | Effect::NotifyHolder { .. } => {
                return None;
            }
            Effect::LogExpiredLease(instance) => {
                let cause = "no majority has confirmed in time that this node is up";
                tracing::warn!(%instance, cause, "stopping an instance whose lease has expired");
                return None;
            }
            Effect::RenewLease { op } => Input::LeaseRenewed { op, is_current: false },
            Effect::Quiesce { op, .. } => Input::Quiesced { op, answers: Default::default() },
            Effect::Propose { op, .. } => Input::Proposed { op, result: Err(misrouted()) },
            Effect::Observe { op } => {
                // Not at the driver's start, because a mailbox without a core drops its inputs.
                self.cut_inputs.iter().for_each(|id| (self.deliver)(Input::InputCut(id.clone())));
                self.holds.remind_core();
                let request = async { self.engine("observe")?.observe(&self.cluster_id).await };
                let mut result = request.await;
                if let Ok(found) = &mut result {
                    private_output::hide_in_health(&self.files, &mut found.containers).await;
                    self.first_listing.offer(&found.containers);
                }
                Input::Observed { op, result }
            }
            Effect::FindProcesses { op, containers } => Input::ProcessesFound {
                op,
                result: processes::find(containers, &self.socket).await,
            },
            Effect::Terminate { op, container, by_force } => {
                Input::Finished { op, result: processes::terminate(&container, by_force) }
            }
            Effect::Pull { op, instance, image, policy, platform } => {
                let image = WantedImage { pin: image, policy, platform };
                Input::Pulled { op, result: self.pull(&ImageUser::Instance(instance), image).await }
            }
            Effect::EnsureNetwork { op, plan } => {
                let request = async { self.engine("create network")?.ensure_network(&plan).await };
                Input::Finished { op, result: request.await }
            }
            Effect::EnsureVolume { op, plan } => {
                let request = async { self.engine("create volume")?.ensure_volume(&plan).await };
                Input::Finished { op, result: request.await }
            }
            Effect::Create { op, plan } => {
                let request = async {
                    self.engine("create")?.create(&plan, &self.files, &self.clients).await
                };
                Input::Created { op, result: request.await }
            }
            Effect::ListWriters { op, container } => {
                let request = async {
                    self.engine("list")?.writers(&self.cluster_id, Some(&container)).await
                };
                Input::WritersListed { op, result: request.await }
            }
            Effect::Start { op, container, files, directories } => {
                Input::Finished { op, result: self.start(&container, &files, &directories).await }
            }
            Effect::EndCommands { op, container, grace } => {
                self.commands.end(&container, grace.std()).await;
                background_exec::end_recorded(&self.config.run_dir, &container, grace.std()).await;
                Input::Finished { op, result: Ok(()) }
            }
            Effect::Stop { op, container, grace, recipients } => {
                let request = async {
                    self.engine("stop")?.stop_once(&container, grace, recipients, &self.files).await
                };
                Input::Finished { op, result: request.await }
            }
            Effect::Remove { op, container } => {
                let request = async {
                    self.engine("remove")?.remove(&container, &self.files, &self.log_store).await
                };
                Input::Finished { op, result: request.await }
            }
            Effect::Inspect { op, container } => {
                let request = async { self.engine("inspect")?.inspect(&container).await };
                let mut result = request.await;
                if let Ok(found) = &mut result {
                    private_output::hide_in_health(&self.files, found.as_mut_slice()).await;
                }
                Input::Inspected { op, result }
            }
            Effect::Exec { op, instance, container, hook, timeout } => {
                let request = async {
                    let engine = self.engine("exec")?;
                    engine.cutting_copies(&container, engine.exec(&container, &hook, timeout)).await
                };
                let mut result = contain("exec", request).await;
                let output = match &mut result {
                    Ok(outcome) => &mut outcome.output,
                    Err(fault) => &mut fault.reason,
                };
                *output = private_output::hide(&self.files, &instance, output).await;
                Input::Executed { op, result }
            }
            Effect::Probe { op, instance, address, check, timeout, container } => {
                let probed = task::attempt(self.probe(&address, check, timeout, &container)).await;
                let mut result = probed.unwrap_or_else(|bug| Err(bug.to_string()));
                if let Err(output) = &mut result {
                    *output = private_output::hide(&self.files, &instance, output).await;
                }
                Input::Probed { op, result }
            }
            Effect::CountConnections { op, container, ports, from, outside } => {
                let is_outside = |peer: Ipv4Addr| outside.is_some_and(|pool| !pool.contains(&peer));
                let request = self.count_connections(&container, &ports, &from, is_outside);
                Input::Counted { op, result: contain("count connections", request).await }
            }
            Effect::ListPorts { op, container } => {
                let request = async { self.engine("list ports")?.open_ports(&container).await };
                Input::PortsListed { op, result: contain("list ports", request).await }
            }
            Effect::TryPorts { op, container, address, ports } => {
                let listeners = async { self.engine("list ports")?.listeners(&container).await };
                let trial = task::attempt(try_ports(&address, &ports, listeners)).await;
                Input::PortsTried { op, trial: trial.unwrap_or_default() }
            }
            Effect::PingPostgres { op, address, port } => {
                Input::Probed { op, result: ping_postgres(&address, port).await }
            }
            Effect::RemoveNetwork { op, name } => {
                let removed = async { self.engine("remove network")?.remove_network(&name).await };
                Input::Finished { op, result: removed.await }
            }
            Effect::RemoveVolume { op, name } => {
                let removed = async { self.engine("remove volume")?.remove_volume(&name).await };
                Input::Finished { op, result: removed.await }
            }
        })
    }

    async fn count_connections(
        &self,
        container: &str,
        ports: &BTreeSet<u16>,
        from: &BTreeSet<Ipv4Addr>,
        is_outside: impl Fn(Ipv4Addr) -> bool,
    ) -> Result<Connections, EngineFault> {
        let is_client =
            |peer: Ipv4Addr| from.contains(&peer) || !peer.is_loopback() && is_outside(peer);
        self.engine("count connections")?.connections(container, ports, is_client).await
    }

    async fn start(
        &self,
        container: &str,
        files: &[(DeploymentName, FileMount)],
        directories: &[String],
    ) -> Result<(), EngineFault> {
        crate::data::copies::require_directories(directories).await?;
        for (deployment, file) in files {
            let shift = self.engine("start")?.id_shift(container).await?;
            self.files.unpack(deployment, file, shift).await?;
        }
        let engine = self.engine(EngineFault::CONNECT)?;
        engine.start(container, &self.files, &self.clients, &self.deliver).await
    }

    async fn pull(&self, user: &ImageUser, image: WantedImage) -> Result<(), PullFault> {
        let engine = self
            .engine("pull")
            .map_err(|fault| PullFault::new(PullReason::Network, fault.reason))?;
        self.pulls.pull(&engine, user, image).await
    }

    async fn probe(
        &self,
        address: &str,
        check: ProbeCheck,
        timeout: Millis,
        container: &str,
    ) -> Result<(), String> {
        let ProbeCheck::Exec { command } = check else {
            let Err(failure) = probe(address, &check, timeout).await else { return Ok(()) };
            let listeners = async { self.engine("list ports")?.listeners(container).await };
            return Err(failure.explain(listeners).await);
        };
        let engine = self.engine("exec").map_err(|fault| fault.reason)?;
        probe_by_command(&engine, container, command, timeout).await
    }

    /// Returns the engine connection, or a retryable error for `op`.
    fn engine(&self, op: &'static str) -> Result<Engine, EngineFault> {
        self.engine.borrow().clone().ok_or_else(|| EngineFault {
            op,
            reason: "Docker Engine does not answer".to_owned(),
            retry: true,
        })
    }
}

/// The fault of a request while [`DriverHandle::engine`] is `None`.
pub fn engine_unavailable() -> Fault {
    Fault::new(ErrorCode::DockerError, "the Docker Engine does not answer")
        .with_engine_operation(EngineFault::CONNECT)
}

fn misrouted() -> Fault {
    Fault::new(ErrorCode::Internal, "a proposal was routed to the engine driver")
}

/// Turns the panic of a request that reads what a container has produced into a failure.
async fn contain<T>(
    op: &'static str,
    request: impl Future<Output = Result<T, EngineFault>>,
) -> Result<T, EngineFault> {
    let failed =
        |bug: task::Panicked| Err(EngineFault { op, reason: bug.to_string(), retry: true });
    task::attempt(request).await.unwrap_or_else(failed)
}
