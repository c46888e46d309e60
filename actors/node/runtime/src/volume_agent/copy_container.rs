//! The containers through which a user looks at a retired or diverged copy, or at a backup.
//!
//! | container | mounts | is started |
//! |---|---|---|
//! | the reader | the copy, read-only | never |
//! | the clone | anonymous volumes, filled from the reader | never |
//! | the writer | files from a backup, which need no clone | never |
//! | the command | the mounts of the clone or the writer, and the service's uploaded files, read-only | without a network |
//!
//! They have the label of agents, so the next daemon removes those that a killed one has left.

use super::{AGENT_LABEL, Removal};
use crate::archives::PathEntry;
use crate::create::{CreateRequest, with_restrictions};
use crate::driver::DriverHandle;
use crate::engine::Engine;
use crate::error::fault;
use crate::jobs::terminal::{TerminalSize, console_size};
use crate::process::{Process, pid_of};
use bollard::models::{
    ContainerCreateBody, HealthConfig, HostConfig, HostConfigLogConfig, Mount, MountType,
    MountVolumeOptions,
};
use futures_util::{StreamExt as _, stream};
use jaco_kit::task;
use jaco_model::DeploymentName;
use jaco_model::data::DataSource;
use jaco_model::spec::{ContainerSpec, FileMount, IdShift};
use jaco_runtime_core::EngineFault;
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

const OP: &str = "open the copy";
/// A clone shares its disk with running services, and leaves them this many bytes.
const FREE_BYTES_MIN: u64 = 512 << 20;
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A host that runs out of memory kills the command before a service.
const OOM_SCORE_ADJUSTMENT: i64 = 800;
/// Enough for the file in which PostgreSQL describes its run.
const TEXT_BYTES_MAX: u64 = 4 << 10;
/// Pieces of an archive that wait for the engine. With more, the reading waits.
const QUEUED_PIECES: usize = 4;
/// A volume cannot be mounted on a file. So a clone has each single file in a numbered volume below
/// this directory, and the command gets a bind of that file.
const SINGLE_FILES: &str = "/.jaco-copy";

/// One part of a copy, where a service would see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyMount {
    /// The engine's name of a volume, or an absolute path on the host.
    pub location: String,
    pub subpath: Option<String>,
    pub target: String,
}

/// A container that is removed with its anonymous volumes when this value is dropped.
#[derive(Debug)]
pub struct CopyContainer {
    pub(super) engine: Engine,
    id: String,
    /// The settings that all these containers share.
    base: ContainerCreateBody,
    /// Empty but in a clone.
    single_files: Vec<ClonedFile>,
    _removal: Removal,
}

/// The clone of a file that the service mounts alone.
#[derive(Debug)]
struct ClonedFile {
    /// Its path on the host, in one of the clone's volumes.
    source: String,
    target: String,
}

impl CopyContainer {
    /// Creates the reader of a copy from the image of its service.
    pub async fn reader(
        engine: &Engine,
        image: String,
        service: &ContainerSpec,
        mounts: &[CopyMount],
    ) -> Result<CopyContainer, EngineFault> {
        require_volumes(engine, mounts).await?;
        let base = confined(image, service.security.userns_host);
        let body = unstarted(&base, mounts.iter().map(read_only).collect());
        create(engine, base, body).await
    }

    /// Like [`CopyContainer::reader`], for scratch files that a command may change.
    pub async fn writer(
        engine: &Engine,
        image: String,
        service: &ContainerSpec,
        mounts: &[CopyMount],
    ) -> Result<CopyContainer, EngineFault> {
        let writable = |mount| Mount { read_only: Some(false), ..read_only(mount) };
        let base = confined(image, service.security.userns_host);
        let body = unstarted(&base, mounts.iter().map(writable).collect());
        create(engine, base, body).await
    }

