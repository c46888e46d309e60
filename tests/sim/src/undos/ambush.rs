//! Faults that are aimed at a backup before new code, or at a phase of an undo. Random faults rarely hit
//! those.

use super::blog;
use super::oracle::tied_number;
use crate::backups::delay_deploy_backup;
use crate::event::HostId;
use crate::faults;
use crate::moves::end_some_partitions;
use crate::phase::Phase;
use crate::plan::Fault;
use crate::queue::{Micros, SECOND};
use crate::world::World;
use jaco_model::entity::{DataOperation, DataPhase};
use std::collections::{BTreeMap, BTreeSet};

const BLOWS: [(Fault, u64); 8] = [
    (Fault::Crash, 6),
    (Fault::Reboot, 4),
    (Fault::Pause, 3),
    (Fault::Isolate, 3),
    (Fault::DiskFull, 1),
    (Fault::EngineHang, 2),
    (Fault::EngineRestart, 2),
    (Fault::CorePanic, 1),
];

/// A node that lags pauses after new code has stopped waiting for it, and catches up after its backup.
const LATE_PAUSE_AFTER: Micros = 40 * SECOND;
const LAG: Micros = 45 * SECOND;

/// The rates of the ambushes, and the occasions for which they have been decided.
#[derive(Debug, Default)]
pub(super) struct Ambushes {
    /// Per mille of the phases of undos.
    blow_rate: u64,
    /// Per mille of the requests for backups.
    lag_rate: u64,
    passed_phases: BTreeSet<(u64, DataPhase)>,
    /// True for each request that is to meet a lag, once a node works on it.
    requests: BTreeMap<u64, bool>,
    /// The host that gets no message from the leader, and until when.
    lagging: Option<(HostId, Micros)>,
    /// The next deploy backup is to take too long on a node that stays reachable.
    pub(super) is_slow_backup_due: bool,
}

impl Ambushes {
    pub(super) fn new(blow_rate: u64, lag_rate: u64) -> Ambushes {
        Ambushes { blow_rate, lag_rate, ..Ambushes::default() }
    }
}

pub(super) fn lay_ambushes(world: &mut World) {
    if world.phase != Phase::Chaos {
        return;
    }
    end_some_partitions(world);
    slow_down_backup(world);
    begin_lag(world);
    continue_lag(world);
    let state = world.ledger.newest.clone();
    for operation in state.open_operations().filter(|open| tied_number(open).is_some()) {
        let Some(scenario) = &mut world.undos else { return };
        let ambushes = &mut scenario.ambushes;
        if ambushes.passed_phases.insert((operation.id, operation.phase))
            && world.random.chance(ambushes.blow_rate)
        {
            strike(world, operation);
        }
    }
}

fn strike(world: &mut World, operation: &DataOperation) {
    let Some(own) = world.host_of(&operation.node) else { return };
    let hosts = world.host_ids();
    let victims = [own, world.leader().unwrap_or(own), world.random.pick(&hosts).unwrap_or(own)];
    let victim = victims[world.random.weighted(&[2, 1, 2])];
    let (fault, _) = BLOWS[world.random.weighted(&BLOWS.map(|(_, weight)| weight))];
    world.trace.note(world.now, &[17, operation.id, victim.number()], || {
        format!("--- {fault:?} {victim}, while undo {} is {:?}", operation.id, operation.phase)
    });
    faults::inject(world, fault, victim);
    faults::cut_off_outage(world);
}

/// Lets new code wait until its time is over. A lag rarely does, because after a change of the leader the
/// node is declared down first.
fn slow_down_backup(world: &mut World) {
    if !world.undos.as_ref().is_some_and(|scenario| scenario.ambushes.is_slow_backup_due) {
        return;
    }
    let state = world.ledger.newest.clone();
    let Some(code) = state.pending_code(&blog::name()) else { return };
    let hosts = Vec::from_iter(code.backups.keys().filter_map(|node| world.host_of(node)));
    let now = world.now;
    let Some(host) = delay_one_backup(world, hosts) else { return };
    world.trace.note(now, &[44, host.number()], || format!("--- {host} has a slow backup"));
    if let Some(scenario) = &mut world.undos {
        scenario.ambushes.is_slow_backup_due = false;
        // A lag or a later revision would end the request.
        scenario.ambushes.requests.insert(code.request, false);
        scenario.operator.rests_until = now + LATE_PAUSE_AFTER;
    }
}

/// Lets a node go on with a backup for which the cluster no longer waits.
fn begin_lag(world: &mut World) {
    let state = world.ledger.newest.clone();
    let Some(code) = state.pending_code(&blog::name()) else { return };
    let Some(scenario) = &mut world.undos else { return };
    let ambushes = &mut scenario.ambushes;
    if ambushes.lagging.is_some() {
        return;
    }
    let is_hit = ambushes.requests.entry(code.request);
    if !*is_hit.or_insert_with(|| world.random.chance(ambushes.lag_rate)) {
        return;
    }
    let mut hosts = Vec::from_iter(code.backups.keys().filter_map(|node| world.host_of(node)));
    hosts.retain(|host| Some(*host) != world.leader());
    let now = world.now;
    let Some(host) = delay_one_backup(world, hosts) else { return };
    world.trace.note(now, &[44, host.number()], || format!("--- {host} lags"));
    if let Some(scenario) = &mut world.undos {
        scenario.ambushes.lagging = Some((host, now + LAG));
        // A later revision would end the request.
        scenario.operator.rests_until = now + LAG;
    }
}

/// Holds up the first of these hosts whose deploy backup has yet to pause, and returns it.
fn delay_one_backup(world: &mut World, hosts: Vec<HostId>) -> Option<HostId> {
    let until = world.now + LATE_PAUSE_AFTER;
    hosts.into_iter().find(|host| delay_deploy_backup(world, *host, until))
}

/// Other faults of the network do not end a lag.
fn continue_lag(world: &mut World) {
    let leader = world.leader();
    let Some(scenario) = &mut world.undos else { return };
    let Some((host, until)) = scenario.ambushes.lagging else { return };
    if world.now >= until {
        scenario.ambushes.lagging = None;
        world.cuts.clear();
        faults::cut_off_outage(world);
    } else if let Some(leader) = leader.filter(|leader| *leader != host) {
        world.cuts.insert((leader, host));
    }
}
