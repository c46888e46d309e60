//! Faults that are aimed at a phase of a move. Most phases are so short that random faults rarely
//! hit them.

use super::transfer;
use crate::event::HostId;
use crate::faults;
use crate::phase::Phase;
use crate::plan::Fault;
use crate::world::World;
use jaco_model::entity::{CopyKey, DataOperation, DataPhase};

const BLOWS: [(Blow, u64); 12] = [
    (Blow::AgentKill, 3),
    (Blow::TornWrite, 8),
    (Blow::CutLink, 3),
    (Blow::Host(Fault::Crash), 6),
    (Blow::Host(Fault::Reboot), 6),
    (Blow::Host(Fault::Pause), 2),
    (Blow::Host(Fault::Isolate), 2),
    (Blow::Host(Fault::DiskFull), 3),
    (Blow::Host(Fault::EngineHang), 2),
    (Blow::Host(Fault::EngineRestart), 2),
    (Blow::Host(Fault::CorePanic), 1),
    (Blow::Host(Fault::Remove), 1),
];

/// Per mille of the ticks at which all partitions end.
const HEALING_RATE: u64 = 30;

/// The most writes of an agent that still succeed. A point has about as many.
const TORN_AFTER_MAX: u64 = 12;

/// A fault, and the thing that it hits.
#[derive(Clone, Copy, Debug)]
enum Blow {
    /// kill -9 of either agent.
    AgentKill,
    /// The receiving agent dies among its next writes, perhaps with the power of its host.
    TornWrite,
    /// The two nodes no longer reach each other, but still the rest.
    CutLink,
    /// A fault of the old node, the new node or the leader.
    Host(Fault),
}

/// Decides once for each phase of each move whether a fault hits it.
pub(super) fn ambush_moves(world: &mut World) {
    end_torn_writes(world);
    // The scenario of a rescue has its own order of faults.
    if world.phase != Phase::Chaos || world.rescue.is_some() {
        return;
    }
    end_some_partitions(world);
    let state = world.ledger.newest.clone();
    for operation in state.open_operations().filter(|open| open.as_move().is_some()) {
        let Some(scenario) = &mut world.moves else { return };
        let phase = (operation.id, operation.phase);
        // The work of these phases takes several ticks, and a fault may hit any of them.
        let is_long = matches!(operation.phase, DataPhase::Filling | DataPhase::Finishing);
        if is_long && world.random.chance(550) {
            continue;
        }
        // Fewer moves reach the phases in which the services are down.
        let is_early = operation.phase < DataPhase::Stopping;
        let rate = if is_early { scenario.ambush_rate / 4 } else { scenario.ambush_rate };
        if scenario.passed_phases.insert(phase) && world.random.chance(rate) {
            strike(world, operation);
        }
    }
}

/// A partition that lasts until the next one would leave little time for the work on data.
pub(crate) fn end_some_partitions(world: &mut World) {
    if world.random.chance(HEALING_RATE) {
        world.cuts.clear();
        faults::cut_off_outage(world);
    }
}

fn strike(world: &mut World, operation: &DataOperation) {
    let Some((old, new)) = hosts_of_move(world, operation) else { return };
    let (blow, _) = BLOWS[world.random.weighted(&BLOWS.map(|(_, weight)| weight))];
    let victims = [old, new, world.leader().unwrap_or(old)];
    let victim = victims[world.random.weighted(&[2, 2, 1])];
    world.trace.note(world.now, &[17, operation.id, victim.number()], || {
        format!("--- {blow:?} {victim}, while move {} is {:?}", operation.id, operation.phase)
    });
    match blow {
        Blow::AgentKill => transfer::kill_agents(world, new, operation.id),
        Blow::TornWrite => {
            let volumes = operation.incoming().into_iter().map(CopyKey::numbered).collect();
            tear_writes(world, new, volumes);
        }
        Blow::CutLink => world.cuts.extend([(old, new), (new, old)]),
        Blow::Host(fault) => faults::inject(world, fault, victim),
    }
    faults::cut_off_outage(world);
    if let Some(scenario) = &mut world.moves {
        scenario.tally.faulted_phases.insert(operation.phase);
    }
}

/// Lets the disks of these volumes stop among the next writes of their agents.
pub(crate) fn tear_writes(world: &mut World, host: HostId, volumes: Vec<String>) {
    for volume in volumes {
        if let Some(disk) = world.hosts[host.0].engine.files.get_mut(&volume) {
            disk.steps_left = Some(world.random.between(1, TORN_AFTER_MAX));
        }
    }
}

/// Lets the disks that have stopped go on, half of the time after a power cut.
pub(crate) fn end_torn_writes(world: &mut World) {
    for host in (0..world.hosts.len()).map(HostId) {
        let mut has_stopped = false;
        for disk in world.host_mut(host).engine.files.values_mut() {
            has_stopped |= disk.steps_left.take_if(|left| *left == 0).is_some();
        }
        if has_stopped && world.phase == Phase::Chaos && world.random.chance(500) {
            world.reboot(host);
        }
    }
}

fn hosts_of_move(world: &World, operation: &DataOperation) -> Option<(HostId, HostId)> {
    let old = world.host_of(&operation.as_move()?.source)?;
    Some((old, world.host_of(&operation.node)?))
}
