//! The copy that an upgrade fills: its creation, its room, and the files that it takes from the old data.

use super::server::{PrivateServer, Version, mount};
use super::shell::{Shell, succeeded};
use super::{Upgrade, failure, refusal};
use crate::agent::Mounts;
use crate::copies::{self, filling, recorded_copy};
use crate::moves::survey::measured;
use crate::purpose::Purpose;
use crate::volumes::id_shift;
use jaco_agents::engine_fault;
use jaco_model::data::DataSource;
use jaco_model::spec::ContainerSpec;
use jaco_model::{ByteSize, ErrorCode, Fault};
use jaco_postgres::upgrade::survey::{Server, Survey};
use jaco_postgres::upgrade::{carried, commands};
use jaco_runtime::{AgentSource, ServerContainer, ServerPlan};
use jaco_wire::agent::{CopyAction, Task};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The mounts of the container that copies the files.
const OLD_ROOT: &str = "/.jaco-old";
const NEW_ROOT: &str = "/.jaco-new";
const ROOT_USER: &str = "0:0";

/// The WAL that a load may leave beside the data, with the default of `max_wal_size`.
const WAL_BYTES_MAX: u64 = 1 << 30;

/// The new copy, with a container of the new image that can write to it and read the old data.
pub(super) struct NewCopy {
    _container: ServerContainer,
    root: Shell,
    /// `uid:gid` of each server.
    pub(super) old_owner: String,
    new_owner: String,
    /// The paths that an earlier [`NewCopy::carry_files`] has written.
    carried: Mutex<Vec<String>>,
}

impl NewCopy {
    /// Creates the copy with an empty server in it.
    pub(super) async fn create(
        upgrade: &Upgrade<'_>,
        old: &Version<'_>,
        new: &Version<'_>,
        old_server: &Server,
    ) -> Result<NewCopy, Fault> {
        create_storage(upgrade).await?;
        check_room(upgrade, old, new, old_server).await?;
        let mut plan = new.plan(upgrade);
        plan.writable.push(mount(&new.location, NEW_ROOT));
        plan.read_only.push(mount(&old.location, OLD_ROOT));
        let without_uploads = ContainerSpec { files: Vec::new(), ..plan.service.clone() };
        let plan = ServerPlan { service: &without_uploads, ..plan };
        let container = ServerContainer::start(upgrade.volumes.driver()?, &upgrade.engine, plan);
        let container = container.await.map_err(engine_fault)?;
        let shell = Shell::new(&upgrade.engine, container.id());
        let root = shell.as_user(ROOT_USER);

        let old_data = old.directory.path_in(OLD_ROOT);
        let new_data = new.directory.path_in(NEW_ROOT);
        if root.attempt(commands::check_wal_is_inside(&old_data), &[]).await?.code != 0 {
            let hint = "move the WAL into the data directory for the time of the upgrade";
            return Err(failure("its WAL is outside its data directory").with("hint", hint));
        }
        let old_owner = root.line("reading the old data", commands::print_owner(&old_data)).await?;
        let new_owner =
            shell.line("finding the server's user", commands::print_server_user()).await?;
        root.run("preparing the new copy", commands::prepare(NEW_ROOT, &new_data, &new_owner))
            .await?;
        let carried = Mutex::default();
        let copy = NewCopy { _container: container, root, old_owner, new_owner, carried };
        copy.initialize(new, old_server).await?;
        Ok(copy)
    }

    /// Replaces all in the data directory by an empty server. No server may run on it.
    pub(super) async fn initialize(
        &self,
        new: &Version<'_>,
        old_server: &Server,
    ) -> Result<(), Fault> {
        let data = new.directory.path_in(NEW_ROOT);
        self.root.run("preparing the new copy", commands::empty(&data)).await?;
        let owner = self.root.as_user(&self.new_owner);
        owner.run("initdb", commands::initdb(&data, old_server)).await.map(drop)
    }

    /// Starts the new server with the files that the old one has now, unless it lacks an extension.
    pub(super) async fn start_server(
        &self,
        upgrade: &Upgrade<'_>,
        new: &Version<'_>,
        old: &Survey,
        libraries: &[String],
    ) -> Result<PrivateServer, Fault> {
        self.carry_files(upgrade).await?;
        let server = new.start(upgrade, &self.new_owner, &old.server.superuser, libraries).await?;
        old.check_extensions(&server.shell.available_extensions().await?).map_err(refusal)?;
        Ok(server)
    }

