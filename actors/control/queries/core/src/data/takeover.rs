//! The time that a standby would take to replace a primary that is lost now.
//!
//! An outage is the waits of the leader plus [`DETECTION_AND_START`]. Only the nodes know the WAL to
//! replay and the age of other files, so these count only where their readings are at hand.
//!
//! Tested by `actors/edge/api/src/tests/data/sync.rs` and the scheduler's `standbys/sync_outlook.rs`.

use jaco_model::entity::StandbySync;
use jaco_model::spec::StandbySpec;
use jaco_model::{Millis, lease};
use jaco_state::{DataGroup, State};

/// The usual time for the detection of a loss, the switch and the start of a container.
pub const DETECTION_AND_START: Millis = Millis::secs(10);

/// The WAL that a standby writes into its volume copy and PostgreSQL replays in a second.
const REPLAYED_BYTES_A_SECOND: u64 = 30 << 20;

/// Estimates the time until the next commit of a group in sync, given the WAL since its recovery point.
pub fn takeover_estimate(state: &State, group: &DataGroup, wal_bytes: u64) -> Option<Millis> {
    let replay = Millis::secs(wal_bytes / REPLAYED_BYTES_A_SECOND);
    Some(Millis(takeover_wait(state, group)?.0 + DETECTION_AND_START.0 + replay.0))
}

/// Returns the time for which the leader would wait before the switch.
pub fn takeover_wait(state: &State, group: &DataGroup) -> Option<Millis> {
    Some(Millis(wait_for_node(state, group)?.0 + wait_for_writers(state, group).0))
}

/// Returns the wait that the files of other writers add at this age, which the state does not have.
pub fn wait_for_old_files(state: &State, group: &DataGroup, age: Millis) -> Option<Millis> {
    let standby = state.standbys.get(&group.key)?;
    let server = &standby.sync.held()?.service;
    if age <= StandbySync::MAX_FILES_AGE || !state.has_other_writers(group, server) {
        return None;
    }
    let usual = takeover_wait(state, group)?;
    if usual >= StandbySpec::AFTER {
        return None;
    }
    Some(Millis(StandbySpec::AFTER.0 - usual.0))
}

/// Returns the time that a promotion in sync gives to the services that its fence does not stop.
/// Their lease runs out beside the wait for their node.
pub fn wait_for_writers(state: &State, group: &DataGroup) -> Millis {
    match state.sync_record(&group.key) {
        Some(record) if record.is_held && state.has_other_writers(group, &record.service) => {
            let for_node = wait_for_node(state, group).unwrap_or_default();
            lease::FAIL_OVER_AFTER.saturating_sub(for_node.std()).into()
        }
        Some(_) | None => Millis(0),
    }
}

fn wait_for_node(state: &State, group: &DataGroup) -> Option<Millis> {
    Some(state.standbys.get(&group.key)?.wait_for_node(state.effective_after(group)?))
}
