//! The scenario of a host that answers its peers but cannot do its work, and invariants 280 to 283.
//!
//! One host gets one [`Ailment`], and no other fault happens, so the cluster has no excuse. An
//! operator deploys a new revision whenever the last one runs. The ailment ends once the host has its
//! incident and a later revision has been rolled out without it.

use crate::client::apply;
use crate::event::HostId;
use crate::host::Host;
use crate::phase::Phase;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::{World, health};
use jaco_liveness_core::health::{Check, Outcome};
use jaco_model::command::Command;
use jaco_model::entity::{Defect, Node};
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, InstanceId, Revision};
use jaco_state::State;
use std::collections::BTreeSet;
use std::ops::Range;

/// The seeds that run the scenario. Twelve in a row give each ailment to a leader and a follower.
pub const UNFIT_SEEDS: Range<u64> = 5_000_000_000..6_000_000_000;

const DEPLOYMENT: &str = "fresh";
const YEAR_MS: i64 = 365 * 86_400_000;

/// The time from the onset to the incident, and from the incident to a finished rollout.
const LIMIT: Micros = 120 * SECOND;

/// The time for which a slow host is watched. It is longer than every wait for a defect.
const SLOW_FOR: Micros = 50 * SECOND;

/// A placement that was decided before the defect was listed may be committed this much later.
const PLACEMENT_DELAY: Micros = 2 * SECOND;

/// Something that is wrong with a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ailment {
    FullDisk,
    HangingDisk,
    NoForwarding,
    NoStarts,
    WrongClock,
    /// Each write takes up to a second, which is no defect.
    SlowDisk,
}

impl Ailment {
    const ALL: [Ailment; 6] = [
        Ailment::FullDisk,
        Ailment::HangingDisk,
        Ailment::NoForwarding,
        Ailment::NoStarts,
        Ailment::WrongClock,
        Ailment::SlowDisk,
    ];

    /// Returns the kind of the incident, and words of its cause.
    fn incident(self) -> Option<(ProblemKind, &'static str)> {
        match self {
            Ailment::FullDisk | Ailment::HangingDisk => Some((ProblemKind::NodeUnfit, "its disk")),
            Ailment::NoForwarding => Some((ProblemKind::NodeUnfit, "packets")),
            Ailment::NoStarts => Some((ProblemKind::NodeUnfit, "cannot start")),
            Ailment::WrongClock => Some((ProblemKind::ClockSkew, "clock")),
            Ailment::SlowDisk => None,
        }
    }
}

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Unfit {
    ailment: Ailment,
    hits_leader: bool,
    /// The host and the onset, while the ailment lasts.
    victim: Option<(HostId, Micros)>,
    begins: Micros,
    /// The time at which the state first listed the victim as unfit.
    listed_at: Option<Micros>,
    /// The instances that the victim had by then.
    placed_before: BTreeSet<InstanceId>,
    /// The time of the incident, and the revision at that time.
    incident: Option<(Micros, Revision)>,
    /// A check of the disk waits for the end of the hang.
    has_hanging_check: bool,
}

impl Unfit {
    pub(crate) fn new(seed: u64, random: &mut Random) -> Unfit {
        let position = usize::try_from((seed - UNFIT_SEEDS.start) % 12).unwrap_or(0);
        Unfit {
            ailment: Ailment::ALL[position % 6],
            hits_leader: position >= 6,
            victim: None,
            begins: random.between(8, 20) * SECOND,
            listed_at: None,
            placed_before: BTreeSet::new(),
            incident: None,
            has_hanging_check: false,
        }
    }
}

impl Plan {
    /// Leaves out all other faults. The scenario itself ends the chaos phase.
    pub(crate) fn with_unfit_host(self, random: &mut Random) -> Plan {
        let founders = [3, 4, 5][random.weighted(&[4, 1, 1])];
        Plan {
            chaos: 10 * LIMIT,
            first_fault: 20 * LIMIT,
            network: NetworkConditions::healthy(),
            clients: 1,
            has_readers: false,
            think: (SECOND, 3 * SECOND),
            engine_faults: 0,
            ..self.with_plain_cluster(founders)
        }
    }
}

/// Returns the ailment that the host has now.
pub(crate) fn ailment(world: &World, host: HostId) -> Option<Ailment> {
    let scenario = world.unfit.as_ref()?;
    scenario.victim.is_some_and(|(victim, _)| victim == host).then_some(scenario.ailment)
}

/// Returns the outcome of a host's check of itself, or `None` if the check hangs.
pub(crate) fn outcome_of(world: &mut World, host: HostId, check: Check) -> Option<Outcome> {
    let cause = match (ailment(world, host), check) {
        (Some(Ailment::HangingDisk), Check::Disk) => {
            world.unfit.as_mut()?.has_hanging_check = true;
            return None;
        }
        (Some(Ailment::FullDisk), Check::Disk) => "the disk is full",
        (Some(Ailment::NoStarts), Check::Start) => "runc is missing",
        (Some(Ailment::NoForwarding), Check::Packets) => "they do not answer the other nodes",
        _ => return Some(Outcome::Passed),
    };
    Some(Outcome::Failed(cause.to_owned()))
}

/// Begins or ends the ailment, lets the operator deploy, and checks the invariants.
pub(crate) fn advance_unfit(world: &mut World) {
    let Some(scenario) = &world.unfit else { return };
    let (victim, begins) = (scenario.victim, scenario.begins);
    if world.phase != Phase::Chaos {
        return;
    }
    let state = world.ledger.newest.clone();
    deploy_next_revision(world, &state);
    let blamed = check_no_false_alarm(world, &state);
    world.require(blamed.map_err(|what| format!("invariant 282: {what}")));
    match victim {
        None if world.now >= begins => begin_ailment(world),
        None => {}
        Some((host, onset)) => match watch_victim(world, &state, host, onset) {
            Ok(true) => end_ailment(world, host),
            Ok(false) => {}
            Err(what) => world.violate(what),
        },
    }
}

