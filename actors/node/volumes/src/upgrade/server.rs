//! The two versions of the service, and the private server of each.

use super::shell::{Shell, succeeded};
use super::{Upgrade, failure};
use crate::copies::{self, HostDirectory, recorded_copy};
use crate::moves::prefetch;
use jaco_agents::engine_fault;
use jaco_model::command::ApplyDeployment;
use jaco_model::data::{DataSource, DataUse, Storage, data_of};
use jaco_model::entity::{DataDirectory, ImagePin, RevisionRecord};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{Fault, ServiceName};
use jaco_postgres::Major;
use jaco_postgres::upgrade::commands::{self, Side, Start};
use jaco_postgres::upgrade::login::Login;
use jaco_runtime::{
    CopyMount, PathContent, ServerContainer, ServerPlan, WantedImage, volume_location,
};
use std::collections::BTreeMap;
use std::path::Path;

/// The service as one of the two revisions has it.
pub(super) struct Version<'a> {
    side: Side,
    pub(super) major: Major,
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
    /// The engine's name of its image.
    image: String,
    pub(super) directory: &'a DataDirectory,
    /// The engine's name of the volume with its data, or the path on the host.
    pub(super) location: String,
}

/// A server that has no network, and that only the upgrade can reach.
pub(super) struct PrivateServer {
    container: ServerContainer,
    pub(super) shell: Shell,
    major: Major,
}

impl<'a> Version<'a> {
    pub(super) async fn old(
        upgrade: &Upgrade<'a>,
        current: &'a RevisionRecord,
    ) -> Result<Version<'a>, Fault> {
        let wanted = &upgrade.work.upgrade;
        let key = &upgrade.work.copy;
        let location = if key.source().is_directory() {
            key.name.clone()
        } else {
            let primary = volume_location(&upgrade.state, &key.name, &key.node);
            primary.ok_or_else(|| failure(format!("its node no longer has {}", key.name)))?
        };
        let (service, image) = with_image(upgrade, &current.spec, &current.images).await?;
        let (major, directory) = (wanted.from, &wanted.old);
        let spec = &*current.spec;
        Ok(Version { side: Side::Old, major, spec, service, image, directory, location })
    }

    pub(super) async fn new(
        upgrade: &Upgrade<'a>,
        apply: &'a ApplyDeployment,
    ) -> Result<Version<'a>, Fault> {
        let wanted = &upgrade.work.upgrade;
        let copy = recorded_copy(&upgrade.state, &upgrade.work.copy)?;
        let location = if copy.is_directory() {
            HostDirectory::find(&upgrade.engine, &copy.key.name).await?.numbered(copy.key.number)
        } else {
            copy.location()
        };
        let (service, image) = with_image(upgrade, &apply.spec, &apply.images).await?;
        let (major, directory) = (wanted.to, &wanted.new);
        let spec = &apply.spec;
        Ok(Version { side: Side::New, major, spec, service, image, directory, location })
    }

    /// Plans a container of this version that mounts only the directory of the sockets.
    pub(super) fn plan(&self, upgrade: &Upgrade<'_>) -> ServerPlan<'a> {
        ServerPlan {
            image: self.image.clone(),
            deployment: &self.spec.name,
            service: &self.service.container,
            user: None,
            first_process: commands::hold(&self.directory.path()),
            writable: vec![mount(upgrade.sockets.name(), commands::SOCKETS)],
            read_only: Vec::new(),
            hides_image_volumes: true,
            writes_primary: false,
            client_of: None,
        }
    }

    /// Starts the server as `owner`, with the paths and the arguments that the service gives it.
    /// `libraries` are those that the running server has preloaded.
    pub(super) async fn start(
        &self,
        upgrade: &Upgrade<'_>,
        owner: &str,
        superuser: &str,
        libraries: &[String],
    ) -> Result<PrivateServer, Fault> {
        let mut plan = self.plan(upgrade);
        plan.user = Some(owner.to_owned());
        plan.writable.push(mount(&self.location, &self.directory.mount));
        plan.read_only = self.other_mounts(upgrade).await?;
        // The server may need files that the image has there.
        plan.hides_image_volumes = false;
        plan.writes_primary = self.side == Side::Old;
        let container = ServerContainer::start(upgrade.volumes.driver()?, &upgrade.engine, plan);
        let container = container.await.map_err(engine_fault)?;
        let login = Login::private(self.side, superuser);
        let shell = Shell::new(&upgrade.engine, container.id()).with_login(&login);

        let major = self.major;
        let data = self.directory.path();
        let command = self.service.container.command.as_deref().unwrap_or_default();
        let arguments = commands::server_arguments(command).unwrap_or_default();
        let mut start =
            Start { side: self.side, major, data: &data, arguments, libraries: Vec::new() };
        let step = format!("the check of the settings by PostgreSQL {major}");
        let hint = "correct that in the old server's files, by ALTER SYSTEM, or in `command`";
        let own = shell.line(&step, start.print_own_libraries()).await;
        start.libraries = commands::libraries_in(&own.map_err(|fault| fault.with("hint", hint))?);
        if self.side == Side::New {
            shell.run(&step, start.check()).await.map_err(|fault| fault.with("hint", hint))?;
        }
        add_libraries(&shell, &mut start, libraries).await?;
        shell.run(&format!("the start of PostgreSQL {major}"), start.run()).await?;
        Ok(PrivateServer { container, shell, major })
    }

    /// Returns the service's other volumes and host paths, which may have its settings. One that the new
    /// revision adds may not exist yet.
    async fn other_mounts(&self, upgrade: &Upgrade<'_>) -> Result<Vec<CopyMount>, Fault> {
        let Upgrade { engine, state, operation, .. } = upgrade;
        let Some(replica) = state.only_replica(&self.spec.name, &self.service.name) else {
            return Ok(Vec::new());
        };
        let node = state.nodes.get(&operation.node).map(AsRef::as_ref);
        let task = Task { node, ..Task::of_slot(self.spec, self.service, &replica.slot) };
        let is_other = |used: &DataUse<'_>| {
            !matches!(used.storage, Storage::Memory | Storage::Upload)
                && Path::new(&used.target) != Path::new(&self.directory.mount)
        };
        let mut mounts = Vec::new();
        let others = Vec::from_iter(data_of(self.spec, task).into_iter().filter(is_other));
        for DataUse { source, target, .. } in others {
            match source {
                DataSource::Directory(path) => {
                    if copies::look_up(engine, &path).await? != PathContent::Missing {
                        mounts.push(mount(&path, &target));
                    }
                }
                DataSource::Volume { name, .. } => {
                    if let Some(volume) = volume_location(state, &name, &operation.node)
                        && copies::has_volume(engine, &volume).await?
                    {
                        mounts.push(mount(&volume, &target));
                    }
                }
                DataSource::Anonymous(_) | DataSource::File(_) => {}
            }
        }
        Ok(mounts)
    }
}

