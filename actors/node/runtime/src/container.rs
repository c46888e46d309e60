//! Containers: list, inspect, create, start, stop, remove.

use crate::confinement::Confinement;
use crate::create::{CreateRequest, ImageDefaults, create_request, whole_seconds};
use crate::data::copies::{require_directories, require_primary_mounts};
use crate::early_stop::EarlyStop;
use crate::engine::{Engine, cluster_filter};
use crate::error::{fault, ignore_not_found, is_not_found, status};
use crate::files::Files;
use crate::inspect::{container_facts, parse_rfc3339_ms};
use crate::jobs::attached_run::Clients;
use crate::jobs::terminal::console_size;
use crate::jobs::waiting_shell::WaitingShell;
use crate::kept_logs::{LogStore, keep_container_log};
use crate::observe::runs::{note_restart, restarts_file};
use crate::watch::Deliver;
use bollard::errors::Error as ClientError;
use bollard::models::{ContainerInspectResponse, EndpointSettings, NetworkConnectRequest};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
    StopContainerOptionsBuilder,
};
use futures_util::stream::{StreamExt as _, TryStreamExt as _};
use jaco_kit::Clock;
use jaco_model::Millis;
use jaco_model::spec::IdShift;
use jaco_runtime_core::{
    ContainerFacts, ContainerPlan, EngineFault, Label, Recipients, inherit_search,
};
use std::time::Duration;

/// Maximum number of concurrent inspections during an observation.
const INSPECTIONS: usize = 8;
/// Added to the grace period to get the timeout of a stop request.
const STOP_MARGIN: Duration = Duration::from_mins(1);

impl Engine {
    /// All containers with this cluster's label, in the order of their ids.
    pub(crate) async fn containers(
        &self,
        cluster_id: &str,
    ) -> Result<Vec<ContainerFacts>, EngineFault> {
        let filters = cluster_filter(cluster_id);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
        let list = self.query_client().list_containers(Some(options)).await;
        let list = list.map_err(|error| fault("list", &error))?;
        let ids = list.into_iter().filter_map(|summary| summary.id);
        let inspections = futures_util::stream::iter(ids)
            .map(|id| async move { self.inspect(&id).await })
            .buffer_unordered(INSPECTIONS);
        let found: Vec<Option<ContainerFacts>> = inspections.try_collect().await?;
        let mut found: Vec<ContainerFacts> = found.into_iter().flatten().collect();
        found.sort_by(|left, right| left.id.cmp(&right.id));
        Ok(found)
    }

    /// Returns the engine's status of a container, such as `running` or `exited`, by id or name.
    /// Returns `None` if the container does not exist.
    pub async fn container_state(&self, container: &str) -> Result<Option<String>, EngineFault> {
        let found = self.find_container(container).await?;
        Ok(found.and_then(|found| found.state?.status).map(|status| status.to_string()))
    }

    /// Inspects a container. Returns `None` if it does not exist.
    pub(crate) async fn inspect(
        &self,
        container: &str,
    ) -> Result<Option<ContainerFacts>, EngineFault> {
        Ok(self.find_container(container).await?.map(container_facts))
    }

    /// Like [`Engine::inspect`], with all that the engine tells.
    pub(crate) async fn find_container(
        &self,
        container: &str,
    ) -> Result<Option<ContainerInspectResponse>, EngineFault> {
        match self.inspect_container(container).await {
            Ok(response) => Ok(Some(response)),
            Err(error) if is_not_found(&error) => Ok(None),
            Err(error) => Err(fault("inspect", &error)),
        }
    }

