//! The uploads beside a database with `sync`, and invariant 251 for them.
//!
//! Each upload is a row that has the time at which it was acknowledged.

use super::till::UPLOADS;
use crate::backups::name_of;
use crate::parts::PartSet;
use crate::sites::{append_row, rest_briefly, rows_of};
use crate::standbys::{Milestone, count, settle_after_crash};
use crate::world::World;
use jaco_wire::agent::StandbyState;

pub(super) fn take_uploads(world: &mut World) {
    let Some(rate) = world.sync.as_ref().and_then(|scenario| scenario.till.upload_rate) else {
        return;
    };
    let time = world.true_time();
    for host in world.host_ids() {
        rest_briefly(world, host);
        let this = &mut world.hosts[host.0];
        let writers = this.engine.containers().filter(|facts| facts.running && !facts.paused);
        let volume =
            writers.flat_map(|facts| facts.volumes.iter()).find(|name| name_of(name) == UPLOADS);
        if let Some(volume) = volume.cloned()
            && !this.is_disk_full()
            && world.random.chance(rate)
            && let Some(disk) = this.engine.files.get_mut(&volume)
            && let Err(fault) = append_row(disk, time)
        {
            world.violate(format!("{host} cannot write to {volume}: {fault}"));
        }
    }
}

/// Checks that a standby which loses its power now has each upload from before its time.
pub(crate) fn check_uploads(world: &mut World, source: &PartSet, copy: &PartSet) {
    let Some(volume) = source.volumes.iter().find(|name| name_of(name) == UPLOADS) else {
        return;
    };
    // Invariant 328 is about a standby that could not be promoted.
    let Ok((settled, parts)) = settle_after_crash(world, &copy.first()) else { return };
    let StandbyState::Whole { time, .. } = settled.state else { return };
    let Some(copied) = rows_of(&parts[UPLOADS]) else {
        return world.violate(format!("invariant 251: the uploads on {} are torn", copy.host));
    };
    let original = world.host(source.host).engine.files.get(volume).and_then(rows_of);
    if original.unwrap_or_default().get(copied.len()).is_some_and(|missing| *missing < time.0) {
        world.violate(format!("invariant 251: {} as of {time} lacks an upload", copy.host));
    }
    if !copied.is_empty() {
        count(world, Milestone::CopiedUpload);
    }
}
