//! The scenario of a lost majority: hosts go off, an operator rescues the cluster on one survivor or
//! on two, and the lost hosts return together, within reach of the survivors or apart from them.
//!
//! Each write of a client creates a deployment of its own, so that it can be found at the end.

use crate::bootstrap::first_log;
use crate::disk::Disk;
use crate::event::HostId;
use crate::host::Host;
use crate::plan::{FAULTS, Fault, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use crate::world::lineages::{self, begin_lineage};
use jaco_membership_core::messages::LogReport;
use jaco_membership_core::rescue::{Contact, Survey};
use jaco_model::entity::Lineage;
use jaco_model::{DeploymentName, WallMs, level};
use jaco_views::RecoverRequest;
use jaco_wiring::{Replayed, decode_state};
use std::collections::BTreeSet;

/// The seeds from this one on run the scenario.
pub const RESCUE_SEEDS: u64 = 1_000_000_000;

/// The faults before the loss, which make the logs differ.
const EARLY_FAULTS: [Fault; 7] = [
    Fault::Crash,
    Fault::Stop,
    Fault::Pause,
    Fault::Halves,
    Fault::Isolate,
    Fault::HealNetwork,
    Fault::SlowDisk,
];

/// The next step of the scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Lose,
    Rescue,
    Return,
    /// All hosts hear each other again.
    Meet,
}

/// The progress of the scenario.
#[derive(Debug)]
pub(crate) struct Rescue {
    next: Option<(Micros, Step)>,
    lost: Vec<HostId>,
    /// The host that must not be lost. It may lack entries.
    survivor: Option<HostId>,
    has_two_rescuers: bool,
    /// The survivors have all that was applied, and the lost hosts hear of the rescue at once.
    avoids_fork: bool,
    /// The number of leaders of the first lineage, if the lost hosts have returned within reach.
    leaders_at_return: Option<usize>,
    /// The deployments whose apply was acknowledged.
    pub(crate) acknowledged: BTreeSet<DeploymentName>,
    /// The commands that nodes have listed under `epoch_conflict`.
    pub(crate) listed: BTreeSet<String>,
}

impl Rescue {
    pub(crate) fn new(random: &mut Random) -> Rescue {
        Rescue {
            next: Some((random.between(4 * SECOND, 12 * SECOND), Step::Lose)),
            lost: Vec::new(),
            survivor: None,
            has_two_rescuers: random.chance(500),
            avoids_fork: false,
            leaders_at_return: None,
            acknowledged: BTreeSet::new(),
            listed: BTreeSet::new(),
        }
    }

    /// Returns a later rescue that forgets no applied entry, and leaves no second cluster behind.
    pub(crate) fn without_fork(random: &mut Random) -> Rescue {
        Rescue {
            next: Some((random.between(10 * SECOND, 30 * SECOND), Step::Lose)),
            has_two_rescuers: false,
            avoids_fork: true,
            ..Rescue::new(random)
        }
    }

    /// Returns a rescue that waits for [`begin_rescue_by`], and leaves no second cluster behind.
    pub(crate) fn on_demand(random: &mut Random) -> Rescue {
        Rescue { next: None, ..Rescue::without_fork(random) }
    }
}

impl Plan {
    /// Turns a drawn plan into one of this scenario.
    pub(crate) fn with_rescue(self, random: &mut Random) -> Plan {
        let founders = [2, 3, 4, 5][random.weighted(&[2, 4, 1, 3])];
        Plan {
            has_readers: false,
            clients: 3,
            think: (200 * MILLI, 1_500 * MILLI),
            level: [level::FLOOR, level::NEWEST][random.weighted(&[1, 1])],
            ..self.with_plain_cluster(founders).until_rescue()
        }
    }

    /// Leaves it to a [`Rescue`] to end the faults, and keeps the members as they are until then.
    pub(crate) fn until_rescue(self) -> Plan {
        let weight = |(fault, weight)| weight * u64::from(EARLY_FAULTS.contains(&fault));
        Plan { chaos: 3_600 * SECOND, faults: FAULTS.map(weight).into(), ..self }
    }
}