    /// Creates a container and connects all of its networks. Returns its id and the names of its
    /// anonymous volumes.
    pub(crate) async fn create(
        &self,
        plan: &ContainerPlan,
        files: &Files,
        clients: &Clients,
    ) -> Result<(String, Vec<String>), EngineFault> {
        // If the image is missing, let the engine report that below.
        let (name, found) = self.inspect_pinned(&plan.image).await.ok().flatten().unzip();
        let plan =
            &ContainerPlan { image: name.unwrap_or_else(|| plan.image.clone()), ..plan.clone() };
        let image = self.image_defaults(plan, found).await?;
        let rejected = |reason: String| EngineFault { op: "create", reason, retry: false };
        let mut request = create_request(plan, self.api(), &image)
            .map_err(|error| rejected(error.to_string()))?;
        if plan.uses_host_log_driver {
            self.use_default_log_driver(&mut request).await?;
        }
        self.bind_files(&mut request, plan, files).await?;
        self.require_volumes(&plan.required_volumes).await?;
        require_directories(&plan.required_directories).await?;
        let named = plan.mounts.iter().filter_map(|mount| mount.volume.as_ref());
        self.require_primaries(named.chain(&request.anonymous_volumes).cloned().collect()).await?;
        self.update_devices(&plan.device_volumes).await?;
        self.create_missing(&plan.guarded_volumes).await?;
        let has_terminal = plan.is_attached && request.body.tty == Some(true);
        if has_terminal && self.sizes_terminals() {
            let size = clients.terminal_size(&request.name).await;
            request.body.host_config.get_or_insert_default().console_size = size.map(console_size);
        }
        let (mut id, warnings) = match self.post_create(&request).await {
            Ok(created) => created,
            Err(error) if status(&error) == Some(409) => {
                match self.adopt(&request.name, plan, error).await? {
                    Some(id) => (id, Vec::new()),
                    None => {
                        let created = self.post_create(&request).await;
                        created.map_err(|error| fault("create", &error))?
                    }
                }
            }
            Err(error) => return Err(fault("create", &error)),
        };
        if has_terminal && let Some(entrypoint) = self.delayed_entrypoint(&id).await {
            request.body.entrypoint = Some(entrypoint);
            request.body.cmd = None;
            id = self.create_again(&id, &request).await?;
        }
        for volume in &request.anonymous_volumes {
            self.sync_options(volume).await;
        }
        for (network, settings) in request.connect {
            self.connect_network(&id, &network, settings).await?;
        }
        for warning in request.warnings.iter().chain(&warnings) {
            tracing::info!(instance = %plan.instance, warning, "the engine ignored a container setting");
        }
        Ok((id, request.anonymous_volumes))
    }

    /// Writes a container's `resolv.conf`, unpacks its files, and adds them to its request.
    async fn bind_files(
        &self,
        request: &mut CreateRequest,
        plan: &ContainerPlan,
        files: &Files,
    ) -> Result<(), EngineFault> {
        let Some(spec) = plan.spec.services.get(&plan.service).map(|service| &service.container)
        else {
            return Ok(());
        };
        let Confinement { has_selinux, shift } = self.confinement().await?;
        let shift = if spec.security.userns_host { IdShift::default() } else { shift };
        if let Some(text) = &plan.resolv_conf {
            let of_host = tokio::fs::read_to_string("/etc/resolv.conf").await.unwrap_or_default();
            let file = files.write(&request.name, &inherit_search(text, &of_host)).await;
            let file = file.map_err(|reason| EngineFault { op: "create", reason, retry: true })?;
            if shift != IdShift::default() {
                // Without this the container can still read the file, but its root cannot edit it.
                let _ = std::os::unix::fs::chown(&file, Some(shift.uid), Some(shift.gid));
            }
            request.bind(file, "/etc/resolv.conf", spec.read_only, has_selinux);
        }
        let mut uploads = Vec::new();
        for file in &spec.files {
            let source = files.unpack(&plan.spec.name, file, shift).await?;
            request.bind(source.clone(), &file.target, file.read_only, has_selinux);
            uploads.push((file, source));
        }
        crate::data::mount_points::create_all(crate::data::mount_points::find(request, &uploads))
            .await
    }

    /// Returns the host's ids of the root of all containers without `userns_mode: host`.
    pub async fn remapped_root(&self) -> Result<IdShift, EngineFault> {
        Ok(self.confinement().await?.shift)
    }

    /// Returns the host's ids of a container's root.
    pub(crate) async fn id_shift(&self, container: &str) -> Result<IdShift, EngineFault> {
        let shift = self.remapped_root().await?;
        if shift == IdShift::default() {
            return Ok(shift);
        }
        let found = self.inspect_container(container).await;
        let host = found.map_err(|error| fault("start", &error))?.host_config;
        let is_host = host.and_then(|host| host.userns_mode).is_some_and(|mode| mode == "host");
        Ok(if is_host { IdShift::default() } else { shift })
    }

    /// Starts a container. Does nothing if it is already running.
    pub(crate) async fn start(
        &self,
        container: &str,
        files: &Files,
        clients: &Clients,
        deliver: &Deliver,
    ) -> Result<(), EngineFault> {
        files.remove(&stop_deadline_file(container)).await;
        let found = self.inspect_container(container).await.map_err(|error| start_fault(&error))?;
        require_primary_mounts(found.mounts.as_deref().unwrap_or_default()).await?;
        if found.config.as_ref().is_some_and(|config| config.stdin_once == Some(true)) {
            return clients.start(self, container, &found, files, deliver).await;
        }
        let ended = found.state.filter(|state| state.running == Some(false));
        let is_restart = ended.and_then(|state| parse_rfc3339_ms(&state.started_at?)).is_some();
        let at = Clock::new().wall().0;
        self.request_start(container).await?;
        if is_restart {
            note_restart(files, container, at).await;
        }
        Ok(())
    }

