//! Takes the fingerprints that tell whether an old primary has anything that its standby lacked.

use crate::engine::Mode;
use crate::event::HostId;
use crate::standbys::Site;
use crate::standbys::daemon::{Duty, is_reporting, locations, report_for};
use crate::sync::note_check;
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, Standby, StandbyPlace, VolumeCopy};
use jaco_model::{Millis, NodeId};
use jaco_state::State;
use jaco_volumes_core::{is_check_due, is_checked};
use jaco_wal::fingerprint;

/// The time for which a new standby waits until it can reuse an old primary.
const REUSE_TIMEOUT: Millis = Millis::secs(30);

/// Returns the fingerprint of the standby that a lossless promotion takes.
pub(crate) fn fingerprint_for(
    world: &World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Option<u64> {
    if !state.expects_same_data(operation) {
        return None;
    }
    let copies = state.standby_copies(state.whole_standby(&operation.group)?);
    fingerprint_of(world, host, &copies)
}

pub(crate) fn check_old_primaries(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    for set in state.old_primaries(me) {
        let engine = &world.host(host).engine;
        let volumes = locations(&set);
        let running = engine.containers().filter(|facts| facts.running);
        let is_in_use =
            running.flat_map(|facts| facts.volumes.iter()).any(|name| volumes.contains(name));
        let can_check = engine.mode == Mode::Up && !is_reporting(world, host, Duty::OldPrimaries);
        if is_check_due(&set) && !is_in_use && can_check {
            volumes.into_iter().for_each(|volume| note_check(world, &Site { host, volume }));
            let copies = set.iter().map(|copy| copy.key.clone()).collect();
            let report =
                DataReport::Checked { copies, fingerprint: fingerprint_of(world, host, &set) };
            report_for(world, host, Duty::OldPrimaries, report);
        }
    }
}

/// Returns true while a new standby lists no parts, because it may soon reuse an old primary.
pub(crate) fn awaits_old_primary(
    world: &World,
    state: &State,
    standby: &Standby,
    place: &StandbyPlace,
) -> bool {
    let is_ready = |set: &Vec<_>| {
        is_checked(set)
            && state.group(&standby.group).is_some_and(|group| state.is_group_serving(&group))
    };
    !state.old_primaries(&place.node).iter().all(is_ready)
        && world.true_time().abs_diff(place.changed_at.0) < REUSE_TIMEOUT.0
}

fn fingerprint_of(world: &World, host: HostId, copies: &[&VolumeCopy]) -> Option<u64> {
    fingerprint(&world.host(host).engine.parts(&locations(copies)).ok()?).ok()?
}
