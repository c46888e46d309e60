//! Lists and measures the data of a group on its old node, and finds the obstacles to a move that the
//! state cannot see. It changes no data.

use super::calls::{Listing, MeasuredPart, Survey};
use super::{prefetch, recorded_group, recorded_operation};
use crate::agent::{Agent, Mounts, unexpected};
use crate::copies::{HostDirectory, Replaced};
use crate::parts::{self, Found};
use crate::purpose::Purpose;
use crate::volatility;
use crate::volumes::{Volumes, cluster_id, id_shift};
use jaco_model::entity::{CopyKey, GroupKey, Role, VolumeCopy, WritableMount};
use jaco_model::{ErrorCode, Fault, Millis, NodeId};
use jaco_queries::GapCause;
use jaco_runtime::{Audit, Breach, Engine, Writer};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::may_list;
use jaco_wire::agent::{DirectoryUse, Outcome, Task};
use std::path::Path;

/// Answers the API.
pub(super) async fn measure(volumes: Volumes, key: GroupKey) -> Result<Survey, Fault> {
    let found = movable_parts(&volumes, &key).await?;
    let mut mounts = Mounts::default();
    let directories = Vec::from_iter(found.iter().map(|found| found.mount(&mut mounts)));
    let uses = measured(&volumes, mounts, Task::Measure(directories)).await?;
    let with_size = |(found, used): (Found, DirectoryUse)| MeasuredPart {
        part: found.part,
        name: found.name,
        size: used.size,
    };
    Ok(Survey { group: key, parts: found.into_iter().zip(uses).map(with_size).collect() })
}

/// Runs a task that measures directories.
pub(crate) async fn measured(
    volumes: &Volumes,
    mounts: Mounts,
    task: Task,
) -> Result<Vec<DirectoryUse>, Fault> {
    let agent = Agent::start(volumes, mounts, task).await?;
    // The agent makes no requests.
    match agent.run_promptly(|_| std::future::pending()).await? {
        Outcome::Measured(uses) => Ok(uses),
        other => Err(unexpected(&other)),
    }
}

/// Answers the new node of a move.
pub(super) async fn list(volumes: Volumes, caller: NodeId, id: u64) -> Result<Listing, Fault> {
    let me = volumes.member()?;
    volumes.permission(|state| may_list(state, &me, &caller, id)).await?;
    let operation = recorded_operation(&volumes.state(), id)?;
    let found = movable_parts(&volumes, &operation.group).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let group = recorded_group(&state, &operation.group)?;
    Ok(Listing {
        parts: found.into_iter().map(|found| found.part).collect(),
        id_shift: id_shift(&engine, &state, &group.key).await?,
        stop_time: stop_time(&engine, &state, &group).await,
    })
}

/// Returns the parts of a group, unless something on this node stands in the way of their move.
async fn movable_parts(volumes: &Volumes, key: &GroupKey) -> Result<Vec<Found>, Fault> {
    let me = volumes.member()?;
    // A move overwrites the standby, or replaces it by a copy of the moved data.
    crate::standbys::boots::until_recorded(volumes, key).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let group = recorded_group(&state, key)?;
    prefetch::images_with_volumes(volumes, &state, &group, &me).await?;
    let parts = parts::find(&engine, &state, &group, &me, Purpose::Move).await?;
    for found in &parts {
        if found.layout.is_none() {
            check_directory(&engine, &state, &me, &found.name).await?;
        }
        if let Some(left) = Replaced::find(&engine, &state, key, &me, &found.name).await? {
            left.check_own(Purpose::Move)?;
        }
    }
    check_writers(&engine, &state, &group, &parts).await?;
    check_mounted_inodes(&state, &group, &parts).await?;
    Ok(parts)
}

