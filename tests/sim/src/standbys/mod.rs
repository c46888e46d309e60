//! The scenario of standbys: containers write to files while their hosts are lost and replaced.
//!
//! ```text
//! bank      the deployment
//! story     the scripts of long faults, of which each seed has one
//! play      performs a script, and checks invariants 256 and 257
//! operator  the commands of a user
//! versions  the tree of acknowledged writes
//! data      invariants 251, 252 and 254
//! crashes   invariant 340
//! switches  invariants 253 and 255
//! daemon    both nodes of a standby, around `jaco-volumes-core` and `jaco-standby`
//! ```

mod bank;
mod crashes;
mod daemon;
mod data;
mod operator;
mod play;
mod story;
mod switches;
mod versions;

pub(crate) use crashes::note_power_cut;
pub(crate) use daemon::{
    Duty, Memory, Notes, awaits_boot_report, drive_standby_duties, drive_supervisors,
    drive_wal_stores, location_of, locations, maintain_standby, plan_sync, report_found_copies,
    settle_after_crash, settle_for_promotion, since_boot,
};
pub(crate) use data::{
    check_writes_listed, checking_refresh, forgive_loss, note_copy_removal, write_version,
};
pub(crate) use operator::{move_to, promotion_of};
pub(crate) use play::power_on;
pub(crate) use switches::{check_left_copies, milestone_of, track_primaries};

use crate::backups::{self, records};
use crate::bug::Bug;
use crate::event::HostId;
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault, NetworkConditions, Plan};
use crate::queue::{MILLI, SECOND};
use crate::random::Random;
use crate::world::{FOREVER, World};
use crate::{faults, moves};
use bank::Bank;
use data::Writes;
use jaco_model::command::Command;
use jaco_model::entity::{DataPhase, GroupKey, StandbyPhase};
use jaco_model::spec::Failover;
use jaco_model::{DeploymentName, WallMs};
use jaco_refresh::memory::Disk;
use operator::Habits;
use play::Play;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;
use story::{Setting, Story};
use switches::Switches;

/// The seeds that run the scenario.
pub const STANDBY_SEEDS: Range<u64> = 8_000_000_000..9_000_000_000;

/// These faults last until the others end, or set a clock, or lose a data directory.
const OMITTED_FAULTS: [Fault; 5] =
    [Fault::Outage, Fault::EngineOutage, Fault::DaemonOutage, Fault::ClockJump, Fault::Wipe];

/// The faults that are aimed at the node of an operation, or at the leader.
const AIMED_FAULTS: [Fault; 4] = [Fault::Crash, Fault::Reboot, Fault::Isolate, Fault::Pause];

/// Per mille of the phases of operations at which a fault is aimed.
const AMBUSH_RATE: u64 = 120;

/// Per mille of the ticks at which the disk of a standby is set to stop among its next writes.
const TEAR_RATE: u64 = 12;

/// Twice the usual one, because heartbeats are most of the events in the wait for a lease.
const RAFT_TICK: Duration = Duration::from_millis(200);

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Standbys {
    story: Story,
    n_nodes: usize,
    /// There are no faults and no commands but those of the story.
    is_quiet: bool,
    bank: Bank,
    habits: Habits,
    /// Per mille of the ticks at which a container writes.
    pub(crate) write_rate: u64,
    play: Play,
    writes: Writes,
    switches: Switches,
    earlier_data: crashes::EarlierData,
    /// The phases of operations for which it has been decided whether a fault hits them.
    passed_phases: BTreeSet<(u64, DataPhase)>,
    pub(crate) milestones: BTreeMap<Milestone, u64>,
}

