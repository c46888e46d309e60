//! Gives copies their roles on the disk, and removes them. Each step can be repeated after a crash.
//!
//! A volume has its role in a marker. A host directory has it in its name.

pub(crate) mod filling;
mod host_directory;
mod neighbours;
pub(crate) mod takeover;
mod whole;

pub(crate) use host_directory::{HostDirectory, look_up, type_of};
pub(crate) use neighbours::{Replaced, check_alone, check_name_alone};
pub(crate) use whole::report_misjudged;

use crate::agent::{Agent, IdleAgent, Mounts};
use crate::standbys::work;
use crate::volumes::Volumes;
use futures_util::future::join_all;
use jaco_agents::engine_fault;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::data::DataSource;
use jaco_model::entity::{CopyKey, Marker, Part, PartKind, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_runtime::{AgentSource, Engine, PathContent, VolumeLayout, volume_location};
use jaco_state::State;
use jaco_wire::agent::{CopyAction, Outcome, Task};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The time after a retirement in which a write counts as one from before it. The clock of the host
/// may be ahead of the cluster's.
const CLOCK_ALLOWANCE: Millis = Millis::secs(10);

/// Acts on the new roles of this node's copies of a volume or directory, and reports them.
pub(crate) async fn mark(volumes: &Volumes, name: &str) -> Result<(), Fault> {
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let me = volumes.cluster.me();
    let mut copies = Vec::from_iter(state.copies_named(name).filter(|copy| {
        Some(&copy.key.node) == me.as_ref() && !matches!(copy.role, Role::Filling | Role::Removing)
    }));
    let primary = copies.iter().find(|copy| copy.role == Role::Primary).copied();
    copies.retain(|copy| !copy.is_marked);
    // The report of the primary starts the service, so it comes last.
    copies.sort_by_key(|copy| copy.role == Role::Primary);
    for copy in &copies {
        whole::check_judged(volumes, copy).await?;
        if let Some(id) = unfit_standby(volumes, &engine, &state, copy).await? {
            return volumes.report(DataReport::Standby { id, step: StandbyReport::Unfit }).await;
        }
        if copy.role == Role::Primary {
            volumes.own_copies.remove(&copy.key.numbered()).await?;
        }
    }
    if DataSource::parse(name).is_directory() {
        let renamed = once_in_use(volumes, &copies).await?;
        rename(volumes, &engine, name, primary, &renamed).await?;
    } else {
        let mut mounts = Mounts::default();
        let actions = marks(&engine, &copies, &mut mounts).await?;
        change(volumes, mounts, actions).await?;
    }
    for copy in copies {
        // The switch retires whatever the node should have, which may have been deleted.
        let is_gone = copy.role.is_set_aside() && !exists(&engine, copy).await?;
        if !is_gone {
            whole::note(volumes, copy).await?;
        }
        let role = if is_gone { Role::Removing } else { copy.role };
        volumes.report(DataReport::Marked { copy: copy.key.clone(), role }).await?;
    }
    Ok(())
}

/// Returns the copies that are or were the primary. The others have never had the plain name, so a
/// directory with that name is not theirs.
async fn once_in_use<'a>(
    volumes: &Volumes,
    copies: &[&'a VolumeCopy],
) -> Result<Vec<&'a VolumeCopy>, Fault> {
    let mut used = Vec::new();
    for copy in copies {
        if !volumes.own_copies.has(&copy.key.numbered()).await? {
            used.push(*copy);
        }
    }
    Ok(used)
}

/// Returns the id of the standby that a move has made of a directory which cannot be renamed.
async fn unfit_standby(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copy: &VolumeCopy,
) -> Result<Option<u64>, Fault> {
    if copy.role != Role::Standby || !copy.is_directory() || exists(engine, copy).await? {
        return Ok(None);
    }
    let directory = HostDirectory::find(engine, &copy.key.name).await?;
    if obstacle_to_rename(volumes, engine, &directory, copy).await?.is_none() {
        return Ok(None);
    }
    let mut places = state.placed_standbys().map(|(_, place)| place);
    Ok(places.find(|place| place.copies.contains(&copy.key)).map(|place| place.id))
}