    pub(crate) async fn request_start(&self, container: &str) -> Result<(), EngineFault> {
        let started = self.command_client().start_container(container, None).await;
        started.map(drop).map_err(|error| start_fault(&error))
    }

    /// Sends the stop signal, and kills the process after `grace`. The engine does both, so the
    /// kill happens even if the daemon exits in between.
    pub(crate) async fn stop(&self, container: &str, grace: Millis) -> Result<(), EngineFault> {
        let seconds = i32::try_from(whole_seconds(grace)).unwrap_or(i32::MAX);
        let options = StopContainerOptionsBuilder::new().t(seconds).build();
        let docker = self.client(grace.std() + STOP_MARGIN);
        let stop = docker.stop_container(container, Some(options));
        ignore_not_found("stop", self.cutting_copies(container, stop).await.map(drop))
    }

    /// Like [`Engine::stop`], but does not signal a process again that a previous daemon has
    /// signalled; it is only killed when its grace period ends. Job runners abort on a second
    /// signal.
    pub(crate) async fn stop_once(
        &self,
        container: &str,
        grace: Millis,
        recipients: Recipients,
        files: &Files,
    ) -> Result<(), EngineFault> {
        let first = self.first_process(container).await;
        let note = stop_deadline_file(container);
        let deadline = Clock::since_boot().saturating_add(grace.0);
        let Some(noted) = files.read(&note).await.and_then(|text| text.parse::<u64>().ok()) else {
            // A full disk must not keep a container from stopping.
            let _ = files.write(&note, &deadline.to_string()).await;
            let shell =
                first.and_then(|first| WaitingShell::signal_others(container, first, recipients));
            let early = first.and_then(|first| EarlyStop::of(container, first));
            let stop =
                meanwhile(early.map(EarlyStop::repeat), Box::pin(self.stop(container, grace)));
            let stopped = meanwhile(shell.map(WaitingShell::release), Box::pin(stop)).await;
            files.remove(&note).await;
            return stopped;
        };
        let shell = first.and_then(|first| WaitingShell::adopt(container, first, recipients));
        let left = Duration::from_millis(noted.min(deadline).saturating_sub(Clock::since_boot()));
        let docker = self.client(left + STOP_MARGIN);
        let mut exits = Box::pin(docker.wait_container(container, None));
        // A non-zero exit code is returned as an error. Real errors surface in the kill below.
        let exit = meanwhile(shell.map(WaitingShell::release), exits.next());
        let _ = tokio::time::timeout(left, exit).await;
        files.remove(&note).await;
        let docker = self.command_client();
        match self.cutting_copies(container, docker.kill_container(container, None)).await {
            // 409 means that the container is not running.
            Err(error) if status(&error) == Some(409) => Ok(()),
            killed => ignore_not_found("stop", killed),
        }
    }

    /// Removes a stopped container and its anonymous volumes, and keeps its log.
    pub(crate) async fn remove(
        &self,
        container: &str,
        files: &Files,
        logs: &LogStore,
    ) -> Result<(), EngineFault> {
        let found = self.inspect_container(container).await.unwrap_or_default();
        let name = found.name.as_deref().map(|name| name.trim_start_matches('/'));
        let labels = found.config.as_ref().and_then(|config| config.labels.as_ref());
        let is_run = labels.is_some_and(|labels| labels.contains_key(Label::Run.key()));
        let save_last_lines = async {
            if let Some(name) = name {
                files.saved_logs().save(self, name, is_run).await;
            }
        };
        tokio::join!(save_last_lines, Box::pin(keep_container_log(logs, self, container, &found)));
        let options = RemoveContainerOptionsBuilder::new().v(true).build();
        let removed = self.command_client().remove_container(container, Some(options)).await;
        ignore_not_found("remove", removed)?;
        // The scheduler must see a write during the stop before it places the next instance.
        if let Some(content) = &files.content {
            content.report_writes().await;
        }
        files.remove(&stop_deadline_file(container)).await;
        files.remove(&restarts_file(container)).await;
        if let Some(name) = name {
            files.remove(name).await;
            let _ = tokio::fs::remove_file(files.open_inputs().join(name)).await;
        }
        Ok(())
    }

