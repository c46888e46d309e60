//! Finds what a switch would take away from others: their directories inside the data that it
//! replaces, and the containers that would go on writing to the retired copy.

use super::look_up;
use crate::purpose::Purpose;
use crate::volumes::cluster_id;
use jaco_agents::engine_fault;
use jaco_model::data::DataSource;
use jaco_model::entity::{DataOperation, GroupKey};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_queries::{ForeignPath, PathOwner, foreign_paths};
use jaco_runtime::{Engine, PathContent, Writer, volume_location};
use jaco_state::State;
use jaco_state::ownership::DataMount;
use jaco_targets::Location;
use std::path::{Path, PathBuf};

/// A volume or host directory as this node has it now.
#[derive(Debug)]
pub(crate) struct Replaced {
    /// The engine's name of the volume, or the path.
    pub(crate) source: String,
    /// The path of its files without links.
    real: PathBuf,
    pub(crate) foreign: Vec<Foreign>,
}

/// The data of another owner inside a volume or host directory.
#[derive(Debug)]
pub(crate) struct Foreign {
    pub(crate) other: ForeignPath,
    /// Its path relative to that volume or directory.
    pub(crate) inner: PathBuf,
}

impl Replaced {
    /// Returns `None` if the node has only retired copies of that name.
    pub(crate) async fn find(
        engine: &Engine,
        state: &State,
        group: &GroupKey,
        node: &NodeId,
        name: &str,
    ) -> Result<Option<Replaced>, Fault> {
        let source = if DataSource::parse(name).is_directory() {
            Some(name.to_owned())
        } else {
            volume_location(state, name, node)
        };
        let Some(source) = source else { return Ok(None) };
        let mut candidates = foreign_paths(state, group, node);
        for other in &mut candidates {
            decode_target_path(state, other);
        }
        let own = engine.real_paths([source.clone()].into()).await.map_err(engine_fault)?;
        let Some(real) = own.get(&source).map(PathBuf::from) else { return Ok(None) };
        let paths = candidates.iter().map(|other| other.path.clone()).collect();
        let real_paths = engine.likely_paths(paths).await.map_err(engine_fault)?;
        let mut foreign = Vec::new();
        for other in candidates {
            let other_real = real_paths.get(&other.path).map(Path::new);
            let Some(inner) = other_real.and_then(|path| path.strip_prefix(&real).ok()) else {
                continue;
            };
            // Deployments that name the same directory share it on purpose.
            let is_shared = inner == Path::new("") && !matches!(other.owner, PathOwner::Target(_));
            if !is_shared && look_up(engine, &other.path).await? == PathContent::Present {
                foreign.push(Foreign { other, inner: inner.to_owned() });
            }
        }
        Ok(Some(Replaced { source, real, foreign }))
    }

    /// Fails if it has data of others that a switch would retire.
    pub(crate) fn check_own(&self, purpose: Purpose) -> Result<(), Fault> {
        let Some(Foreign { other, .. }) = self.foreign.first() else { return Ok(()) };
        if purpose == Purpose::Move {
            return Err(contains_foreign(&self.source, other));
        }
        Err(other.refusal(&self.source))
    }

    /// Fails if it is itself the data of another owner, which an overwrite could not leave.
    fn check_overwritable(&self) -> Result<(), Fault> {
        match self.foreign.iter().find(|foreign| foreign.inner == Path::new("")) {
            Some(foreign) => Err(foreign.other.refusal(&self.source)),
            None => Ok(()),
        }
    }

    /// Fails if a container that JACO does not manage writes to it. The state has the containers of
    /// the cluster stopped, or refuses because of them.
    fn check_writers(&self, writers: &[Writer]) -> Result<(), Fault> {
        for writer in writers.iter().filter(|writer| writer.instance.is_none()) {
            if writer.mounts.iter().any(|mount| self.is_written_through(mount)) {
                return Err(foreign_writer(&writer.name, &self.source));
            }
        }
        Ok(())
    }

    /// Returns true for a mount of its own files. A mount of a directory above sees the new ones.
    fn is_written_through(&self, mount: &DataMount) -> bool {
        let Ok(inner) = Path::new(&mount.real).strip_prefix(&self.real) else {
            return mount.source == self.source;
        };
        self.foreign.iter().all(|foreign| !inner.starts_with(&foreign.inner))
    }
}

/// Fails unless the data that an operation replaces on its node is the group's alone.
pub(crate) async fn check_alone(
    engine: &Engine,
    state: &State,
    operation: &DataOperation,
) -> Result<(), Fault> {
    let DataOperation { group, node, work, .. } = operation;
    let writers = engine.writers(&cluster_id(state), None).await.map_err(engine_fault)?;
    for name in operation.replaced_names() {
        let Some(replaced) = Replaced::find(engine, state, group, node, name).await? else {
            continue;
        };
        if operation.overwritten().iter().any(|part| part.name == name) {
            replaced.check_overwritable()?;
        } else {
            replaced.check_own(Purpose::of(work))?;
        }
        replaced.check_writers(&writers)?;
    }
    Ok(())
}

/// Like [`check_alone`], for one volume or directory that a move would replace on `node`.
pub(crate) async fn check_name_alone(
    engine: &Engine,
    state: &State,
    group: &GroupKey,
    node: &NodeId,
    name: &str,
) -> Result<(), Fault> {
    let Some(replaced) = Replaced::find(engine, state, group, node, name).await? else {
        return Ok(());
    };
    replaced.check_own(Purpose::Move)?;
    replaced.check_writers(&engine.writers(&cluster_id(state), None).await.map_err(engine_fault)?)
}

/// Replaces the path of a target by the one that its URL means, which may have escapes.
fn decode_target_path(state: &State, other: &mut ForeignPath) {
    if let PathOwner::Target(name) = &other.owner
        && let Ok(target) = state.find_target(name)
        && let Ok(Location::Directory { path, .. }) = target.url.parse()
    {
        other.path = path.display().to_string();
    }
}

fn foreign_writer(container: &str, source: &str) -> Fault {
    let message = format!(
        "container {container} writes to {source}, and would go on writing to the replaced data"
    );
    let hint = if DataSource::parse(source).is_directory() {
        format!("run `docker stop {container}` first, and start it again afterwards")
    } else {
        format!(
            "run `docker stop {container}` first, and afterwards give it the volume that is the \
             primary in `jaco volume ls`"
        )
    };
    Fault::new(ErrorCode::ForeignWriter, message).with_user(container).with("hint", hint)
}

fn contains_foreign(source: &str, other: &ForeignPath) -> Fault {
    let inner = match &other.owner {
        PathOwner::Target(name) => format!("the backup target {name}"),
        PathOwner::Deployment | PathOwner::Former => {
            format!("{} of another deployment", other.path)
        }
    };
    let message = format!("a move would set {source} aside, and it contains {inner}");
    Fault::new(ErrorCode::InUse, message).with("hint", "put that elsewhere, and try again")
}