/// An event that shows that a seed has put an invariant to the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Milestone {
    QuiescentPoint,
    PausedPoint,
    RefreshWithoutLeader,
    /// A standby's disk has stopped in the middle of a refresh.
    TornRefresh,
    StaleStandby,
    /// A standby has been cloned after a power cut of its source.
    StandbyClone,
    /// A standby has refused a source with other data.
    Divergence,
    /// A primary's node has reported that its engine or its data is gone.
    Halt,
    AutoPromotion,
    ManualPromotion,
    /// A user has promoted a copy without a loss.
    CopyPromotion,
    FailedPromotion,
    /// An old primary has taken a write after the switch.
    WriteAfterSwitch,
    MoveToStandby,
    MoveElsewhere,
    Restore,
    KeyRemoval,
    /// A node has reported a copy that a rescue has forgotten.
    FoundCopy,
    /// A planned stop has sent all writes.
    LastPoint,
    /// The database has outlasted faults that no lease may answer.
    UnbrokenService,
    /// Refreshes have gone on without an entry in the Raft log.
    SilentRaftLog,
    /// The files beside a database have had a point of their own.
    FilePoint,
    /// Groups have become a project's group.
    Join,
    /// A project's group has been divided.
    Division,
    MemberRestore,
    /// A restore has read the repository of another group.
    EarlierRestore,
    /// A deployment has survived the loss that it was said to survive.
    Survival,
    /// `auto` has acted after a power cut of all hosts.
    PromotionAfterBoot,
    /// It has not, because the primary had gone on alone.
    RefusalAfterBoot,
    Switchover,
    /// A group has left a node that flaps too fast for a preventive switchover.
    HoldDown,
    /// A drain has left neither a primary nor a standby on its node.
    Evacuation,
    InSync,
    BaseBackup,
    /// A standby in sync has taken over.
    SyncPromotion,
    /// An old primary has become the standby.
    ReusedPrimary,
    /// The standby of a database with `sync` has got a file from beside it.
    CopiedUpload,
}

impl Milestone {
    pub const OF_STANDBYS: [Milestone; 21] = [
        Milestone::StandbyClone,
        Milestone::QuiescentPoint,
        Milestone::PausedPoint,
        Milestone::RefreshWithoutLeader,
        Milestone::TornRefresh,
        Milestone::StaleStandby,
        Milestone::Divergence,
        Milestone::Halt,
        Milestone::AutoPromotion,
        Milestone::ManualPromotion,
        Milestone::CopyPromotion,
        Milestone::FailedPromotion,
        Milestone::WriteAfterSwitch,
        Milestone::MoveToStandby,
        Milestone::MoveElsewhere,
        Milestone::Restore,
        Milestone::KeyRemoval,
        Milestone::FoundCopy,
        Milestone::LastPoint,
        Milestone::UnbrokenService,
        Milestone::SilentRaftLog,
    ];

    pub const OF_SITES: [Milestone; 15] = [
        Milestone::PausedPoint,
        Milestone::AutoPromotion,
        Milestone::MoveToStandby,
        Milestone::Restore,
        Milestone::FilePoint,
        Milestone::Join,
        Milestone::Division,
        Milestone::MemberRestore,
        Milestone::EarlierRestore,
        Milestone::Survival,
        Milestone::PromotionAfterBoot,
        Milestone::RefusalAfterBoot,
        Milestone::Switchover,
        Milestone::HoldDown,
        Milestone::Evacuation,
    ];

    pub const OF_SYNC: [Milestone; 12] = [
        Milestone::CopiedUpload,
        Milestone::PausedPoint,
        Milestone::Divergence,
        Milestone::InSync,
        Milestone::BaseBackup,
        Milestone::SyncPromotion,
        Milestone::ReusedPrimary,
        Milestone::Halt,
        Milestone::ManualPromotion,
        Milestone::MoveToStandby,
        Milestone::MoveElsewhere,
        Milestone::Restore,
    ];
}

/// A volume in the engine of a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Site {
    pub(crate) host: HostId,
    pub(crate) volume: String,
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.volume, self.host)
    }
}

