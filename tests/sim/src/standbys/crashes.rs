//! Invariant 340: the data that a standby has at a power cut of its source stays, unchanged.
//!
//! Any write of the primary from then on may build on damage, so a copy with later writes does not
//! count. No seed lasts for the day after which that data may go.

use super::data::settled_version;
use super::{Site, bank};
use crate::event::HostId;
use crate::world::World;

/// The database's standby at the first power cut of its source. A later one may replace a clone.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum EarlierData {
    #[default]
    NoPowerCut,
    Owed {
        host: HostId,
        version: u64,
    },
    /// It has become the primary, or a user has given it up.
    Released,
}

pub(crate) fn note_power_cut(world: &mut World, source: HostId) {
    let owed = standby_fed_by(world, source).and_then(|site| {
        Some(EarlierData::Owed { host: site.host, version: settled_version(world, &site)? })
    });
    if let Some(scenario) = &mut world.standbys
        && matches!(scenario.earlier_data, EarlierData::NoPowerCut)
        && let Some(owed) = owed
    {
        scenario.earlier_data = owed;
    }
}

fn standby_fed_by(world: &World, source: HostId) -> Option<Site> {
    let state = &world.ledger.newest;
    let place = state.whole_standby(&bank::database())?;
    // A node that has not yet seen the switch that makes it a source has written nothing since.
    let has_note = world.host(source).engine.notes.boot.is_some();
    if world.host_of(&place.source) != Some(source) || !has_note {
        return None;
    }
    let volume = state.standby_copies(place).first()?.location();
    Some(Site { host: world.host_of(&place.node)?, volume })
}

pub(super) fn check_earlier_data_kept(world: &mut World) {
    let Some((host, version)) = owed_data(world) else { return };
    let state = &world.ledger.newest;
    let primary = state.group(&bank::database()).and_then(|group| group.node);
    if primary.is_some() && primary == world.host(host).node {
        release(world);
    } else if !has_version(world, host, version) {
        let loss = format!("no copy on {host} is at write {version} from before the power cut");
        world.violate(format!("invariant 340: {loss}"));
    }
}

fn owed_data(world: &World) -> Option<(HostId, u64)> {
    match world.standbys.as_ref()?.earlier_data {
        EarlierData::Owed { host, version } => Some((host, version)),
        EarlierData::NoPowerCut | EarlierData::Released => None,
    }
}

fn has_version(world: &World, host: HostId, version: u64) -> bool {
    let mut volumes = world.host(host).engine.volume_names();
    volumes
        .any(|name| settled_version(world, &Site { host, volume: name.clone() }) == Some(version))
}

pub(super) fn release(world: &mut World) {
    if let Some(scenario) = &mut world.standbys {
        scenario.earlier_data = EarlierData::Released;
    }
}
