//! Finds out whether this node could take the data of a group. It changes nothing.

use super::calls::{MeasuredPart, Room, Survey};
use super::{recorded_group, survey};
use crate::agent::Mounts;
use crate::copies::{self, HostDirectory, check_name_alone, look_up, recorded_copy};
use crate::purpose::Purpose;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::data::{DataSource, data_of};
use jaco_model::entity::{DataOperation, GroupKey, MoveWork, Role, VolumeCopy};
use jaco_model::template;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::{AgentSource, Engine, PathContent};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{Need, room_after, unfilled_moves};
use jaco_wire::agent::Task;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

/// The time for measuring other moves to this node, which a user waits for.
const OTHER_MOVES_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the bytes that the fullest file system would have left, and the paths in the way.
pub(super) async fn find(volumes: Volumes, survey: Survey) -> Result<Room, Fault> {
    let me = volumes.member()?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let group = recorded_group(&state, &survey.group)?;
    check_other_paths(&engine, &state, &group, &me).await?;
    let mut parts = survey.parts;
    let mut in_the_way = Vec::new();
    for part in &mut parts {
        check_name_alone(&engine, &state, &group.key, &me, &part.name).await?;
        in_the_way.extend(path_in_the_way(&engine, &state, &me, &part.name).await?);
        // A standby here has the data already, and its agent checks the room for the changes.
        let is_here = |copy: &VolumeCopy| copy.role == Role::Standby && copy.key.node == me;
        if state.copies_named(&part.name).any(is_here) {
            part.size = 0;
        }
    }
    let needs = needs_of(&volumes, &state, &me, &parts).await?;
    let promised = promised_to_others(&volumes, &state, &me, &group.key).await;
    Ok(Room { left: room_after(&needs, &promised)?, in_the_way })
}

/// Finds the file system that would get each part.
async fn needs_of(
    volumes: &Volumes,
    state: &State,
    me: &NodeId,
    parts: &[MeasuredPart],
) -> Result<Vec<Need>, Fault> {
    let engine = volumes.engine().await?;
    let mut mounts = Mounts::default();
    let mut paths = Vec::new();
    let mut directories = Vec::new();
    for part in parts {
        let path = place_of_copy(&engine, state, me, &part.name).await?;
        directories.push(mounts.readable(AgentSource::Path(path.clone())));
        paths.push(path);
    }
    let uses = survey::measured(volumes, mounts, Task::MeasureRoom(directories)).await?;
    let mut needs = Vec::new();
    for ((part, path), used) in parts.iter().zip(paths).zip(uses) {
        needs.push(Need { path, size: part.size, device: used.device, room: used.room });
    }
    Ok(needs)
}

/// Returns the bytes that other moves have yet to bring. One that cannot be measured does not count,
/// because the agents check the room again while they write.
async fn promised_to_others(
    volumes: &Volumes,
    state: &State,
    me: &NodeId,
    group: &GroupKey,
) -> Vec<Need> {
    let mut promised = Vec::new();
    let measure_all = async {
        for (operation, work) in unfilled_moves(state, me, group) {
            match rest_of_move(volumes, state, operation, work).await {
                Ok(rest) => promised.extend(rest),
                Err(fault) => tracing::info!(id = operation.id, %fault, "cannot measure a move"),
            }
        }
    };
    let _ = timeout(OTHER_MOVES_TIMEOUT, measure_all).await;
    promised
}

async fn rest_of_move(
    volumes: &Volumes,
    state: &State,
    operation: &DataOperation,
    work: &MoveWork,
) -> Result<Vec<Need>, Fault> {
    let mut parts = volumes.survey_data(&work.source, &operation.group).await?.parts;
    for key in &work.copies {
        if let Some(part) = parts.iter_mut().find(|part| part.name == key.name) {
            let filled = size_of_copy(volumes, recorded_copy(state, key)?).await?;
            part.size = part.size.saturating_sub(filled);
        }
    }
    needs_of(volumes, state, &operation.node, &parts).await
}

async fn size_of_copy(volumes: &Volumes, copy: &VolumeCopy) -> Result<u64, Fault> {
    let engine = volumes.engine().await?;
    if !copies::exists(&engine, copy).await? {
        return Ok(0);
    }
    let mut mounts = Mounts::default();
    let directory = mounts.readable(copies::agent_source(&engine, copy).await?);
    let uses = survey::measured(volumes, mounts, Task::Measure(vec![directory])).await?;
    Ok(uses.iter().map(|used| used.size).sum())
}

/// Returns the real path of a host directory, if this node has files there that are no recorded copy.
async fn path_in_the_way(
    engine: &Engine,
    state: &State,
    me: &NodeId,
    name: &str,
) -> Result<Option<String>, Fault> {
    let copy = survey::next_copy(state, me, name);
    if !DataSource::parse(name).is_directory() || state.primary_copy(&copy.name, me).is_some() {
        return Ok(None);
    }
    let path = HostDirectory::find(engine, name).await?.path().display().to_string();
    let has_files = look_up(engine, &path).await? == PathContent::Present;
    Ok(has_files.then_some(path))
}

/// Returns an existing directory on the file system that would get a copy of this name.
async fn place_of_copy(
    engine: &Engine,
    state: &State,
    me: &NodeId,
    name: &str,
) -> Result<String, Fault> {
    if !DataSource::parse(name).is_directory() {
        return engine.volumes_directory().await.map_err(engine_fault);
    }
    let directory = HostDirectory::find(engine, name).await?;
    let copy = survey::next_copy(state, me, name);
    directory.check_replaceable(engine, state, &copy, Purpose::Move).await?;
    Ok(directory.nearest_above(engine).await?.to_owned())
}

/// Fails if this node lacks a host path that the services mount and that does not move. They would
/// find an empty directory there, or not start.
pub(super) async fn check_other_paths(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<(), Fault> {
    for path in other_paths(state, group, me) {
        if look_up(engine, &path).await? == PathContent::Missing {
            return Err(missing_path(group, &path));
        }
    }
    Ok(())
}

fn other_paths(state: &State, group: &DataGroup, me: &NodeId) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    let Some(revision) = state.current(&group.key.deployment) else { return paths };
    let spec = &revision.spec;
    let node = state.nodes.get(me).map(AsRef::as_ref);
    for service in group.services.iter().filter_map(|name| spec.services.get(name)) {
        let task =
            template::Task { node, ..template::Task::of_slot(spec, service, &group.key.slot) };
        for used in data_of(spec, task).iter().filter(|used| !used.is_part()) {
            paths.extend(used.source.directory().map(str::to_owned));
        }
    }
    for moved in group.parts.iter().filter_map(|(_, source)| source.directory()) {
        paths.retain(|path| !Path::new(path).starts_with(moved));
    }
    paths
}

fn missing_path(group: &DataGroup, path: &str) -> Fault {
    let message = format!("{path} is missing, and {} mounts it", group.key);
    let hint = "only volumes and the directories that a service writes to move with it; put this \
                path on the new node first";
    Fault::new(ErrorCode::BindMountInvalid, message).with_path(path).with("hint", hint)
}
