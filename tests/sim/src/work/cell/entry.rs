//! The cells of the entry, whose disruptions hit its holder. It belongs to no deployment, and is
//! never at an end.

use super::{WAIT_MAX, disruptions};
use crate::entry::EntryScenario;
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

impl World {
    pub(super) fn observe_entry(&mut self, disruption: Disruption) -> Result<Outcome, String> {
        let holder = self.settle_entry()?;
        self.pass_leadership_from(holder)?;
        let began = self.now;
        self.disrupt(disruption, holder)?;
        let watch_time = disruptions::watch_time(WorkKind::Entry, disruption);
        let has_left = self.pass_time(watch_time, |world| world.entry_holder() != Some(holder))?;
        self.cuts.clear();
        if !self.pass_time(TTL + WAIT_MAX, |world| world.is_complete(disruption, holder))? {
            return Err("the disruption is never complete".to_owned());
        }
        if !has_left {
            let silence_ms = self.entry.as_ref().map_or(0, |entry| entry.tally.longest_silence_ms);
            return Ok(if silence_ms == 0 { Outcome::Continues } else { Outcome::Repeated });
        }
        if self.now >= began + TTL {
            return Ok(Outcome::Awaited);
        }
        let has_holder = self.pass_time(WAIT_MAX, |world| world.entry_holder().is_some())?;
        Ok(if has_holder { Outcome::Repeated } else { Outcome::Ended })
    }
}
