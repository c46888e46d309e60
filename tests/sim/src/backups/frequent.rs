//! Stands in for the agent of frequent backups, with the product's choice of their times. They pause
//! nothing here.

use super::records::backup_of;
use crate::engine::Mode;
use crate::event::HostId;
use crate::phase::Phase;
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::Coverage;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{FrequentAttempt, FrequentTimes, due_maintenance};

pub(super) fn is_due(world: &World, host: HostId, state: &State, group: &DataGroup) -> bool {
    let last = state.data_groups.get(&group.key).and_then(|record| record.frequent.as_ref());
    let Some(now) = cluster_now(world, host) else { return false };
    FrequentTimes::of(state, group).is_some_and(|times| times.next_at(last, now) <= now)
}

/// Returns the report of the attempt that ends now.
pub(super) fn end_attempt(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Option<DataReport> {
    let times = FrequentTimes::of(state, group)?;
    let last = state.data_groups.get(&group.key)?.frequent.as_ref();
    let now = cluster_now(world, host)?;
    let has_failed = world.host(host).engine.mode != Mode::Up
        || (world.phase == Phase::Chaos && world.random.chance(100));
    let coverage = Coverage {
        oldest: now,
        newest: backup_of(state, group),
        until: now,
        full_backup_cause: None,
    };
    let attempt = FrequentAttempt {
        began_at: now,
        length: Millis(0),
        pause: None,
        maintenance: due_maintenance(last, now),
        coverage: (!has_failed).then_some(coverage),
        fault: has_failed.then(|| Fault::new(ErrorCode::BackupFailed, "it has met a fault")),
    };
    let target = group.backup.as_ref()?.to.clone();
    let progress = times.after(last, attempt);
    Some(DataReport::FrequentBackup { group: group.key.clone(), target, progress })
}

/// The time of the state advances only with a commit, so it would pass over a replica's own second.
fn cluster_now(world: &World, host: HostId) -> Option<WallMs> {
    let process = world.host(host).running()?;
    Some(WallMs(process.cluster_now(world.clock(host)).wall.0))
}
