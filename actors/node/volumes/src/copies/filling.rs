//! Creates the copies that a restore, a move or a standby fills, and mounts them for its agent.

use super::{HostDirectory, change, exists, has_volume, marked_role, marks, note_as_own, whole};
use crate::agent::Mounts;
use crate::purpose::Purpose;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::entity::{CopyKey, Role, VolumeCopy, numbered_copy};
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_state::State;
use std::path::PathBuf;

/// Returns the copies that no earlier attempt has left.
pub(crate) async fn uncreated<'a>(
    volumes: &Volumes,
    engine: &Engine,
    copies: &[&'a VolumeCopy],
) -> Result<Vec<&'a VolumeCopy>, Fault> {
    let mut new = Vec::new();
    for copy in copies {
        let is_own = volumes.own_copies.has(&copy.key.numbered()).await?;
        if !is_own || !exists(engine, copy).await? {
            new.push(*copy);
        }
    }
    Ok(new)
}

/// Marks those of the filling copies as such that were whole in an earlier standby, or an old primary.
/// They keep their files, so that only the differences are sent.
pub(crate) async fn reopen(
    volumes: &Volumes,
    engine: &Engine,
    copies: &[&VolumeCopy],
) -> Result<(), Fault> {
    let mut kept = Vec::new();
    for copy in copies {
        let former = if copy.takeover.is_some() { Role::Retired } else { Role::Standby };
        if whole::is_known_as(volumes, copy, former).await?
            && exists(engine, copy).await?
            && marked_role(volumes, engine, copy)
                .await?
                .is_some_and(|role| role == former || role == Role::Filling)
        {
            kept.push(*copy);
        }
    }
    for copy in &kept {
        note_as_own(volumes, &copy.key).await?;
    }
    let mut mounts = Mounts::default();
    let actions = marks(engine, &kept, &mut mounts).await?;
    change(volumes, mounts, actions).await?;
    for copy in &kept {
        whole::forget(volumes, &copy.key).await?;
    }
    Ok(())
}

/// Fails if a volume has the name of a new copy, and tells the next operation which number is free.
/// An earlier cluster has left that volume, or a switch after the backup that this cluster is from.
pub(crate) async fn check_names(
    volumes: &Volumes,
    engine: &Engine,
    new: &[&CopyKey],
    purpose: Purpose,
) -> Result<(), Fault> {
    let mut taken = None;
    let mut free = 0;
    for key in new {
        let mut number = key.number;
        while !key.source().is_directory()
            && has_volume(engine, &numbered_copy(&key.name, number)).await?
        {
            taken.get_or_insert(key);
            number += 1;
        }
        free = free.max(number);
    }
    match taken {
        Some(key) => Err(unrecorded_volume(&volumes.host(), &key.numbered(), free, purpose)),
        None => Ok(()),
    }
}

fn unrecorded_volume(host: &str, name: &str, free_number: u32, purpose: Purpose) -> Fault {
    let message = format!("{host} has a volume {name} that this cluster has no record of");
    let hint = if purpose == Purpose::Standby {
        "the standby is filled under another number, and that volume is left alone".to_owned()
    } else {
        format!("repeat the {}, which then fills a copy with another number", purpose.noun())
    };
    purpose.failure(message).with_free_copy(free_number).with("hint", hint)
}

/// Creates the volume of a copy, or claims the name of its directory, which the agent creates.
pub(crate) async fn create(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copy: &VolumeCopy,
    purpose: Purpose,
) -> Result<(), Fault> {
    if copy.is_directory() {
        let directory = HostDirectory::find(engine, &copy.key.name).await?;
        directory.check_replaceable(engine, state, &copy.key, purpose).await?;
        return claim(volumes, &copy.key).await;
    }
    claim(volumes, &copy.key).await?;
    engine.create_copy(state, copy).await
}

/// The name is free, so a note of a whole copy is about one that someone has deleted.
async fn claim(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    whole::forget(volumes, key).await?;
    note_as_own(volumes, key).await
}

/// Mounts a copy for writing, and returns the directory of its files in the container.
pub(crate) async fn mount(
    engine: &Engine,
    copy: &VolumeCopy,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    if copy.is_directory() {
        let directory = HostDirectory::find(engine, &copy.key.name).await?;
        return Ok(directory.mount(engine, mounts).await?.numbered(copy.key.number).into());
    }
    let name = copy.location();
    Ok(match engine.volume_layout(&name).await.map_err(engine_fault)? {
        Some(VolumeLayout::Below(above)) => {
            // Only this mount keeps `docker volume prune` from deleting files under the agent.
            mounts.readable(AgentSource::Volume(name));
            mounts.writable(AgentSource::Path(above)).join(VolumeLayout::FILES)
        }
        _ => mounts.writable(AgentSource::Volume(name)),
    })
}
