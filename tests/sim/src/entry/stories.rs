//! Fixed scripts: one event in a cluster without other faults, as a visitor of the entry sees it.

use super::disturbances::Disturbance;
use super::{EntryScenario, EntryTally};
use crate::event::HostId;
use crate::plan::{Fault, NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::trace::Detail;
use crate::world::World;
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
    world.bootstrap()?;
    world.begin();
    let holder = world.settle_entry()?;
    world.tell(story, holder)?;
    Ok(world.entry.map(|scenario| scenario.tally).unwrap_or_default())
}

impl World {
    /// Returns the holder once the entry is at rest, and begins a new tally.
    pub(crate) fn settle_entry(&mut self) -> Result<HostId, String> {
        self.pass_time(5 * SECOND, |_| false)?;
        self.pass_time(LONG_ENOUGH, |world| world.check_entry_settled().is_ok())?;
        self.check_entry_settled()?;
        let pause = SECOND + self.random.below(3 * SECOND);
        self.pass_time(pause, |_| false)?;
        self.tally_entry(|tally| *tally = EntryTally::default());
        self.entry_holder().ok_or_else(|| "the entry has no holder".to_owned())
    }

    fn wait_for_rest(&mut self) -> Result<(), String> {
        self.pass_time(LONG_ENOUGH, |world| world.settled().is_ok())?;
        self.settled()
    }

    fn tell(&mut self, story: EntryStory, holder: HostId) -> Result<(), String> {
        match story {
            EntryStory::MajorityLost => {
                self.endure(Disturbance::MajorityLoss, holder, LONG_ENOUGH)?;
                if self.leader().is_some() {
                    return Err("there still is a leader".to_owned());
                }
                self.endure(Disturbance::Usual(Fault::Crash), holder, LONG_ENOUGH)?;
            }
            EntryStory::RestartsInTurn => {
                for host in self.all() {
                    self.endure(Disturbance::Usual(Fault::Stop), host, 3 * SECOND)?;
                    self.wait_for_rest()?;
                }
            }
            EntryStory::OtherHostLost => {
                let other = HostId((holder.0 + 1) % self.hosts.len());
                self.endure(Disturbance::PowerCut, other, 10 * SECOND)?;
            }
            EntryStory::HolderLost | EntryStory::HolderLostLongAgo => {
                self.pass_leadership_from(holder)?;
                self.endure(Disturbance::PowerCut, holder, 12 * SECOND)?;
            }
            EntryStory::LeadingHolderLost => {
                let leader = self.move_entry_to_leader()?;
                self.endure(Disturbance::PowerCut, leader, 12 * SECOND)?;
            }
            EntryStory::HolderDrained => {
                self.endure(Disturbance::Usual(Fault::Drain), holder, 5 * SECOND)?;
            }
            EntryStory::HolderStopped => self.endure(Disturbance::Stop, holder, 5 * SECOND)?,
            EntryStory::CommandsRefused => {
                self.commands.refused = self.all().into_iter().collect();
                self.pass_time(160 * SECOND, |_| false)?;
            }
        }
        self.disturb(Disturbance::Recovery, holder);
        self.wait_for_rest()?;
        let is_long = story == EntryStory::HolderLostLongAgo;
        self.pass_time(if is_long { 360 * SECOND } else { 5 * SECOND }, |_| false)?;
        self.check_entry_settled()
    }

    fn endure(
        &mut self,
        disturbance: Disturbance,
        host: HostId,
        time: Micros,
    ) -> Result<(), String> {
        self.disturb(disturbance, host);
        self.pass_time(time, |_| false).map(drop)
    }

    fn move_entry_to_leader(&mut self) -> Result<HostId, String> {
        let leader = self.leader().ok_or("there is no leader")?;
        self.set_entry(EntrySettings::NODES, &leader.to_string());
        self.pass_time(2 * SECOND, |_| false)?;
        self.set_entry(EntrySettings::NODES, "");
        let holder = self.settle_entry()?;
        if self.leader() != Some(holder) {
            return Err(format!("the holder {holder} does not lead"));
        }
        Ok(holder)
    }
}