fn deploy_next_revision(world: &mut World, state: &State) {
    let name = DeploymentName::from(DEPLOYMENT);
    let is_busy = world.requests.open().any(|request| request.owner == Owner::Operator);
    let revision = revision_of(state);
    let is_rolling = revision.0 > 0 && !jaco_reports::is_converged(state, &name, revision);
    if !is_busy && !is_rolling {
        // More replicas than hosts, so that each host would get one.
        let command = Command::Apply(Box::new(apply(&name, 0, revision.0, 6, None)));
        start_request(world, Owner::Operator, RequestKind::Command(command), None);
    }
}

fn begin_ailment(world: &mut World) {
    let Some(scenario) = &mut world.unfit else { return };
    let is_chosen = |host: &&Host| {
        host.running().is_some_and(|process| {
            let leads = process.leader.as_ref() == Some(&process.me);
            process.leader.is_some() && leads == scenario.hits_leader
        })
    };
    let Some(host) = world.hosts.iter().find(is_chosen).map(|host| host.id) else { return };
    scenario.victim = Some((host, world.now));
    let ailment = scenario.ailment;
    world.trace.note(world.now, &[16, host.number()], || format!("--- {ailment:?} {host}"));
    match ailment {
        Ailment::FullDisk => {
            world.host_mut(host).disk.iter_mut().for_each(|disk| disk.is_full = true)
        }
        Ailment::SlowDisk => world.host_mut(host).is_slow = true,
        Ailment::WrongClock => world.set_wall(host, 10 * YEAR_MS, true),
        Ailment::HangingDisk | Ailment::NoForwarding | Ailment::NoStarts => {}
    }
}

/// Ends the ailment and the chaos phase, which resets the disks and the clocks.
fn end_ailment(world: &mut World, host: HostId) {
    let Some(scenario) = &mut world.unfit else { return };
    scenario.victim = None;
    let (ailment, has_hanging_check) = (scenario.ailment, scenario.has_hanging_check);
    world.chaos_ends = world.now;
    if has_hanging_check {
        health::run_check(world, host, Check::Disk);
        world.run_daemon(host);
    }
    if ailment == Ailment::FullDisk {
        // The daemon exits once there is space.
        world.kill(host);
        world.boot_later(host);
    }
}

/// No node but the victim has a defect, and a slow one has none.
fn check_no_false_alarm(world: &World, state: &State) -> Result<(), String> {
    for node in state.nodes.values().filter(|node| !node.defects.is_empty()) {
        let ailment = world.host_of(&node.id).and_then(|host| ailment(world, host));
        if ailment.and_then(Ailment::incident).is_none() {
            return Err(format!("{} is blamed for {:?}", node.name, node.defects));
        }
    }
    Ok(())
}

/// Returns true once the cluster has done all that it must about the victim.
fn watch_victim(
    world: &mut World,
    state: &State,
    host: HostId,
    onset: Micros,
) -> Result<bool, String> {
    let now = world.now;
    let node = world.host(host).node.as_ref().and_then(|id| state.nodes.get(id));
    let (Some(node), Some(scenario)) = (node, &mut world.unfit) else { return Ok(false) };
    let Some((kind, cause)) = scenario.ailment.incident() else {
        return Ok(now >= onset + SLOW_FOR);
    };
    scenario.check_no_work(now, state, node)?;
    let has_incident = state.incidents.values().any(|incident| {
        let problem = &incident.problem;
        problem.kind == kind
            && problem.subject == node.name.as_str()
            && problem.summary.contains(cause)
            && problem.hint.is_some()
    });
    if !has_incident {
        let late = format!("invariant 280: {host} has no incident that names {cause:?}");
        return if now > onset + LIMIT { Err(late) } else { Ok(false) };
    }
    let (since, revision_then) = *scenario.incident.get_or_insert((now, revision_of(state)));
    // The operator deploys a revision only after the one before it has been rolled out.
    if revision_of(state).0 < revision_then.0 + 2 {
        let late = format!("invariant 283: rollouts stand while {host} is unfit");
        return if now > since + LIMIT { Err(late) } else { Ok(false) };
    }
    check_gave_way(world, node).map(|()| true)
}

fn check_gave_way(world: &World, victim: &Node) -> Result<(), String> {
    let others = world.hosts.iter().filter_map(Host::running);
    let mut leaders = others.filter(|other| other.me != victim.id).map(|other| &other.leader);
    if victim.has_defect(Defect::DiskFailing) && leaders.any(|id| id.as_ref() == Some(&victim.id)) {
        return Err(format!("invariant 283: {} leads with a failing disk", victim.name));
    }
    Ok(())
}

impl Unfit {
    fn check_no_work(&mut self, now: Micros, state: &State, node: &Node) -> Result<(), String> {
        let mut placed = state.instances_on(&node.id).map(|instance| instance.id.clone());
        if node.unfitness().is_some() {
            self.listed_at.get_or_insert(now);
        }
        if self.listed_at.is_none_or(|at| now <= at + PLACEMENT_DELAY) {
            self.placed_before = placed.collect();
            return Ok(());
        }
        match placed.find(|id| !self.placed_before.contains(id)) {
            Some(id) => Err(format!("invariant 281: {id} was placed on the unfit {}", node.name)),
            None => Ok(()),
        }
    }
}

fn revision_of(state: &State) -> Revision {
    let deployment = state.deployments.get(&DeploymentName::from(DEPLOYMENT));
    deployment.map_or(Revision(0), |deployment| deployment.revision)
}