impl Standbys {
    pub(crate) fn new(seed: u64, bug: Option<Bug>, random: &mut Random) -> Standbys {
        let story = Story::of(seed, bug);
        let mut bank = Bank::draw(random);
        let mut n_nodes = story.draw_nodes(random);
        // Only a file that is left alone for a while gets a quiescent recovery point.
        let mut write_rate = [5, 40, 600][random.weighted(&[1, 3, 4])];
        if bug.is_some() {
            bank.failover = Failover::Auto;
            bank.after = bank::SHORT_AFTER;
            n_nodes = 3;
            write_rate = 600;
        }
        let is_quiet = story.needs_quiet()
            || bug.is_some()
            || (story != Story::Commands && random.chance(300));
        let is_unleased = bank.failover == Failover::Manual || n_nodes < 3;
        let habits = Habits {
            action_rate: match story {
                Story::Commands => 90,
                _ if is_quiet => 0,
                _ => [0, 15][random.weighted(&[1, 1])],
            },
            promotion_rate: if is_unleased || (bug.is_none() && random.chance(250)) {
                100
            } else {
                0
            },
        };
        let script = story.script(Setting { n_nodes, is_unleased, is_quiet }, random);
        Standbys {
            story,
            n_nodes,
            is_quiet,
            bank,
            habits,
            write_rate,
            play: Play::new(script),
            writes: Writes::default(),
            switches: Switches::default(),
            earlier_data: crashes::EarlierData::default(),
            passed_phases: BTreeSet::new(),
            milestones: BTreeMap::new(),
        }
    }

    /// Returns the commands that add the backup target and the deployment.
    pub(crate) fn commands(&self) -> [Command; 2] {
        [records::target(), self.bank.apply()]
    }

    pub(crate) fn has_rescue(&self) -> bool {
        self.story.has_rescue()
    }

    /// Describes the seed for its trace.
    pub(crate) fn describe(&self) -> String {
        let Standbys { story, is_quiet, bank, habits, write_rate, .. } = self;
        format!("{story:?}, quiet: {is_quiet}, {bank:?}, {habits:?}, write rate: {write_rate}")
    }
}

impl Plan {
    pub(crate) fn with_standbys(self, scenario: Option<&Standbys>, random: &mut Random) -> Plan {
        let Some(scenario) = scenario else { return self };
        let plan = self.with_story(scenario.n_nodes, scenario.is_quiet, random);
        if scenario.has_rescue() { plan.until_rescue() } else { plan }
    }

    /// Leaves out the clients, and leaves it to a story to end the faults.
    pub(crate) fn with_story(self, n_nodes: usize, is_quiet: bool, random: &mut Random) -> Plan {
        let mut plan = Plan {
            chaos: FOREVER,
            first_fault: random.between(2, 20) * SECOND,
            fault_every: random.between(6, 25) * SECOND,
            clients: 0,
            tick: RAFT_TICK,
            ..self.with_plain_cluster(n_nodes)
        };
        for (weight, (fault, _)) in plan.faults.iter_mut().zip(FAULTS) {
            if OMITTED_FAULTS.contains(&fault) {
                *weight = 0;
            }
        }
        if is_quiet {
            plan.first_fault = FOREVER;
            plan.network = NetworkConditions::healthy();
            plan.engine_faults = 0;
        }
        plan
    }
}

/// Lets the containers, the nodes, the story and the operator take their next steps.
pub(crate) fn advance_standbys(world: &mut World) {
    if world.standbys.is_none() {
        return;
    }
    moves::let_containers_write(world);
    backups::drive_all_volumes(world);
    for host in (0..world.hosts.len()).map(HostId) {
        report_found_copies(world, host);
    }
    moves::end_torn_writes(world);
    switches::note_service(world);
    let check = data::check_writes_kept(world).and_then(|()| check_no_needless_lease(world));
    world.require(check);
    crashes::check_earlier_data_kept(world);
    if world.phase == Phase::Chaos {
        aim_faults(world);
        play::advance_play(world);
    }
    operator::advance_standby_operator(world);
}

pub(crate) fn count(world: &mut World, milestone: Milestone) {
    if let Some(scenario) = &mut world.standbys {
        *scenario.milestones.entry(milestone).or_default() += 1;
    } else if let Some(scenario) = &mut world.sync {
        *scenario.milestones.entry(milestone).or_default() += 1;
    } else if let Some(scenario) = &mut world.sites {
        *scenario.milestones.entry(milestone).or_default() += 1;
    }
}

