//! A daemon's work on the volumes of retired deployments, as in `actors/node/volumes/src/retired.rs`.

use super::frequent::cluster_now;
use crate::engine::{Engine, Mode, Outcome};
use crate::event::HostId;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::{World, lineages};
use jaco_model::NodeId;
use jaco_model::command::{Command, DataReport};
use jaco_model::retired_deployment::{
    RetiredDeployment, RetiredReport, RetiredTask, SetAsideVolume,
};
use jaco_state::State;
use jaco_volumes_core::{RetiredWork, due_retired_work};
use std::sync::Arc;

/// Lets each node perform the work that is due, up to its first report.
pub(crate) fn advance_retired_volumes(world: &mut World) {
    for host in world.host_ids() {
        let owner = Owner::RetiredVolumes(host);
        if world.requests.open().any(|request| request.owner == owner) {
            continue;
        }
        let Some((me, state)) = current_state(world, host) else { continue };
        let Some(now) = cluster_now(world, host) else { continue };
        let engine = &mut world.host_mut(host).engine;
        let due = due_retired_work(&state, &me, &engine.set_aside_volumes(), now);
        let Some(report) = due.into_iter().find_map(|work| perform(engine, &state, &me, work))
        else {
            continue;
        };
        world.trace.note(world.now, &[45, host.number()], || format!("{host}   {report:?}"));
        let command = Command::ReportData { node: me, report: Box::new(report) };
        start_request(world, owner, RequestKind::Command(command), Some(host));
    }
}

/// Stands for the read index that precedes each piece of work. Returns `None` while none can be done.
fn current_state(world: &World, host: HostId) -> Option<(NodeId, Arc<State>)> {
    let this = world.host(host);
    let process = this.running()?;
    let state = process.published.clone()?;
    let newest = &lineages::ledger_of(world, this.lineage).newest;
    let can_work = this.paused_until.is_none()
        && this.engine.mode == Mode::Up
        && process.leader.is_some()
        && state.retired_deployments == newest.retired_deployments;
    can_work.then(|| (process.me.clone(), state))
}

/// Returns no report for a task that has failed, which is chosen again.
fn perform(
    engine: &mut Engine,
    state: &State,
    me: &NodeId,
    work: RetiredWork,
) -> Option<DataReport> {
    let (key, report) = match work {
        RetiredWork::Remove(volume) => {
            engine.erase_set_aside(|own| *own == volume);
            return None;
        }
        RetiredWork::ReportGone(key, volumes) => {
            (key, RetiredReport::Gone { volumes, is_for_space: false })
        }
        RetiredWork::Perform(key, task) => {
            match task {
                RetiredTask::SetAside => {
                    set_aside(engine, state.retired_deployments.get(&key)?, me).ok()?;
                }
                RetiredTask::Return => engine.bring_back(&key),
                RetiredTask::Erase | RetiredTask::EraseUnmoved => {
                    engine.erase_set_aside(|own| own.key == key);
                }
            }
            let left = engine.set_aside_volumes().into_iter().filter(|own| own.key == key);
            let volumes = left.map(|own| own.name).collect();
            (key, RetiredReport::Done { task, volumes })
        }
    };
    let retired_at = state.retired_deployments.get(&key)?.retired_at;
    Some(DataReport::Retired { key, retired_at, report })
}

fn set_aside(engine: &mut Engine, retired: &RetiredDeployment, me: &NodeId) -> Outcome<()> {
    for own in retired.volumes.iter().filter(|volume| volume.node == *me) {
        let volume = SetAsideVolume {
            key: retired.key.clone(),
            name: own.name.clone(),
            expires_at: retired.expires_at,
        };
        engine.move_aside(&own.source, volume)?;
    }
    Ok(())
}
