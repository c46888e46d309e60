//! Fixed scripts: one event in a cluster without other faults, as a visitor of the entry sees it.

use super::disturbances::{self, Disturbance};
use super::{EntryScenario, EntryTally, entry_holder, promises, tally_entry};
use crate::event::HostId;
use crate::plan::{Fault, NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::trace::Detail;
use crate::world::World;
use crate::{bootstrap, check, phase, work};
use jaco_model::spec::EntrySettings;

/// Longer than an address lasts without a renewal, and than a new daemon waits for a leader.
const LONG_ENOUGH: Micros = 40 * SECOND;

/// A script for [`play_entry_story`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryStory {
    /// The holder stays, but most voters lose their power. Of two nodes, that is the only voter.
    /// Then the holder's daemon crashes and starts again, and at last the voters return.
    MajorityLost,
    /// The daemons restart one after another, as in `cluster upgrade`.
    RestartsInTurn,
    /// Another host loses its power and returns.
    OtherHostLost,
    /// The holder loses its power and returns. It does not lead.
    HolderLost,
    /// The same for a holder that leads.
    LeadingHolderLost,
    /// [`EntryStory::HolderLost`], and then six minutes pass.
    HolderLostLongAgo,
    HolderDrained,
    /// `systemctl stop` on the holder.
    HolderStopped,
    /// The provider refuses the commands of all nodes while the holder's is repeated.
    CommandsRefused,
}

/// Plays a story in a cluster whose entry has settled. The seed only varies the timing.
///
/// # Errors
/// Fails with the violation of an invariant, or with the step that did not happen.
pub fn play_entry_story(
    story: EntryStory,
    n_nodes: usize,
    seed: u64,
) -> Result<EntryTally, String> {
    let mut random = Random::new(seed);
    let plan = Plan::draw(&mut random, None).with_entry(&mut random).with_plain_cluster(n_nodes);
    let plan = Plan { network: NetworkConditions::healthy(), disk: (100, MILLI), drift: 0, ..plan };
    let mut world = World::new(plan, random, Detail::Hash);
    let is_routed = story == EntryStory::CommandsRefused;
    world.entry = Some(EntryScenario { is_routed, ..EntryScenario::with_address() });
    bootstrap::bootstrap(&mut world)?;
    phase::begin(&mut world);
    let holder = settle_entry(&mut world)?;
    tell(&mut world, story, holder)?;
    Ok(world.entry.map(|scenario| scenario.tally).unwrap_or_default())
}

/// Returns the holder once the entry is at rest, and begins a new tally.
pub(crate) fn settle_entry(world: &mut World) -> Result<HostId, String> {
    work::pass_time(world, 5 * SECOND, |_| false)?;
    work::pass_time(world, LONG_ENOUGH, |world| promises::check_entry_settled(world).is_ok())?;
    promises::check_entry_settled(world)?;
    let pause = SECOND + world.random.below(3 * SECOND);
    work::pass_time(world, pause, |_| false)?;
    tally_entry(world, |tally| *tally = EntryTally::default());
    entry_holder(world).ok_or_else(|| "the entry has no holder".to_owned())
}

fn wait_for_rest(world: &mut World) -> Result<(), String> {
    work::pass_time(world, LONG_ENOUGH, |world| check::settled(world).is_ok())?;
    check::settled(world)
}

fn tell(world: &mut World, story: EntryStory, holder: HostId) -> Result<(), String> {
    match story {
        EntryStory::MajorityLost => {
            endure(world, Disturbance::MajorityLoss, holder, LONG_ENOUGH)?;
            if world.leader().is_some() {
                return Err("there still is a leader".to_owned());
            }
            endure(world, Disturbance::Usual(Fault::Crash), holder, LONG_ENOUGH)?;
        }
        EntryStory::RestartsInTurn => {
            for host in world.host_ids() {
                endure(world, Disturbance::Usual(Fault::Stop), host, 3 * SECOND)?;
                wait_for_rest(world)?;
            }
        }
        EntryStory::OtherHostLost => {
            let other = HostId((holder.0 + 1) % world.hosts.len());
            endure(world, Disturbance::PowerCut, other, 10 * SECOND)?;
        }
        EntryStory::HolderLost | EntryStory::HolderLostLongAgo => {
            work::pass_leadership_from(world, holder)?;
            endure(world, Disturbance::PowerCut, holder, 12 * SECOND)?;
        }
        EntryStory::LeadingHolderLost => {
            let leader = move_entry_to_leader(world)?;
            endure(world, Disturbance::PowerCut, leader, 12 * SECOND)?;
        }
        EntryStory::HolderDrained => {
            endure(world, Disturbance::Usual(Fault::Drain), holder, 5 * SECOND)?;
        }
        EntryStory::HolderStopped => endure(world, Disturbance::Stop, holder, 5 * SECOND)?,
        EntryStory::CommandsRefused => {
            world.commands.refused = world.host_ids().into_iter().collect();
            work::pass_time(world, 160 * SECOND, |_| false)?;
        }
    }
    disturbances::disturb(world, Disturbance::Recovery, holder);
    wait_for_rest(world)?;
    let is_long = story == EntryStory::HolderLostLongAgo;
    work::pass_time(world, if is_long { 360 * SECOND } else { 5 * SECOND }, |_| false)?;
    promises::check_entry_settled(world)
}

fn endure(
    world: &mut World,
    disturbance: Disturbance,
    host: HostId,
    time: Micros,
) -> Result<(), String> {
    disturbances::disturb(world, disturbance, host);
    work::pass_time(world, time, |_| false).map(drop)
}

fn move_entry_to_leader(world: &mut World) -> Result<HostId, String> {
    let leader = world.leader().ok_or("there is no leader")?;
    disturbances::set_entry(world, EntrySettings::NODES, &leader.to_string());
    work::pass_time(world, 2 * SECOND, |_| false)?;
    disturbances::set_entry(world, EntrySettings::NODES, "");
    let holder = settle_entry(world)?;
    if world.leader() != Some(holder) {
        return Err(format!("the holder {holder} does not lead"));
    }
    Ok(holder)
}