pub(crate) fn disk_of<'a>(world: &'a World, site: &Site) -> Option<&'a Disk> {
    world.host(site.host).engine.files.get(&site.volume)
}

/// Returns the time of a group's standby, as the daemon of its node has it.
pub(crate) fn standby_time(world: &World, group: &GroupKey) -> Option<WallMs> {
    let place = world.ledger.newest.whole_standby(group)?;
    let process = world.host(world.host_of(&place.node)?).running()?;
    process.volumes.standbys.time_of(place.id)
}

/// Aims faults at refreshes and at the phases of operations, which random ones rarely hit.
fn aim_faults(world: &mut World) {
    let Some(scenario) = &world.standbys else { return };
    // A rescue has its own order of faults.
    if scenario.is_quiet || scenario.has_rescue() {
        return;
    }
    moves::end_some_partitions(world);
    tear_some_refreshes(world);
    let state = world.ledger.newest.clone();
    for operation in state.open_operations() {
        let Some(scenario) = &mut world.standbys else { return };
        if scenario.passed_phases.insert((operation.id, operation.phase))
            && world.random.chance(AMBUSH_RATE)
            && let victims = [world.host_of(&operation.node), world.leader()]
            && let Some(victim) = world.random.pick(&victims).flatten()
            && let Some(fault) = world.random.pick(&AIMED_FAULTS)
        {
            world.trace.note(world.now, &[17, operation.id, victim.number()], || {
                format!("--- {fault:?} {victim}, while {} is {:?}", operation.id, operation.phase)
            });
            faults::inject(world, fault, victim);
            faults::cut_off_outage(world);
        }
    }
}

pub(crate) fn tear_some_refreshes(world: &mut World) {
    let host = HostId(world.random.below(world.hosts.len() as u64) as usize);
    if world.random.chance(TEAR_RATE * world.hosts.len() as u64) {
        let volumes = world.host(host).engine.notes.standby_volumes().cloned().collect();
        moves::tear_writes(world, host, volumes);
    }
}

/// Invariant 256: only the database has a lease, and only with `auto` and three voters.
fn check_no_needless_lease(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    let may_lease = scenario.bank.failover == Failover::Auto && scenario.n_nodes >= 3;
    let database = bank::database().service;
    for instance in world.ledger.newest.instances.values() {
        if instance.status.data_lease.is_some() && !(may_lease && instance.service == database) {
            return Err(format!("invariant 256: {} has a lease", instance.id));
        }
    }
    Ok(())
}

/// Invariant 258: each operation has ended, and each group runs and has a standby that was refreshed
/// after the last fault, if a node fits.
pub(crate) fn check_standbys_current(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.standbys else { return Ok(()) };
    backups::check_operations_ended(world)?;
    backups::check_groups_run(world, &bank::name(), scenario.bank.n_groups())?;
    check_refreshed_since_faults(world, &bank::name())
}

pub(crate) fn check_refreshed_since_faults(
    world: &World,
    name: &DeploymentName,
) -> Result<(), String> {
    let Phase::Heal { since, .. } = world.phase else { return Ok(()) };
    let healed_at = world.true_time() - (world.now - since) / MILLI;
    let state = &world.ledger.newest;
    if state.nodes.values().filter(|node| node.leaving.is_none()).count() < 2 {
        return Ok(());
    }
    for group in state.groups_of(name) {
        let standby = state.standbys.get(&group.key);
        let place = standby.and_then(|standby| standby.place.as_ref());
        let is_current = place.is_some_and(|place| place.phase == StandbyPhase::Current);
        let time = standby_time(world, &group.key);
        if !is_current || time.is_none_or(|time| time.0 < healed_at) {
            return Err(format!("{} has no current standby: {standby:?}", group.key));
        }
    }
    Ok(())
}
