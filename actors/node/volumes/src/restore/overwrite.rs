//! Overwrites the volumes and host directories that a restore gives no new copy: as a trial before
//! the services stop, and for good after the switch.

use super::{id_shifts, pgdata};
use crate::agent::{Agent, Mounts};
use crate::copies::{self, HostDirectory, Replaced};
use crate::parts::subpath_of;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::data::DataSource;
use jaco_model::entity::{DataOperation, GroupKey, Marker, OverwrittenPart, RestoreWork, Role};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{AgentSource, Engine, VolumeLayout};
use jaco_state::{DataGroup, State};
use jaco_targets::Patience;
use jaco_wire::agent::{MarkerFile, OverwriteTask, OverwrittenPlace, Task};

/// Fails if the backup cannot be read in full, or does not fit.
pub(super) async fn try_out(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &RestoreWork,
    patience: &Patience,
) -> Result<(), Fault> {
    run_agent(volumes, operation, work, patience, true).await
}

/// Replaces the files, unless this node has done so. A daemon that restarts may see the switch
/// again, long after the services have started.
pub(super) async fn write(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &RestoreWork,
    patience: &Patience,
) -> Result<(), Fault> {
    let state = volumes.state();
    let lineage = state.cluster.as_ref().map(|meta| format!("{}/{}", meta.cluster_id, meta.epoch));
    let note = format!("{}/{}/{}", lineage.unwrap_or_default(), operation.id, work.backup.id);
    if volumes.overwrites.has(&note).await? {
        return Ok(());
    }
    copies::check_alone(&volumes.engine().await?, &state, operation).await?;
    run_agent(volumes, operation, work, patience, false).await?;
    volumes.overwrites.write(&note, Vec::new()).await
}

async fn run_agent(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &RestoreWork,
    patience: &Patience,
    is_trial: bool,
) -> Result<(), Fault> {
    let (store, repository) =
        volumes.open_backup(&operation.target, &work.repository, &work.backup.id, patience).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    // Without its revision, nothing tells which files must stay.
    let group = state.group(&operation.group).ok_or_else(|| changed_meanwhile(&operation.group))?;
    let data_directory = pgdata::find(volumes, &state, operation, work).await?;
    let mut mounts = Mounts::default();
    let mut places = Vec::new();
    for part in &work.overwritten {
        let data_directory = data_directory.as_deref();
        places.push(
            mount(&engine, &state, operation, &group, part, data_directory, &mut mounts).await?,
        );
    }
    let task = OverwriteTask {
        repository,
        backup: work.backup.id.clone(),
        replay: work.replay.clone(),
        places,
        id_shifts: id_shifts(&engine, &state, operation, work).await?,
        is_trial,
    };
    let agent = Agent::start(volumes, mounts, Task::Overwrite(task)).await?;
    agent.run(Some(&*store), &()).await.map(drop)
}

async fn mount(
    engine: &Engine,
    state: &State,
    operation: &DataOperation,
    group: &DataGroup,
    OverwrittenPart { saved, part, name }: &OverwrittenPart,
    data_directory: Option<&str>,
    mounts: &mut Mounts,
) -> Result<OverwrittenPlace, Fault> {
    let exclude = group.exclude_of(&part.service).into_iter().map(str::to_owned).collect();
    let DataOperation { group, node, .. } = operation;
    let replaced = Replaced::find(engine, state, group, node, name).await?;
    let Replaced { source, foreign, .. } = replaced.ok_or_else(|| missing(name))?;
    let mut marker = None;
    let directory = if DataSource::parse(name).is_directory() {
        let directory = HostDirectory::find(engine, name).await?;
        directory.mount(engine, mounts).await?.path().to_owned()
    } else {
        match engine.volume_layout(&source).await.map_err(engine_fault)? {
            None => return Err(missing(name)),
            Some(VolumeLayout::Below(above)) => {
                // Only this mount keeps `docker volume prune` from deleting files under the agent.
                mounts.readable(AgentSource::Volume(source));
                let above = mounts.writable(AgentSource::Path(above));
                let epoch = state.primary_copy(name, node).map_or(0, |primary| primary.epoch);
                marker = Some(MarkerFile {
                    file: above.join(Marker::FILE),
                    marker: Marker { role: Role::Primary, epoch },
                });
                above.join(VolumeLayout::FILES)
            }
            Some(_) => mounts.writable(AgentSource::Volume(source)),
        }
    };
    let subpath = subpath_of(state, group, part);
    Ok(OverwrittenPlace {
        saved: saved.clone(),
        directory,
        target: part.target.clone(),
        pgdata: pgdata::in_part(data_directory, &part.target, &subpath),
        subpath,
        exclude,
        foreign: foreign.into_iter().map(|foreign| foreign.inner).collect(),
        marker,
    })
}

fn changed_meanwhile(group: &GroupKey) -> Fault {
    Fault::new(ErrorCode::RestoreFailed, format!("{group} was changed or removed meanwhile"))
}

fn missing(name: &str) -> Fault {
    Fault::new(ErrorCode::RestoreFailed, format!("there is no {name} to overwrite"))
        .with("hint", "a restore without --overwrite fills a new copy")
}
