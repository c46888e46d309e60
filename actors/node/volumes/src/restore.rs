//! Creates the copies of a restore and fills them. Nothing that is in use is written before the
//! switch, and after it only by `overwrite`.
//!
//! After a failure the state has the copies removed. `copies.rs` does that, and acts on the switch.

mod overwrite;
mod pgdata;

use crate::agent::{Agent, Mounts};
use crate::copies::{self, filling, recorded_copy, replaced_anonymous};
use crate::parts::subpath_of;
use crate::purpose::Purpose;
use crate::volumes::{Volumes, id_shift};
use futures_util::future::join;
use jaco_model::Fault;
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, DataPhase, Part, RestoreWork};
use jaco_runtime::Engine;
use jaco_state::State;
use jaco_targets::Patience;
use jaco_wire::agent::{IdShifts, RestoreTask, RestoredPlace, Task};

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
        volumes.open_backup(&operation.target, &work.repository, &work.backup.id, patience).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    filling::check_names(volumes, &engine, &operation.incoming(), Purpose::Restore).await?;
    let data_directory = pgdata::find(volumes, &state, operation, work).await?;
    let mut mounts = Mounts::default();
    let mut places = Vec::new();
    let mut copies = Vec::new();
    for (saved, key) in &work.copies {
        let copy = recorded_copy(&state, key)?;
        filling::create(volumes, &engine, &state, copy, Purpose::Restore).await?;
        let directory = filling::mount(&engine, copy, &mut mounts).await?;
        let subpath = subpath_of(&state, &operation.group, &copy.part);
        let pgdata = pgdata::in_part(data_directory.as_deref(), &copy.part.target, &subpath);
        places.push(RestoredPlace { saved: saved.clone(), directory, pgdata });
        copies.push(copy);
    }
    let marks = copies::marks(&engine, &copies, &mut mounts).await?;
    let id_shifts = id_shifts(&engine, &state, operation, work).await?;
    let backup = work.backup.id.clone();
    let task =
        RestoreTask { repository, backup, replay: work.replay.clone(), marks, places, id_shifts };
    let agent = Agent::start(volumes, mounts, Task::Restore(task)).await?;
    let markers = copies::start_markers_of_replacements(volumes, &engine, &state, &copies);
    let (filled, markers) = join(agent.read_promptly(&*store), markers).await;
    filled?;
    volumes.moves.set_markers(operation.id, markers);
    replaced_anonymous(&engine, &copies).await
}

async fn id_shifts(
    engine: &Engine,
    state: &State,
    operation: &DataOperation,
    work: &RestoreWork,
) -> Result<IdShifts, Fault> {
    let to = id_shift(engine, state, &operation.subject()).await?;
    Ok(IdShifts { from: work.backup.contents.id_shift, to })
}