impl PrivateServer {
    pub(super) async fn shut_down(&self) -> Result<(), Fault> {
        let step = format!("the shutdown of PostgreSQL {}", self.major);
        succeeded(&step, self.container.finish().await.map_err(engine_fault)?).map(drop)
    }
}

/// Adds each of the running server's `libraries` with which this one starts.
///
/// An entrypoint may preload them by a file that it writes, and no entrypoint runs here. The new image need
/// not have them all. If the schema needs one that is missing, its load fails.
async fn add_libraries(
    shell: &Shell,
    start: &mut Start<'_>,
    libraries: &[String],
) -> Result<(), Fault> {
    for library in libraries {
        if start.libraries.contains(library) {
            continue;
        }
        start.libraries.push(library.clone());
        if shell.attempt(start.check(), &[]).await?.code != 0 {
            start.libraries.pop();
        }
    }
    Ok(())
}

pub(super) fn mount(location: &str, target: &str) -> CopyMount {
    CopyMount { location: location.to_owned(), subpath: None, target: target.to_owned() }
}

/// Returns the upgraded service of a revision, and the engine's name of its image, which it may pull.
async fn with_image<'a>(
    upgrade: &Upgrade<'_>,
    spec: &'a DeploymentSpec,
    images: &BTreeMap<ServiceName, ImagePin>,
) -> Result<(&'a ServiceSpec, String), Fault> {
    let Upgrade { volumes, engine, state, operation, work, .. } = upgrade;
    let name = &work.upgrade.service;
    let Some((service, pin)) = spec.services.get(name).zip(images.get(name)) else {
        return Err(failure(format!("a revision lacks the service {name}")));
    };
    let arch = state.nodes.get(&operation.node).map_or("", |node| &node.facts.platform.arch);
    let pin = pin.for_arch(arch);
    let exact_name = pin.exact_name();
    let container = &service.container;
    let wanted =
        WantedImage { pin, policy: container.pull_policy, platform: container.platform.clone() };
    prefetch::pull(volumes, &operation.group, wanted).await?;
    let found = engine.pinned_image(&exact_name).await.map_err(|fault| failure(fault.message))?;
    let (image, _) = found.ok_or_else(|| failure(format!("the image {exact_name} is gone")))?;
    Ok((service, image))
}