/// Returns the role that a copy has on the disk: in its marker, or else in this node's note.
pub(crate) async fn marked_role(
    volumes: &Volumes,
    engine: &Engine,
    copy: &VolumeCopy,
) -> Result<Option<Role>, Fault> {
    if !copy.is_directory()
        && let Some(marker) = engine.volume_marker(&copy.location()).await.map_err(engine_fault)?
    {
        return Ok(Some(marker.role));
    }
    Ok(whole::marker(volumes, &copy.key).await?.map(|marker| marker.role))
}

/// Fails if the disk says that a copy must not be written, whatever the state says.
pub(crate) async fn check_refreshable(
    volumes: &Volumes,
    engine: &Engine,
    copies: &[&VolumeCopy],
) -> Result<(), Fault> {
    for copy in copies {
        let role = marked_role(volumes, engine, copy).await?;
        if let Some(role @ (Role::Primary | Role::Retired | Role::Diverged)) = role {
            return Err(not_refreshable(copy, role));
        }
    }
    Ok(())
}

fn not_refreshable(copy: &VolumeCopy, role: Role) -> Fault {
    let role = role.as_str();
    let message = format!("{} is marked as a {role} copy, so it is not written", copy.location());
    Fault::new(ErrorCode::Conflict, message).with("hint", "see `jaco volume ls`")
}

/// Starts the agent that [`mark`] will need for a copy, because the services wait for that mark.
/// Returns `None` for a volume that has no marker.
pub(crate) async fn start_marker(
    volumes: &Volumes,
    engine: &Engine,
    copy: &VolumeCopy,
) -> Result<Option<IdleAgent>, Fault> {
    let mut mounts = Mounts::default();
    if copy.is_directory() {
        HostDirectory::find(engine, &copy.key.name).await?.mount(engine, &mut mounts).await?;
    } else if marks(engine, &[copy], &mut mounts).await?.is_empty() {
        return Ok(None);
    }
    IdleAgent::start(volumes, mounts, &Task::Change(Vec::new())).await.map(Some)
}

/// Starts the agents that mark the copies of a restore or promotion after its switch, all at once. One
/// that fails to start is started again then.
pub(crate) async fn start_markers_of_replacements(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copies: &[&VolumeCopy],
) -> Vec<IdleAgent> {
    let mut starts = Vec::new();
    for copy in copies {
        starts.push(start_marker_of_replacement(volumes, engine, state, copy));
    }
    join_all(starts).await.into_iter().flatten().flatten().collect()
}

/// Like [`start_marker`], for a copy that may retire data on this node. [`mark`] has one agent for
/// both, which mounts the old volume first.
async fn start_marker_of_replacement(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copy: &VolumeCopy,
) -> Result<Option<IdleAgent>, Fault> {
    if copy.is_directory() {
        return start_marker(volumes, engine, copy).await;
    }
    let mut mounts = Mounts::default();
    if let Some(old) = volume_location(state, &copy.key.name, &copy.key.node) {
        mount_marker(engine, &old, &mut mounts).await?;
    }
    if mount_marker(engine, &copy.location(), &mut mounts).await?.is_none() {
        return Ok(None);
    }
    IdleAgent::start(volumes, mounts, &Task::Change(Vec::new())).await.map(Some)
}

/// Returns the record of a copy that an operation names.
pub(crate) fn recorded_copy<'a>(state: &'a State, key: &CopyKey) -> Result<&'a VolumeCopy, Fault> {
    let Some(copy) = state.volume_copies.get(key) else {
        let message = format!("{} was removed meanwhile", key.name);
        return Err(Fault::new(ErrorCode::RestoreFailed, message));
    };
    Ok(copy)
}

