//! Creates the copies of a restore and fills them. Nothing that is in use is written before the
//! switch, and after it only by `overwrite`.
//!
//! After a failure the state has the copies removed. `copies.rs` does that, and acts on the switch.

mod overwrite;

use crate::agent::{Agent, Mounts};
use crate::copies::{self, HostDirectory};
use crate::volumes::{Volumes, engine_fault, id_shift};
use jaco_model::command::DataReport;
use jaco_model::entity::{
    CopyKey, DataOperation, DataPhase, Part, PartKind, RestoreWork, VolumeCopy, numbered_copy,
};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_state::{FREE_COPY_DETAIL, State};
use jaco_targets::Patience;
use jaco_wire::agent::{IdShifts, RestoreTask, RestoredPlace, Task};
use std::path::PathBuf;

/// Performs this node's step before the switch, or that after it, and returns its report.
pub(crate) async fn run(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &RestoreWork,
    patience: &Patience,
) -> Result<DataReport, Fault> {
    let id = operation.id;
    if operation.is_overwriting() {
        overwrite::write(volumes, operation, work, patience).await?;
        return Ok(DataReport::Overwritten { operation: id });
    }
    volumes.report(DataReport::Phase { operation: id, phase: DataPhase::Filling }).await?;
    copies::check_alone(&volumes.engine().await?, &volumes.state(), operation).await?;
    let mut anonymous = Vec::new();
    if !work.copies.is_empty() {
        anonymous = fill(volumes, operation, work, patience).await?;
    }
    if !work.overwritten.is_empty() {
        overwrite::try_out(volumes, operation, work, patience).await?;
    }
    // Hours may have passed.
    copies::check_alone(&volumes.engine().await?, &volumes.state(), operation).await?;
    Ok(DataReport::Filled { operation: id, anonymous })
}

/// Makes the copies whole and synced, and returns the anonymous volumes that they replace.
async fn fill(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &RestoreWork,
    patience: &Patience,
) -> Result<Vec<(Part, String)>, Fault> {
    let (store, repository) =
        volumes.open_repository(&operation.target, &work.repository, false, patience).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    check_names(volumes, &engine, work).await?;
    let mut mounts = Mounts::default();
    let mut places = Vec::new();
    let mut copies = Vec::new();
    for (saved, key) in &work.copies {
        let copy = recorded_copy(&state, key)?;
        let directory = if copy.is_directory() {
            prepare_directory(volumes, &engine, &state, copy, &mut mounts).await?
        } else {
            prepare_volume(volumes, &engine, &state, copy, &mut mounts).await?
        };
        places.push(RestoredPlace { saved: saved.clone(), directory });
        copies.push(copy);
    }
    let marks = copies::marks(&engine, &copies, &mut mounts).await?;
    let id_shifts = id_shifts(&engine, &state, operation, work).await?;
    let task = RestoreTask { repository, backup: work.backup.id.clone(), marks, places, id_shifts };
    let agent = Agent::start(volumes, mounts, Task::Restore(task)).await?;
    agent.run(Some(&*store), &()).await?;
    replaced_anonymous(&engine, &copies).await
}

/// Returns the record of a copy that an operation names.
pub(crate) fn recorded_copy<'a>(state: &'a State, key: &CopyKey) -> Result<&'a VolumeCopy, Fault> {
    let Some(copy) = state.volume_copies.get(key) else {
        let message = format!("{} was removed meanwhile", key.name);
        return Err(Fault::new(ErrorCode::RestoreFailed, message));
    };
    Ok(copy)
}

async fn id_shifts(
    engine: &Engine,
    state: &State,
    operation: &DataOperation,
    work: &RestoreWork,
) -> Result<IdShifts, Fault> {
    let to = id_shift(engine, state, &operation.group).await?;
    Ok(IdShifts { from: work.backup.contents.id_shift, to })
}

/// Fails if a volume has the name of a new copy, and tells the next restore which number is free.
/// An earlier cluster has left that volume, or a restore after the backup that this one is from.
async fn check_names(volumes: &Volumes, engine: &Engine, work: &RestoreWork) -> Result<(), Fault> {
    let mut taken = None;
    let mut free = 0;
    for (_, key) in &work.copies {
        let mut number = key.number;
        while !key.source().is_directory()
            && copies::has_volume(engine, &numbered_copy(&key.name, number)).await?
        {
            taken.get_or_insert(key);
            number += 1;
        }
        free = free.max(number);
    }
    match taken {
        Some(key) => Err(unrecorded_volume(&volumes.host(), &key.numbered(), free)),
        None => Ok(()),
    }
}

fn unrecorded_volume(host: &str, name: &str, free_number: u32) -> Fault {
    let message = format!("{host} has a volume {name} that this cluster has no record of");
    Fault::new(ErrorCode::RestoreFailed, message)
        .with(FREE_COPY_DETAIL, free_number)
        .with("hint", "repeat the restore, which then fills a copy with another number")
}

async fn prepare_volume(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copy: &VolumeCopy,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    let name = copy.location();
    copies::note_as_own(volumes, &copy.key).await?;
    engine.create_copy(state, copy).await?;
    Ok(match engine.volume_layout(&name).await.map_err(engine_fault)? {
        Some(VolumeLayout::Below(above)) => {
            // Only this mount keeps `docker volume prune` from deleting files under the agent.
            mounts.readable(AgentSource::Volume(name));
            mounts.writable(AgentSource::Path(above)).join(VolumeLayout::FILES)
        }
        _ => mounts.writable(AgentSource::Volume(name)),
    })
}

async fn prepare_directory(
    volumes: &Volumes,
    engine: &Engine,
    state: &State,
    copy: &VolumeCopy,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    let directory = HostDirectory::find(engine, &copy.key.name).await?;
    directory.check_replaceable(engine, state, &copy.key).await?;
    copies::note_as_own(volumes, &copy.key).await?;
    Ok(directory.mount(engine, mounts).await?.numbered(copy.key.number).into())
}

/// Returns the anonymous volumes on this node that the copies replace.
pub(crate) async fn replaced_anonymous(
    engine: &Engine,
    copies: &[&VolumeCopy],
) -> Result<Vec<(Part, String)>, Fault> {
    let mut found = Vec::new();
    for VolumeCopy { key, part, .. } in copies {
        if part.kind == PartKind::Anonymous && copies::has_volume(engine, &key.name).await? {
            found.push((part.clone(), key.name.clone()));
        }
    }
    Ok(found)
}