/// Loses all voters but `survivor`. If that is the only one, it is lost instead.
pub(crate) fn begin_rescue_by(world: &mut World, survivor: HostId) {
    let has_other_voters = world.ledger.members().voters.len() > 1;
    if let Some(rescue) = &mut world.rescue {
        rescue.next = Some((world.now, Step::Lose));
        rescue.survivor = has_other_voters.then_some(survivor);
    }
}

/// Returns true if the survivor of the rescue may lack entries that were applied.
pub(crate) fn has_forgetful_rescue(world: &World) -> bool {
    world.rescue.as_ref().is_some_and(|rescue| rescue.survivor.is_some())
}

/// Takes the next step if it is due.
pub(crate) fn advance_rescue(world: &mut World) {
    let Some(mut rescue) = world.rescue.take() else { return };
    if let Some((_, step)) = rescue.next.filter(|(at, _)| *at <= world.now)
        && !(rescue.avoids_fork && could_fork(world, step, &rescue))
    {
        world.trace.note(world.now, &[16, step as u64], || format!("--- {step:?}"));
        let next = match step {
            Step::Lose => Some(lose_majority(world, &mut rescue)),
            Step::Rescue => Some(rescue_cluster(world, &rescue)),
            Step::Return => Some(return_lost(world, &mut rescue)),
            Step::Meet => None,
        };
        rescue.next =
            next.map(|step| (world.now + world.random.between(SECOND, 12 * SECOND), step));
        world.chaos_ends = if next.is_none() { world.now } else { world.chaos_ends };
    }
    world.rescue = Some(rescue);
    lineages::rejoin_after_rescues(world);
}

fn could_fork(world: &World, step: Step, rescue: &Rescue) -> bool {
    let newest = world.ledger.newest.applied_index;
    let is_current = |host: &Host| {
        let log = host.disk.as_ref().map(|disk| &disk.durable);
        log.is_some_and(|log| log.last_index() == newest)
    };
    match step {
        Step::Lose => rescue.survivor.is_none() && !world.hosts.iter().all(is_current),
        Step::Return => !is_rescue_heard(world, rescue),
        Step::Rescue | Step::Meet => false,
    }
}

fn lose_majority(world: &mut World, rescue: &mut Rescue) -> Step {
    let voters = world.ledger.members().voters;
    let votes = |disk: &Disk| voters.contains(&disk.raft_id);
    let hosts = world.hosts.iter().filter(|host| host.disk.as_ref().is_some_and(votes));
    rescue.lost = hosts.map(|host| host.id).collect();
    rescue.lost.retain(|host| Some(*host) != rescue.survivor);
    while rescue.lost.len() > voters.len() / 2 + 1 {
        let survivor = world.random.pick(&rescue.lost);
        rescue.lost.retain(|host| Some(*host) != survivor);
    }
    rescue.lost.iter().for_each(|host| turn_off(world, *host));
    // From now on, daemons only crash.
    world.plan.faults.fill(0);
    world.plan.fault_every = 6 * SECOND;
    world.cuts.clear();
    Step::Rescue
}

/// Ends a daemon, and cancels a start that is on its way.
pub(crate) fn turn_off(world: &mut World, host: HostId) {
    world.kill(host);
    world.host_mut(host).incarnation += 1;
}

fn survivors(world: &World, rescue: &Rescue) -> Vec<HostId> {
    world.hosts.iter().map(|host| host.id).filter(|id| !rescue.lost.contains(id)).collect()
}

fn rescue_cluster(world: &mut World, rescue: &Rescue) -> Step {
    let survivors = survivors(world, rescue);
    let sides = match survivors.split_first() {
        Some((one, others)) if rescue.has_two_rescuers && !others.is_empty() => {
            separate(world, &[*one], others);
            vec![std::slice::from_ref(one), others]
        }
        _ => vec![&survivors[..]],
    };
    for side in sides {
        let Some(host) = world.random.pick(side) else { continue };
        let rescued = rescue_on(world, host, side);
        world.require(rescued);
    }
    Step::Return
}

fn separate(world: &mut World, one: &[HostId], other: &[HostId]) {
    for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
        world.cuts.extend([(a, b), (b, a)]);
    }
}

