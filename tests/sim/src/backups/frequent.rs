//! Stands in for the agent of frequent backups, with the product's choice of their times. They pause
//! nothing here.

use super::records::backup_of;
use crate::engine::Mode;
use crate::event::HostId;
use crate::phase::Phase;
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::Coverage;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{FrequentAttempt, FrequentTimes, due_maintenance};

/// Returns the report of an attempt, if one is due.
pub(super) fn attempt(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &DataGroup,
) -> Option<DataReport> {
    let times = FrequentTimes::of(state, group)?;
    let last = state.data_groups.get(&group.key)?.frequent.as_ref();
    let now = state.cluster_time();
    if times.next_at(last, now) > now {
        return None;
    }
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