/// Returns the anonymous volumes on this node that the copies replace.
pub(crate) async fn replaced_anonymous(
    engine: &Engine,
    copies: &[&VolumeCopy],
) -> Result<Vec<(Part, String)>, Fault> {
    let mut found = Vec::new();
    for VolumeCopy { key, part, .. } in copies {
        if part.kind == PartKind::Anonymous && has_volume(engine, &key.name).await? {
            found.push((part.clone(), key.name.clone()));
        }
    }
    Ok(found)
}

/// Returns true if this node has a copy that is not the primary.
pub(crate) async fn exists(engine: &Engine, copy: &VolumeCopy) -> Result<bool, Fault> {
    if !copy.is_directory() {
        return has_volume(engine, &copy.location()).await;
    }
    let path = HostDirectory::find(engine, &copy.key.name).await?.numbered(copy.key.number);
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
    for copy in copies.iter().filter(|copy| !copy.is_directory()) {
        if let Some(file) = mount_marker(engine, &copy.location(), mounts).await? {
            // A marker that cannot be read is repaired by this one.
            let earlier = engine.volume_marker(&copy.location()).await.ok().flatten();
            let epoch = earlier.map_or(copy.epoch, |earlier| earlier.epoch.max(copy.epoch));
            let marker = Marker { role: copy.role, epoch };
            actions.push(CopyAction::Mark { file, marker });
        }
    }
    Ok(actions)
}

/// Returns the path of a volume's marker in the agent, unless the volume has no place for one.
async fn mount_marker(
    engine: &Engine,
    volume: &str,
    mounts: &mut Mounts,
) -> Result<Option<PathBuf>, Fault> {
    let layout = engine.volume_layout(volume).await.map_err(engine_fault)?;
    let Some(VolumeLayout::Below(above)) = layout else { return Ok(None) };
    Ok(Some(mounts.writable(AgentSource::Path(above)).join(Marker::FILE)))
}

async fn rename(
    volumes: &Volumes,
    engine: &Engine,
    name: &str,
    primary: Option<&VolumeCopy>,
    unmarked: &[&VolumeCopy],
) -> Result<(), Fault> {
    let directory = HostDirectory::find(engine, name).await?;
    // Only the node that the data has moved to was checked before the switch.
    if primary.is_none()
        && let Some(retired) = unmarked.first()
        && let Some(obstacle) = obstacle_to_rename(volumes, engine, &directory, retired).await?
    {
        tracing::warn!(path = name, obstacle, "a replaced directory keeps its name");
        return Ok(());
    }
    let mut present = BTreeSet::new();
    for number in unmarked.iter().map(|copy| copy.key.number) {
        if look_up(engine, &directory.numbered(number)).await? != PathContent::Missing {
            present.insert(number);
        }
    }
    let mut mounts = Mounts::default();
    let actions = directory.mount(engine, &mut mounts).await?.renames(primary, unmarked, &present);
    change(volumes, mounts, actions).await?;
    // The agent skips a rename onto a directory that someone has created meanwhile.
    if let Some(new) = primary
        && !new.is_marked
    {
        let left = directory.numbered(new.key.number);
        if look_up(engine, &left).await? != PathContent::Missing {
            return Err(not_renamed(&left, name));
        }
    }
    Ok(())
}

fn not_renamed(from: &str, to: &str) -> Fault {
    Fault::new(ErrorCode::RestoreFailed, format!("cannot rename {from} to {to}"))
}

/// Returns a mount point or another owner's directory in the directory that a copy stands for.
async fn obstacle_to_rename(
    volumes: &Volumes,
    engine: &Engine,
    directory: &HostDirectory,
    copy: &VolumeCopy,
) -> Result<Option<String>, Fault> {
    if let Some(point) = directory.mount_point().await? {
        return Ok(Some(point));
    }
    let CopyKey { name, node, .. } = &copy.key;
    let replaced = Replaced::find(engine, &volumes.state(), &copy.group, node, name).await?;
    Ok(replaced.and_then(|mut replaced| replaced.foreign.pop()).map(|foreign| foreign.other.path))
}