/// Runs `cluster recover --confirm --force`, and restarts the daemon.
pub(crate) fn rescue_on(
    world: &mut World,
    host: HostId,
    reachable: &[HostId],
) -> Result<(), String> {
    turn_off(world, host);
    let describe = |host: HostId| {
        let (log, this) = (replay(world, host)?, world.host(host));
        let node = this.node.clone().ok_or("a survivor is no member")?;
        let report = LogReport { log: log.describe(&node, this.lineage), ..LogReport::default() };
        Ok::<_, String>((node, report, log))
    };
    let (node, own, log) = describe(host)?;
    let others = reachable.iter().filter(|other| **other != host).map(|other| describe(*other));
    let others = others.map(|described| {
        let (node, report, _) = described?;
        Ok::<_, String>((node, Contact::Survivor(report)))
    });
    let others = others.collect::<Result<_, _>>()?;
    let survey = Survey { state: &log.state, own, uncommitted: log.uncommitted(), others };
    let request = RecoverRequest { confirm: Some("sim".to_owned()), force: true };
    let epoch = survey.confirm(&request, None).map_err(|fault| fault.to_string())?;
    let (lineage, raft_id) =
        (Lineage { epoch, id: world.random.next().max(1) }, world.random.next().max(1));
    let now = WallMs(world.clock(host).wall.0);
    let file = log.rescue((node, raft_id), lineage, survey.reachable(), now);
    let file = file.map_err(|fault| fault.to_string())?;
    let state = decode_state(file.meta.at.index, &file.data).map_err(|error| error.to_string())?;
    begin_lineage(world, &state, file.meta.members.clone());
    let log = first_log(file.meta.at, &file.meta.members);
    lineages::replace_log(world, host, lineage, Disk::with_snapshot(raft_id, log, file.data));
    world.boot_later(host);
    Ok(())
}

/// Reads a host's log as `cluster recover` does.
pub(crate) fn replay(world: &World, host: HostId) -> Result<Replayed, String> {
    let disk = world.host(host).disk.as_ref().ok_or("a member has no disk")?;
    let snapshot = disk.snapshot(disk.durable.snapshot.at).unwrap_or_default();
    Replayed::new(&disk.durable, &snapshot).map_err(|error| error.to_string())
}

/// Returns true if a survivor would tell a returning host of the rescue.
fn is_rescue_heard(world: &World, rescue: &Rescue) -> bool {
    let answers = |host: &HostId| {
        let host = world.host(*host);
        let is_loaded =
            host.running().is_some_and(|process| process.member.state().cluster.is_some());
        host.lineage != Lineage::FIRST && is_loaded && host.paused_until.is_none()
    };
    survivors(world, rescue).iter().any(answers)
}

fn return_lost(world: &mut World, rescue: &mut Rescue) -> Step {
    let survivors = survivors(world, rescue);
    if !rescue.avoids_fork && world.random.chance(500) {
        separate(world, &rescue.lost, &survivors);
    } else if is_rescue_heard(world, rescue) {
        // Nothing keeps the returning hosts from hearing of the rescue.
        world.network = crate::plan::NetworkConditions::healthy();
        world.plan.faults = FAULTS.map(|(fault, _)| u64::from(fault == Fault::SlowDisk)).into();
        rescue.leaders_at_return = Some(lineages::ledger_of(world, Lineage::FIRST).leader_count());
    }
    for host in &rescue.lost {
        let delay = world.random.between(0, 300 * MILLI);
        world.boot_after(*host, delay);
    }
    Step::Meet
}

/// Invariants 200 and 201, once all hosts are in one lineage again.
pub(crate) fn check_rescue(world: &World, rescue: &Rescue) -> Result<(), String> {
    let leaders = lineages::ledger_of(world, Lineage::FIRST).leader_count();
    if rescue.leaders_at_return.is_some_and(|before| leaders > before) {
        return Err(
            "invariant 200: hosts that could hear of the rescue have elected a leader".into()
        );
    }
    let is_listed = |name: &DeploymentName| {
        rescue.listed.iter().any(|line| line.contains(&format!(" deployment={name} ")))
    };
    let state = &world.ledger.newest;
    let is_lost =
        |name: &&DeploymentName| !state.deployments.contains_key(*name) && !is_listed(name);
    match rescue.acknowledged.iter().find(is_lost) {
        Some(name) => {
            Err(format!("invariant 201: {name} was acknowledged, and is dropped unlisted"))
        }
        None => state.check().map_err(|violation| format!("{violation:?}")),
    }
}