/// Fails if a container writes to a file or directory that has been replaced on the host. The move
/// would send the new one, and its stop would end the last way to the old one.
async fn check_mounted_inodes(
    state: &State,
    group: &DataGroup,
    parts: &[Found],
) -> Result<(), Fault> {
    let is_part = |mount: &&WritableMount| {
        parts.iter().any(|found| Path::new(&found.name) == Path::new(&mount.source))
    };
    for instance in state.group_instances(group) {
        let replaced = volatility::replaced_paths(instance).await?;
        let Some(mount) = replaced.into_iter().find(is_part) else { continue };
        let service = &instance.service;
        let message = format!(
            "{} has been replaced on the host, and {service} still writes to the old one",
            mount.source
        );
        return Err(Fault::new(ErrorCode::ValidationFailed, message)
            .with("hint", GapCause::ReplacedPath.remedy()));
    }
    Ok(())
}

/// Fails for a host path that could not be renamed once it is retired.
async fn check_directory(
    engine: &Engine,
    state: &State,
    me: &NodeId,
    path: &str,
) -> Result<(), Fault> {
    let directory = HostDirectory::find(engine, path).await?;
    directory.check_renames(engine, state, &next_copy(state, me, path), Purpose::Move).await
}

/// Returns the copy on `node` with the number that a move fills, or would fill if it began now.
pub(super) fn next_copy(state: &State, node: &NodeId, name: &str) -> CopyKey {
    let number = filled_number(state.copies_named(name));
    CopyKey { name: name.to_owned(), node: node.clone(), number }
}

/// All copies of a move have one number, which may be far above the earlier ones of this name. The
/// switch retires a directory under the number after it.
fn filled_number<'a>(copies: impl Iterator<Item = &'a VolumeCopy>) -> u32 {
    let least = |copy: &VolumeCopy| {
        if copy.role == Role::Filling { copy.key.number } else { copy.key.number + 1 }
    };
    copies.map(least).fold(1, u32::max)
}

/// Fails if a container may write to the parts that the move will not stop.
async fn check_writers(
    engine: &Engine,
    state: &State,
    group: &DataGroup,
    parts: &[Found],
) -> Result<(), Fault> {
    let members = state.group_instances(group);
    let will_stop = |writer: &Writer| {
        // An instance that the state lacks is an orphan, or is too new to be judged.
        writer.instance.as_ref().is_some_and(|id| {
            !state.instances.contains_key(id) || members.iter().any(|member| member.id == *id)
        })
    };
    Audit::forecast(engine, cluster_id(state), &sources(parts), will_stop).await.map_err(breached)
}

/// Returns the engine's names of the volumes, and the paths of the directories.
pub(super) fn sources(parts: &[Found]) -> Vec<String> {
    parts.iter().map(|found| found.source.clone()).collect()
}

/// Returns the longest grace period among the containers that ignore their stop signal. Nothing
/// tells how long the others take.
async fn stop_time(engine: &Engine, state: &State, group: &DataGroup) -> Millis {
    let mut longest = Millis(0);
    for instance in state.group_instances(group) {
        let Some(service) = state.spec_of(instance) else { continue };
        let Some(container) = &instance.status.container_id else { continue };
        // A hook may end the process, and the signal for a job goes to the children of its shell.
        let needs_signal =
            service.container.pre_stop.is_empty() && state.job_of(instance).is_none();
        if needs_signal && engine.ignores_stop_signal(container).await {
            longest = longest.max(service.container.stop_grace_period);
        }
    }
    longest
}

/// Returns the error of a move whose data something else may write.
pub(super) fn breached(breach: Breach) -> Fault {
    match breach {
        Breach::Writer { container, source } => {
            let message = format!(
                "container {container} may write to {source}, and its writes would stay behind"
            );
            let hint =
                format!("run `docker stop {container}` first, or mount the data read-only in it");
            Fault::new(ErrorCode::InUse, message).with_user(container).with("hint", hint)
        }
        Breach::Other(reason) => {
            Fault::new(ErrorCode::DockerError, format!("cannot watch the data: {reason}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(number: u32, role: Role) -> VolumeCopy {
        jaco_fixtures::data::directory_copy(&"me".into(), "/srv/data", number, role)
    }

    #[test]
    fn the_number_is_that_of_the_filling_copy_once_there_is_one() {
        let copies = [copy(1, Role::Primary), copy(6, Role::Filling)];
        assert_eq!(filled_number(copies.iter().take(0)), 1);
        assert_eq!(filled_number(copies.iter().take(1)), 2);
        assert_eq!(filled_number(copies.iter()), 6);
    }
}
