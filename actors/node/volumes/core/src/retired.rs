//! The work of a node on the volumes of retired deployments (ADR 0136).
//!
//! It follows from the state and from `found`, the volumes that the engine has set aside.
//!
//! Tested by `tests/volumes/retired.rs`.

use crate::local::Disk;
use jaco_model::retired_deployment::{
    RetiredDeployment, RetiredKey, RetiredPhase, RetiredTask, SetAsideVolume,
};
use jaco_model::{NodeId, WallMs};
use jaco_runtime_core::disk_headroom;
use jaco_state::State;
use std::collections::BTreeSet;

/// The least free space, in percent of that at which the runtime reports disk pressure.
const HEADROOM_MIN_PERCENT: u64 = 110;

const INODES_MAX_PERCENT: u64 = 95;

/// One piece of that work. None waits for another, so one that fails delays no other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetiredWork {
    Perform(RetiredKey, RetiredTask),
    Remove(SetAsideVolume),
    /// The state has volumes of these names, and the engine does not.
    ReportGone(RetiredKey, BTreeSet<String>),
}

/// Returns all work that is due. It must be chosen from a current state before it is performed.
pub fn due_retired_work(
    state: &State,
    me: &NodeId,
    found: &[SetAsideVolume],
    now: WallMs,
) -> Vec<RetiredWork> {
    let mut work = Vec::new();
    for (key, retired) in &state.retired_deployments {
        match retired.task_of(me) {
            Some(task) if task == RetiredTask::Return || !has_containers(state, key) => {
                work.push(RetiredWork::Perform(key.clone(), task));
            }
            Some(_) => {}
            None => {
                let gone = gone_volumes(retired, me, found);
                if !gone.is_empty() {
                    work.push(RetiredWork::ReportGone(key.clone(), gone));
                }
            }
        }
    }
    let unwanted = found.iter().filter(|volume| is_unwanted(state, me, volume, now));
    work.extend(unwanted.cloned().map(RetiredWork::Remove));
    work
}

/// Returns true just before the runtime would report disk pressure. Local backups go much earlier, but
/// retired volumes took no new space, and are the only copy of their data.
pub fn is_short_of_space(disk: Disk) -> bool {
    // A file system that reports no size is not full.
    let lacks_bytes =
        disk.used > 0 && disk_headroom(disk.used, disk.available) < HEADROOM_MIN_PERCENT;
    lacks_bytes || disk.has_inodes_beyond(INODES_MAX_PERCENT)
}

/// Returns the volume that a node which is short of space erases next: the one that expires first.
pub fn next_eviction<'a>(
    state: &State,
    me: Option<&NodeId>,
    found: &'a [SetAsideVolume],
) -> Option<&'a SetAsideVolume> {
    let record_of = |volume: &SetAsideVolume| state.retired_deployments.get(&volume.key);
    let is_being_renamed = |volume: &SetAsideVolume| {
        let Some(retired) = record_of(volume) else { return false };
        // A daemon that is starting cannot tell yet which task is its own.
        me.is_none_or(|me| {
            matches!(retired.task_of(me), Some(RetiredTask::SetAside | RetiredTask::Return))
        })
    };
    let expiry = |volume: &SetAsideVolume| match record_of(volume) {
        Some(retired) if retired.phase == RetiredPhase::Erased => WallMs(0),
        Some(retired) => retired.expires_at,
        None => volume.expires_at,
    };
    let idle = found.iter().filter(|volume| !is_being_renamed(volume));
    idle.min_by_key(|volume| (expiry(volume), volume.key.clone()))
}

/// The deployment leaves the state once its last container is gone, or its node is down.
fn has_containers(state: &State, key: &RetiredKey) -> bool {
    let deployment = state.deployments.get(&key.deployment);
    deployment.is_some_and(|present| present.incarnation == key.incarnation)
}

fn gone_volumes(
    retired: &RetiredDeployment,
    me: &NodeId,
    found: &[SetAsideVolume],
) -> BTreeSet<String> {
    let is_found = |name: &str| found.iter().any(|own| own.key == retired.key && own.name == name);
    let recorded = retired.volumes.iter().filter(|volume| volume.node == *me);
    recorded.filter(|volume| !is_found(&volume.name)).map(|volume| volume.name.clone()).collect()
}

/// A rescue or a new membership can lose the record. The volume then has its own expiry.
fn is_unwanted(state: &State, me: &NodeId, volume: &SetAsideVolume, now: WallMs) -> bool {
    let has_expired = volume.expires_at <= now && !state.is_paused();
    let Some(retired) = state.retired_deployments.get(&volume.key) else { return has_expired };
    if retired.pending.contains_key(me) {
        return false;
    }
    match retired.volumes.iter().find(|own| own.node == *me && own.name == volume.name) {
        Some(recorded) => recorded.is_erasing,
        None => has_expired || retired.phase == RetiredPhase::Erased,
    }
}
