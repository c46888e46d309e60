//! The cells of the entry, whose disruptions hit its holder. It belongs to no deployment, and is
//! never at an end.

use super::{WAIT_MAX, disruptions, pass_time};
use crate::entry::{EntryScenario, entry_holder, settle_entry};
use crate::queue::{MILLI, Micros};
use crate::world::World;
use jaco_model::spec::EntrySettings;
use jaco_model::work::{Disruption, Outcome, WorkKind};

const TTL: Micros = EntrySettings::TTL.0 * MILLI;

/// Returns an entry with names where a command could wait for them, and else one with an address.
pub(super) fn scenario(disruption: Disruption) -> EntryScenario {
    use Disruption::{Drain, ForcedDrain, ForcedRemove, NodeRemove};
    if matches!(disruption, Drain | ForcedDrain | NodeRemove | ForcedRemove) {
        EntryScenario::with_names()
    } else {
        EntryScenario::with_address()
    }
}

pub(super) fn observe_entry(world: &mut World, disruption: Disruption) -> Result<Outcome, String> {
    let holder = settle_entry(world)?;
    disruptions::pass_leadership_from(world, holder)?;
    let began = world.now;
    disruptions::disrupt(world, disruption, holder)?;
    let watch_time = disruptions::watch_time(WorkKind::Entry, disruption);
    let has_left = pass_time(world, watch_time, |world| entry_holder(world) != Some(holder))?;
    world.cuts.clear();
    if !pass_time(world, TTL + WAIT_MAX, |world| {
        disruptions::is_complete(world, disruption, holder)
    })? {
        return Err("the disruption is never complete".to_owned());
    }
    if !has_left {
        let silence_ms = world.entry.as_ref().map_or(0, |entry| entry.tally.longest_silence_ms);
        return Ok(if silence_ms == 0 { Outcome::Continues } else { Outcome::Repeated });
    }
    if world.now >= began + TTL {
        return Ok(Outcome::Awaited);
    }
    let has_holder = pass_time(world, WAIT_MAX, |world| entry_holder(world).is_some())?;
    Ok(if has_holder { Outcome::Repeated } else { Outcome::Ended })
}