    /// Returns the beginning of a small file in this container, or `None` if there is no such file.
    pub async fn read_text(&self, path: &str) -> Result<Option<String>, EngineFault> {
        match self.read_text_once(path).await {
            Ok(text) => Ok(text),
            // A server that starts removes a file and creates it anew, maybe between the two requests.
            Err(_) => self.read_text_once(path).await,
        }
    }

    async fn read_text_once(&self, path: &str) -> Result<Option<String>, EngineFault> {
        if !matches!(self.engine.path_entry(&self.id, path).await?, PathEntry::File) {
            return Ok(None);
        }
        let head = self.head_of(path, TEXT_BYTES_MAX).await?;
        Ok(Some(String::from_utf8_lossy(&head).into_owned()))
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    /// Copies what this reader mounts into the volumes of a new container.
    pub async fn into_clone(self, mounts: &[CopyMount]) -> Result<CopyContainer, EngineFault> {
        let (directories, mut files) = self.directories_and_files(mounts).await?;
        // The archive of a directory has the mounts below it.
        let is_outermost = |target: &&String| {
            !directories
                .iter()
                .any(|other| other != *target && Path::new(target).starts_with(other))
        };
        files.retain(|file| is_outermost(&file));
        let holders =
            Vec::from_iter((0..files.len()).map(|index| format!("{SINGLE_FILES}/{index}")));
        let volumes =
            directories.iter().chain(&holders).map(|target| empty_volume(target)).collect();
        let mut clone =
            create(&self.engine, self.base.clone(), unstarted(&self.base, volumes)).await?;
        let copy_all = async {
            for directory in directories.iter().filter(is_outermost) {
                // Only an archive that names the directory itself carries its owner and mode.
                let parent = Path::new(directory).parent().and_then(Path::to_str).unwrap_or("/");
                self.copy_into(directory, &clone, parent).await?;
            }
            for (file, holder) in files.iter().zip(&holders) {
                self.copy_into(file, &clone, holder).await?;
            }
            Ok(())
        };
        let volumes_directory = self.engine.volumes_directory().await?;
        tokio::select! {
            copied = copy_all => copied?,
            fault = until_nearly_full(&volumes_directory) => return Err(fault),
        }
        for (target, holder) in files.into_iter().zip(&holders) {
            let name = target.rsplit('/').next().unwrap_or_default();
            let source = format!("{}/{name}", clone.host_path_of(holder).await?);
            clone.single_files.push(ClonedFile { source, target });
        }
        Ok(clone)
    }

    /// Returns the paths at which this container has `mounts`. The engine follows a link in the image.
    async fn directories_and_files(
        &self,
        mounts: &[CopyMount],
    ) -> Result<(Vec<String>, Vec<String>), EngineFault> {
        let (mut directories, mut files) = (Vec::new(), Vec::new());
        for mount in mounts {
            let mut target = mount.target.clone();
            let mut entry = self.engine.path_entry(&self.id, &target).await?;
            if let PathEntry::Link(end) = entry {
                entry = self.engine.path_entry(&self.id, &end).await?;
                target = end;
            }
            match entry {
                PathEntry::Directory => directories.push(target),
                PathEntry::File => files.push(target),
                PathEntry::Link(_) | PathEntry::Missing => {}
            }
        }
        Ok((directories, files))
    }

    /// Returns the directory on the host of the volume that this container mounts at `target`.
    async fn host_path_of(&self, target: &str) -> Result<String, EngineFault> {
        let found =
            self.engine.inspect_container(&self.id).await.map_err(|error| fault(OP, &error))?;
        let mut mounts = found.mounts.into_iter().flatten();
        let mount = mounts.find(|mount| mount.destination.as_deref() == Some(target));
        let path = mount.and_then(|mount| mount.source);
        path.ok_or_else(|| refusal(format!("the engine lists no volume at {target}")))
    }

    /// Copies a file or directory of this container into a directory of `clone`.
    async fn copy_into(
        &self,
        path: &str,
        clone: &CopyContainer,
        parent: &str,
    ) -> Result<(), EngineFault> {
        let (sender, mut pieces) = mpsc::channel(QUEUED_PIECES);
        let read = async move {
            let mut archive = pin!(self.engine.download(&self.id, path));
            while let Some(piece) = archive.next().await {
                if sender.send(Ok(piece?)).await.is_err() {
                    break;
                }
            }
            Ok::<_, EngineFault>(())
        };
        let archive = stream::poll_fn(move |context| pieces.poll_recv(context));
        tokio::try_join!(read, self.engine.upload(&clone.id, parent, archive)).map(drop)
    }

    /// Starts the command of `service` on the mounts of this clone or writer.
    pub async fn start_command(
        &self,
        driver: &DriverHandle,
        deployment: &DeploymentName,
        service: &ContainerSpec,
        terminal: Option<TerminalSize>,
    ) -> Result<(CopyContainer, Process), EngineFault> {
        let engine = &self.engine;
        let mut request = self.command_request(service, terminal);
        for ClonedFile { source, target } in &self.single_files {
            request.bind(source.clone(), target, false, false);
        }
        bind_uploads(driver, engine, deployment, service, &mut request).await?;
        let container = create(engine, self.base.clone(), request.body).await?;
        let mut process = engine.attach_run(&container.id, terminal.is_some()).await?;
        engine.request_start(&container.id).await?;
        if let Some((columns, rows)) = terminal {
            process.resize(columns, rows).await;
        }
        let found =
            engine.inspect_container(&container.id).await.map_err(|error| fault(OP, &error))?;
        process.pid = pid_of(found.state.and_then(|state| state.pid));
        Ok((container, process))
    }

    /// Takes from the service only what cannot reach outside the container.
    fn command_request(
        &self,
        service: &ContainerSpec,
        terminal: Option<TerminalSize>,
    ) -> CreateRequest {
        let variables = service.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let host = HostConfig {
            volumes_from: Some(vec![self.id.clone()]),
            group_add: Some(service.group_add.clone()),
            init: service.init,
            console_size: terminal.map(console_size),
            ..self.base.host_config.clone().unwrap_or_default()
        };
        let body = ContainerCreateBody {
            entrypoint: service.entrypoint.clone(),
            cmd: service.command.clone().filter(|command| !command.is_empty()),
            env: Some(variables.collect()),
            user: service.user.clone(),
            working_dir: service.working_dir.clone(),
            tty: Some(terminal.is_some()),
            open_stdin: Some(true),
            stdin_once: Some(true),
            host_config: Some(with_restrictions(host, service)),
            ..self.base.clone()
        };
        request_for(body)
    }
}

pub(super) fn request_for(body: ContainerCreateBody) -> CreateRequest {
    CreateRequest {
        name: String::new(),
        platform: None,
        body,
        mac_address: None,
        connect: Vec::new(),
        warnings: Vec::new(),
        anonymous_volumes: Vec::new(),
    }
}

/// Fails if a volume is missing. The engine would create it empty.
pub(super) async fn require_volumes(
    engine: &Engine,
    mounts: &[CopyMount],
) -> Result<(), EngineFault> {
    for CopyMount { location, .. } in mounts {
        if !is_directory(location) && engine.volume_layout(location).await?.is_none() {
            return Err(refusal(format!("the volume {location} no longer exists")));
        }
    }
    Ok(())
}

/// Adds the uploaded files of a service, read-only.
pub(super) async fn bind_uploads(
    driver: &DriverHandle,
    engine: &Engine,
    deployment: &DeploymentName,
    service: &ContainerSpec,
    request: &mut CreateRequest,
) -> Result<(), EngineFault> {
    let shift = if service.security.userns_host {
        IdShift::default()
    } else {
        engine.remapped_root().await?
    };
    for file in &service.files {
        let file = FileMount { read_only: true, ..file.clone() };
        let source = driver.files().unpack(deployment, &file, shift).await?;
        request.bind(source, &file.target, true, true);
    }
    Ok(())
}

pub(super) async fn create(
    engine: &Engine,
    base: ContainerCreateBody,
    body: ContainerCreateBody,
) -> Result<CopyContainer, EngineFault> {
    let engine = engine.clone();
    // Only a container whose id is known can be removed, so this outlasts its caller.
    let creation = tokio::spawn(task::awaited("copy-container", async move {
        let created = engine.command_client().create_container(None, body).await;
        let id = created.map_err(|error| fault(OP, &error))?.id;
        let removal = Removal(Some((engine.clone(), id.clone())));
        let single_files = Vec::new();
        Ok::<_, EngineFault>(CopyContainer { engine, id, base, single_files, _removal: removal })
    }));
    creation.await.map_err(|error| refusal(error.to_string()))?
}

pub(super) fn confined(image: String, has_host_users: bool) -> ContainerCreateBody {
    let host = HostConfig {
        network_mode: Some("none".to_owned()),
        log_config: Some(HostConfigLogConfig { typ: Some("none".to_owned()), config: None }),
        // The owners of the files are those of the service's user namespace.
        userns_mode: if has_host_users { Some("host".to_owned()) } else { None },
        oom_score_adj: Some(OOM_SCORE_ADJUSTMENT),
        ..HostConfig::default()
    };
    let no_check = HealthConfig { test: Some(vec!["NONE".to_owned()]), ..HealthConfig::default() };
    ContainerCreateBody {
        image: Some(image),
        healthcheck: Some(no_check),
        labels: Some([(AGENT_LABEL.to_owned(), "copy".to_owned())].into()),
        host_config: Some(host),
        ..ContainerCreateBody::default()
    }
}

fn unstarted(base: &ContainerCreateBody, mounts: Vec<Mount>) -> ContainerCreateBody {
    // The engine demands a program, and the image may name none.
    let mut body =
        ContainerCreateBody { entrypoint: Some(vec!["true".to_owned()]), ..base.clone() };
    body.host_config.get_or_insert_default().mounts = Some(mounts);
    body
}

pub(super) fn read_only(CopyMount { location, subpath, target }: &CopyMount) -> Mount {
    let mut mount =
        Mount { source: Some(location.clone()), read_only: Some(true), ..empty_volume(target) };
    if is_directory(location) {
        let path = subpath
            .as_ref()
            .map_or_else(|| location.clone(), |subpath| format!("{location}/{subpath}"));
        return Mount {
            typ: Some(MountType::BIND),
            source: Some(path),
            volume_options: None,
            ..mount
        };
    }
    mount.volume_options.get_or_insert_default().subpath.clone_from(subpath);
    mount
}

fn empty_volume(target: &str) -> Mount {
    Mount {
        typ: Some(MountType::VOLUME),
        target: Some(target.to_owned()),
        volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..Default::default() }),
        ..Mount::default()
    }
}

fn is_directory(location: &str) -> bool {
    DataSource::parse(location).is_directory()
}

async fn until_nearly_full(directory: &str) -> EngineFault {
    loop {
        let path = directory.to_owned();
        // A daemon without root may reach only the engine's own directory.
        let measure = move || {
            Path::new(&path).ancestors().take(2).find_map(|path| rustix::fs::statvfs(path).ok())
        };
        let Some(room) = task::blocking(measure).await else {
            tracing::warn!(directory, "cannot measure the room for the clone of a copy");
            return pending().await;
        };
        if room.f_bavail.saturating_mul(room.f_frsize) < FREE_BYTES_MIN {
            return refusal(format!(
                "{directory} has no room for a clone; `jaco cp --copy` needs none"
            ));
        }
        sleep(ROOM_CHECK_INTERVAL).await;
    }
}

fn refusal(reason: String) -> EngineFault {
    EngineFault { op: OP, reason, retry: false }
}