    /// Copies the settings and the files of the user. Those that have gone since an earlier call go too.
    async fn carry_files(&self, upgrade: &Upgrade<'_>) -> Result<(), Fault> {
        let step = "copying the settings and other files";
        let wanted = &upgrade.work.upgrade;
        let old_data = Path::new(&wanted.old.below);
        let new_data = Path::new(&wanted.new.below);
        let entries = self.list_old(old_data).await?;
        let chosen = carried::choose(&entries, old_data, new_data).map_err(refusal)?;
        let pairs = Vec::from_iter(chosen.iter().map(|file| mounted(&file.from, &file.to)));
        let written = Vec::from_iter(pairs.iter().map(|(_, to)| to.clone()));
        let earlier =
            std::mem::replace(&mut *crate::standbys::lock(&self.carried), written.clone());
        for gone in earlier.iter().filter(|path| !written.contains(path)) {
            self.root.run(step, commands::remove(gone)).await?;
        }
        // The kernel limits the length of a command line.
        for batch in pairs.chunks(200) {
            self.root.run(step, commands::copy(batch, &self.old_owner, &self.new_owner)).await?;
        }
        // Other services may share the volume, and write beside the database.
        let kept = carried::directories_to_keep(old_data, new_data);
        let kept = Vec::from_iter(kept.into_iter().map(|directory| mounted(directory, directory)));
        let keep = commands::copy_owner_and_mode(&kept, &self.old_owner, &self.new_owner);
        self.root.run(step, keep).await?;

        // With the setting of `sync`, each commit would wait for a standby that the new server lacks.
        let new_data = wanted.new.path_in(NEW_ROOT);
        let settings = self.root.run(step, commands::print_auto_settings(&new_data)).await?;
        if let Some(cleaned) = jaco_wal::without_sync_setting(&settings) {
            let write = commands::write_auto_settings(&new_data);
            succeeded(step, self.root.attempt(write, &cleaned).await?)?;
        }
        Ok(())
    }

    /// Returns the entries of the old data directory and of those above it, from the volume's root.
    async fn list_old(&self, old_data: &Path) -> Result<Vec<PathBuf>, Fault> {
        let mut entries = Vec::new();
        for directory in carried::directories_to_list(old_data) {
            let list = commands::list(OLD_ROOT, &directory.display().to_string());
            let names = String::from_utf8(self.root.run("listing the old files", list).await?);
            let names = names.map_err(|_| {
                failure("a file beside the database has a name that is not UTF-8")
                    .with("hint", "rename it, or move it into a directory")
            })?;
            for name in names.split_terminator('\0') {
                entries.push(Path::new(name).components().skip(1).collect());
            }
        }
        Ok(entries)
    }

    /// Fails unless the new server has shut down cleanly, and makes its files durable.
    pub(super) async fn seal(&self, new: &Version<'_>) -> Result<(), Fault> {
        let seal = commands::seal(&new.directory.path_in(NEW_ROOT));
        self.root.run("syncing the new data", seal).await.map(drop)
    }
}

/// Returns a path of the old volume and one of the new, as the container that copies the files has them.
fn mounted(from: &Path, to: &Path) -> (String, String) {
    let below = |root: &str, path: &Path| Path::new(root).join(path).display().to_string();
    (below(OLD_ROOT, from), below(NEW_ROOT, to))
}

/// Creates the empty volume or directory, and marks a volume as one that no service may mount.
async fn create_storage(upgrade: &Upgrade<'_>) -> Result<(), Fault> {
    let Upgrade { volumes, engine, state, operation, work, .. } = upgrade;
    let copy = recorded_copy(state, &work.copy)?;
    filling::check_names(volumes, engine, &[&work.copy], Purpose::Upgrade).await?;
    filling::create(volumes, engine, state, copy, Purpose::Upgrade).await?;
    let mut mounts = Mounts::default();
    let mut actions = copies::marks(engine, &[copy], &mut mounts).await?;
    if copy.is_directory() {
        let directory = filling::mount(engine, copy, &mut mounts).await?;
        let owner = id_shift(engine, state, &operation.subject()).await?;
        actions.push(CopyAction::Create { directory, owner });
    }
    copies::change(volumes, mounts, actions).await
}

/// Fails unless the disk of the new copy has room for as much as the old data, and for the load's WAL.
pub(super) async fn check_room(
    upgrade: &Upgrade<'_>,
    old: &Version<'_>,
    new: &Version<'_>,
    old_server: &Server,
) -> Result<(), Fault> {
    let mut mounts = Mounts::default();
    let directories = [old, new].map(|Version { location, .. }| {
        let is_directory = DataSource::parse(location).is_directory();
        let source = if is_directory { AgentSource::Path } else { AgentSource::Volume };
        mounts.readable(source(location.clone()))
    });
    let uses = measured(upgrade.volumes, mounts, Task::Measure(directories.into())).await?;
    let [old_use, new_use] = uses.as_slice() else {
        return Err(failure("the agent has not measured both copies"));
    };
    let needed = (old_use.size + old_server.size.min(WAL_BYTES_MAX)).saturating_sub(new_use.size);
    if needed <= new_use.room {
        return Ok(());
    }
    let message = format!(
        "the new data needs {}, and {} has room for {}",
        ByteSize(needed),
        upgrade.volumes.host(),
        ByteSize(new_use.room)
    );
    let hint = "free that much, or first take the service to a larger disk with `jaco move`";
    Err(Fault::new(ErrorCode::NoSpace, message).with("hint", hint))
}