    /// Reads the defaults from `found`, the image's description, or else requests it.
    async fn image_defaults(
        &self,
        plan: &ContainerPlan,
        found: Option<serde_json::Value>,
    ) -> Result<ImageDefaults, EngineFault> {
        if !plan.keeps_anonymous_volumes {
            return Ok(ImageDefaults::default());
        }
        let image = match found {
            Some(image) => image,
            None => {
                self.inspect_image(&plan.image).await.map_err(|error| fault("create", &error))?
            }
        };
        let volumes = image["Config"]["Volumes"].as_object().into_iter().flatten();
        Ok(ImageDefaults { volumes: volumes.map(|(path, _)| path.clone()).collect() })
    }

    async fn post_create(
        &self,
        request: &CreateRequest,
    ) -> Result<(String, Vec<String>), ClientError> {
        let mut options = CreateContainerOptionsBuilder::new().name(&request.name);
        if let Some(platform) = &request.platform {
            options = options.platform(platform);
        }
        let docker = match &request.mac_address {
            None => self.command_client(),
            Some(mac_address) => {
                let mut body = serde_json::to_value(&request.body)?;
                body["MacAddress"] = mac_address.as_str().into();
                self.client_with_body(serde_json::to_vec(&body)?.into())
            }
        };
        let created = docker.create_container(Some(options.build()), request.body.clone()).await?;
        Ok((created.id, created.warnings))
    }

    /// Replaces a container that never ran, and returns the new id.
    async fn create_again(&self, id: &str, request: &CreateRequest) -> Result<String, EngineFault> {
        self.remove_unstarted(id).await?;
        let created = self.post_create(request).await;
        created.map(|(id, _)| id).map_err(|error| fault("create", &error))
    }

    async fn remove_unstarted(&self, id: &str) -> Result<(), EngineFault> {
        let options = RemoveContainerOptionsBuilder::new().v(true).build();
        ignore_not_found("create", self.command_client().remove_container(id, Some(options)).await)
    }

    /// Resolves a name conflict. Returns the id of the existing container if it matches the plan
    /// and never ran, which happens when the response to a create was lost.
    ///
    /// If a previous daemon created it with other addresses or copies, it is removed and `None` is
    /// returned, because those addresses are no longer reserved.
    async fn adopt(
        &self,
        name: &str,
        plan: &ContainerPlan,
        conflict: ClientError,
    ) -> Result<Option<String>, EngineFault> {
        let found = self.inspect_container(name).await;
        let found = found.map_err(|_| fault("create", &conflict))?;
        let theirs = found.config.as_ref().and_then(|config| config.labels.clone());
        let theirs = theirs.unwrap_or_default();
        // A retry is planned again, usually at a later log index.
        let mut ours = plan.labels.iter().filter(|(key, _)| *key != Label::RaftIndex.key());
        let is_same = ours.all(|(key, value)| theirs.get(key) == Some(value));
        let facts = container_facts(found);
        if !is_same || !facts.never_started {
            return Err(fault("create", &conflict));
        }
        if facts.has_addresses_of(plan) && facts.volumes.is_superset(&plan.volumes()) {
            return Ok(Some(facts.id));
        }
        self.remove_unstarted(&facts.id).await.map(|()| None)
    }

    async fn connect_network(
        &self,
        container: &str,
        network: &str,
        settings: EndpointSettings,
    ) -> Result<(), EngineFault> {
        let request = NetworkConnectRequest {
            container: container.to_owned(),
            endpoint_config: Some(settings),
        };
        match self.command_client().connect_network(network, request).await {
            // An earlier attempt already connected it.
            Err(error) if error.to_string().contains("already exists in network") => Ok(()),
            Err(error) => Err(fault("connect", &error)),
            Ok(()) => Ok(()),
        }
    }
}

fn start_fault(error: &ClientError) -> EngineFault {
    let op = if status(error).is_some() { "start" } else { EngineFault::CONNECT };
    fault(op, error)
}

/// The name of the file that holds the deadline of a stop in progress.
fn stop_deadline_file(container: &str) -> String {
    format!("{container}.stop")
}

/// Waits for `end`, and runs `side_task` until then.
async fn meanwhile<T>(
    side_task: Option<impl Future<Output = ()>>,
    mut end: impl Future<Output = T> + Unpin,
) -> T {
    if let Some(side_task) = side_task {
        tokio::select! {
            ended = &mut end => return ended,
            () = side_task => {}
        }
    }
    end.await
}
