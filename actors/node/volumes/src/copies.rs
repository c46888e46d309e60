//! Gives copies their roles on the disk, and removes them. Each step can be repeated after a crash.
//!
//! A volume has its role in a marker. A host directory has it in its name.

mod host_directory;
mod neighbours;

pub(crate) use host_directory::{Folder, look_up};
pub(crate) use neighbours::{Replaced, check_alone};

use crate::agent::{Agent, Mounts};
use crate::volumes::{Volumes, engine_fault};
use jaco_model::command::DataReport;
use jaco_model::entity::{CopyKey, Marker, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_runtime::{AgentSource, Engine, PathContent, VolumeLayout};
use jaco_wire::agent::{CopyAction, Outcome, Task};
use std::collections::BTreeSet;

/// The time after a retirement in which a write counts as one from before it. The clock of the host
/// may be ahead of the cluster's.
const CLOCK_ALLOWANCE: Millis = Millis::secs(10);

/// Acts on the new roles of this node's copies of a volume or directory, and reports them.
pub(crate) async fn mark(volumes: &Volumes, name: &str) -> Result<(), Fault> {
    let (engine, state, me) = (volumes.engine().await?, volumes.state(), volumes.cluster.me());
    let mut copies = Vec::from_iter(state.copies_named(name).filter(|it| {
        Some(&it.key.node) == me.as_ref() && matches!(it.role, Role::Primary | Role::Retired)
    }));
    let primary = copies.iter().find(|it| it.role == Role::Primary).copied();
    copies.retain(|it| !it.is_marked);
    // The report of the primary starts the service, so it comes last.
    copies.sort_by_key(|it| it.role == Role::Primary);
    for copy in &copies {
        volumes.own_copies.remove(&copy.key.numbered()).await?;
    }
    match name.starts_with('/') {
        true => rename(volumes, &engine, name, primary, &copies).await?,
        false => {
            let mut mounts = Mounts::default();
            let actions = marks(&engine, &copies, &mut mounts).await?;
            change(volumes, mounts, actions).await?;
        }
    }
    for copy in copies {
        // The switch retires whatever the node should have, which may have been deleted.
        let is_gone = copy.role == Role::Retired && !exists(&engine, copy).await?;
        let role = if is_gone { Role::Removing } else { copy.role };
        volumes.report(DataReport::Marked { copy: copy.key.clone(), role }).await?;
    }
    Ok(())
}

/// Returns true if this node has a copy that is not the primary.
pub(crate) async fn exists(engine: &Engine, copy: &VolumeCopy) -> Result<bool, Fault> {
    if !copy.is_folder() {
        return has_volume(engine, &copy.location()).await;
    }
    let path = Folder::find(engine, &copy.key.name).await?.numbered(copy.key.number);
    Ok(look_up(engine, &path).await? != PathContent::Missing)
}

pub(crate) async fn has_volume(engine: &Engine, name: &str) -> Result<bool, Fault> {
    Ok(engine.volume_layout(name).await.map_err(engine_fault)?.is_some())
}

/// Returns the actions that mark volumes. A missing one gets none, and the runtime reports it.
pub(crate) async fn marks(
    engine: &Engine,
    copies: &[&VolumeCopy],
    mounts: &mut Mounts,
) -> Result<Vec<CopyAction>, Fault> {
    let mut actions = Vec::new();
    for copy in copies.iter().filter(|it| !it.is_folder()) {
        let layout = engine.volume_layout(&copy.location()).await.map_err(engine_fault)?;
        if let Some(VolumeLayout::Below(above)) = layout {
            let file = mounts.writable(AgentSource::Path(above)).join(Marker::FILE);
            let marker = Marker { role: copy.role, epoch: copy.epoch };
            actions.push(CopyAction::Mark { file, marker });
        }
    }
    Ok(actions)
}

async fn rename(
    volumes: &Volumes,
    engine: &Engine,
    name: &str,
    primary: Option<&VolumeCopy>,
    unmarked: &[&VolumeCopy],
) -> Result<(), Fault> {
    let folder = Folder::find(engine, name).await?;
    // Only the node that the data has moved to was checked before the switch.
    if primary.is_none()
        && let Some(retired) = unmarked.first()
        && let Some(obstacle) = obstacle_to_rename(volumes, engine, &folder, retired).await?
    {
        tracing::warn!(path = name, obstacle, "a replaced directory keeps its name");
        return Ok(());
    }
    let mut present = BTreeSet::new();
    for number in unmarked.iter().map(|it| it.key.number) {
        if look_up(engine, &folder.numbered(number)).await? != PathContent::Missing {
            present.insert(number);
        }
    }
    let mut mounts = Mounts::default();
    let actions = folder.mount(engine, &mut mounts).await?.renames(primary, unmarked, &present);
    change(volumes, mounts, actions).await?;
    // The agent skips a rename onto a directory that someone has created meanwhile.
    let Some(new) = primary.filter(|it| !it.is_marked) else { return Ok(()) };
    let left = folder.numbered(new.key.number);
    match look_up(engine, &left).await? {
        PathContent::Missing => Ok(()),
        _ => Err(Fault::new(ErrorCode::RestoreFailed, format!("cannot rename {left} to {name}"))),
    }
}

/// Returns a mount point or another owner's directory in the directory that a copy stands for.
async fn obstacle_to_rename(
    volumes: &Volumes,
    engine: &Engine,
    folder: &Folder,
    copy: &VolumeCopy,
) -> Result<Option<String>, Fault> {
    if let Some(point) = folder.mount_point().await {
        return Ok(Some(point));
    }
    let CopyKey { name, node, .. } = &copy.key;
    let replaced = Replaced::find(engine, &volumes.state(), &copy.group, node, name).await?;
    Ok(replaced.and_then(|mut replaced| replaced.foreign.pop()).map(|(other, _)| other.path))
}

/// Removes a copy, and reports that it is gone.
pub(crate) async fn remove(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    let (engine, note) = (volumes.engine().await?, key.numbered());
    let copy = volumes.state().volume_copies.get(key).cloned();
    let Some(copy) = copy.filter(|it| it.role == Role::Removing) else { return Ok(()) };
    // The note keeps a removal that was cut from being taken for a write.
    if copy.is_expired && !volumes.own_copies.has(&note).await? {
        if was_written(volumes, &engine, &copy).await? {
            return volumes.report(DataReport::Kept { copy: key.clone() }).await;
        }
        if copy.is_folder() {
            note_as_own(volumes, key).await?;
        }
    }
    let is_own = !needs_note(&copy) || volumes.own_copies.has(&note).await?;
    if is_own && copy.is_folder() {
        let (folder, mut mounts) = (Folder::find(&engine, &key.name).await?, Mounts::default());
        if look_up(&engine, &folder.numbered(key.number)).await? != PathContent::Missing {
            let path = folder.mount(&engine, &mut mounts).await?.numbered(key.number);
            change(volumes, mounts, vec![CopyAction::Remove(path.into())]).await?;
        }
    } else if is_own {
        engine.remove_volume(&copy.location()).await.map_err(engine_fault)?;
    }
    volumes.own_copies.remove(&note).await?;
    volumes.report(DataReport::Marked { copy: key.clone(), role: Role::Removing }).await
}

/// Returns true if a file of a copy has changed since its retirement: by a container that JACO does
/// not manage, or by the service itself while its node was cut off.
async fn was_written(volumes: &Volumes, engine: &Engine, copy: &VolumeCopy) -> Result<bool, Fault> {
    if !exists(engine, copy).await? {
        return Ok(false);
    }
    let source = if copy.is_folder() {
        AgentSource::Path(Folder::find(engine, &copy.key.name).await?.numbered(copy.key.number))
    } else {
        AgentSource::Volume(copy.location())
    };
    let mut mounts = Mounts::default();
    let directory = mounts.readable(source);
    let since = WallMs(copy.data_as_of.0.saturating_add(CLOCK_ALLOWANCE.0));
    let agent = Agent::start(volumes, mounts, Task::FindWrites { directory, since }).await?;
    Ok(matches!(agent.run(None, &()).await?, Outcome::Written))
}

/// Writes down that this node creates a copy, which it may therefore remove.
pub(crate) async fn note_as_own(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    volumes.own_copies.write(&key.numbered(), Vec::new()).await
}

/// Returns true for a copy whose record does not prove that JACO has made what has its name. A
/// restore fails if that name is taken, perhaps by current data that an older state lacks.
fn needs_note(copy: &VolumeCopy) -> bool {
    copy.epoch == 0 && copy.key.number > 0
}

async fn change(volumes: &Volumes, mounts: Mounts, actions: Vec<CopyAction>) -> Result<(), Fault> {
    if actions.is_empty() {
        return Ok(());
    }
    Agent::start(volumes, mounts, Task::Change(actions)).await?.run(None, &()).await.map(drop)
}