/// Removes a copy, and reports that it is gone.
pub(crate) async fn remove(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    let engine = volumes.engine().await?;
    let note = key.numbered();
    let Some(copy) = volumes.state().volume_copies.get(key).cloned() else { return Ok(()) };
    if copy.role != Role::Removing {
        return Ok(());
    }
    whole::check_judged(volumes, &copy).await?;
    // The note keeps a removal that was cut from being taken for a write.
    if copy.is_expired && !volumes.own_copies.has(&note).await? {
        if was_written(volumes, &engine, &copy).await? {
            return volumes.report(DataReport::Kept { copy: key.clone() }).await;
        }
        if copy.is_directory() {
            note_as_own(volumes, key).await?;
        }
    }
    let is_own = !needs_note(&copy) || volumes.own_copies.has(&note).await?;
    if is_own {
        work::close_before_removal(volumes, key).await?;
        delete(volumes, &engine, &copy).await?;
        whole::forget(volumes, key).await?;
    }
    volumes.own_copies.remove(&note).await?;
    volumes.report(DataReport::Marked { copy: key.clone(), role: Role::Removing }).await
}

/// Deletes the data of a copy, if it exists.
async fn delete(volumes: &Volumes, engine: &Engine, copy: &VolumeCopy) -> Result<(), Fault> {
    if !copy.is_directory() {
        engine.remove_volume(&copy.location()).await.map_err(engine_fault)?;
        return Ok(());
    }
    let directory = HostDirectory::find(engine, &copy.key.name).await?;
    if look_up(engine, &directory.numbered(copy.key.number)).await? == PathContent::Missing {
        return Ok(());
    }
    let mut mounts = Mounts::default();
    let path = directory.mount(engine, &mut mounts).await?.numbered(copy.key.number);
    change(volumes, mounts, vec![CopyAction::Remove(path.into())]).await
}

/// Returns true if a file of a copy has changed since its retirement: by a container that JACO does
/// not manage, or by the service itself while its node was cut off.
async fn was_written(volumes: &Volumes, engine: &Engine, copy: &VolumeCopy) -> Result<bool, Fault> {
    if !exists(engine, copy).await? {
        return Ok(false);
    }
    let mut mounts = Mounts::default();
    let directory = mounts.readable(agent_source(engine, copy).await?);
    let checked_at = copy.takeover.and_then(|takeover| takeover.checked_at);
    let since = checked_at.unwrap_or(copy.data_as_of).after(CLOCK_ALLOWANCE);
    let agent = Agent::start(volumes, mounts, Task::FindWrites { directory, since }).await?;
    Ok(matches!(agent.run(None, &()).await?, Outcome::Written))
}

/// Returns the volume or directory of a copy that is not the primary.
pub(crate) async fn agent_source(engine: &Engine, copy: &VolumeCopy) -> Result<AgentSource, Fault> {
    if !copy.is_directory() {
        return Ok(AgentSource::Volume(copy.location()));
    }
    let directory = HostDirectory::find(engine, &copy.key.name).await?;
    Ok(AgentSource::Path(directory.numbered(copy.key.number)))
}

/// Writes down that this node creates a copy, which it may therefore remove.
pub(crate) async fn note_as_own(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    volumes.own_copies.write(&key.numbered(), Vec::new()).await
}

/// Returns true for a copy whose record does not prove that JACO has made what has its name. A
/// restore or move fails if that name is taken, perhaps by current data that an older state lacks.
fn needs_note(copy: &VolumeCopy) -> bool {
    copy.epoch == 0 && copy.key.number > 0
}

pub(crate) async fn change(
    volumes: &Volumes,
    mounts: Mounts,
    actions: Vec<CopyAction>,
) -> Result<(), Fault> {
    if actions.is_empty() {
        return Ok(());
    }
    // An agent that has waited may be gone, and the actions can be repeated.
    if let Some(idle) = volumes.moves.take_marker(&mounts)
        && idle.perform_promptly(Task::Change(actions.clone())).await.is_ok()
    {
        return Ok(());
    }
    let agent = Agent::start(volumes, mounts, Task::Change(actions)).await?;
    agent.run(None, &()).await.map(drop)
}
