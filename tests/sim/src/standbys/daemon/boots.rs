//! The note by which a source finds its unclean boots. Each simulated boot follows a power cut.

use super::maintenance::boot_id;
use super::{Duty, is_reporting, memory_mut, report_for};
use crate::event::HostId;
use crate::moves::Peer;
use crate::world::World;
use jaco_model::NodeId;
use jaco_state::State;
use jaco_volumes_core::{BootRecord, is_source};

pub(super) fn report_unclean_boot(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    let boot_id = boot_id(world, host);
    let record = match &world.host(host).engine.notes.boot {
        Some(last) => last.next(&boot_id, &[], false),
        None if is_source(state, me) => BootRecord::clean(&boot_id),
        None => return,
    };
    if let Some(report) = record.due_report(state, me)
        && !is_reporting(world, host, Duty::Boot)
    {
        report_for(world, host, Duty::Boot, report);
    }
    world.host_mut(host).engine.notes.boot = Some(record);
    if let Some(memory) = memory_mut(world, host) {
        memory.knows_boot = true;
    }
}

/// Returns true while the data of a source must not reach its standbys.
pub(crate) fn awaits_boot_report(world: &World, peer: &Peer) -> bool {
    let host = world.host(peer.host);
    let knows_boot = host.running().is_some_and(|process| process.volumes.standbys.knows_boot);
    let record = host.engine.notes.boot.as_ref();
    let is_unreported = record.is_some_and(|record| record.is_unreported(&peer.state, &peer.node));
    is_source(&peer.state, &peer.node) && (!knows_boot || is_unreported)
}
