//! The scenario of moves: containers write to files while an operator moves them between nodes.
//!
//! ```text
//! shop      the deployment
//! operator  its commands
//! ambush    faults that are aimed at a phase of a move
//! writers   the writes of the containers
//! promises  the acknowledged writes of each copy, and invariants 250 and 254
//! transfer  both daemons of a move, around `jaco-volumes-core`
//! agents    both agents of a move, around `jaco-refresh`
//! ```

mod agents;
mod ambush;
mod operator;
mod promises;
mod shop;
mod transfer;
mod writers;

pub(crate) use agents::{gone, is_granted, killed};
pub(crate) use ambush::{end_some_partitions, end_torn_writes, tear_writes};
pub(crate) use promises::{check_copies_at_end, check_data_at_start, note_removal, track_switches};
pub(crate) use transfer::{Peer, Transfer, drive_transfer, limit_room, reach};
pub(crate) use writers::{
    age_files, let_containers_write, lose_unsynced_files, path, write_at_shutdown, write_randomly,
};

use crate::backups::{self, records};
use crate::phase::Phase;
use crate::plan::Plan;
use crate::queue::SECOND;
use crate::random::Random;
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::entity::{DataOperation, DataPhase};
use promises::Promises;
use shop::Shop;
use std::collections::BTreeSet;
use std::ops::Range;

/// The seeds that run the scenario.
pub const MOVE_SEEDS: Range<u64> = 7_000_000_000..8_000_000_000;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Moves {
    shop: Shop,
    promises: Promises,
    /// Per mille of the ticks at which a container writes to a volume.
    write_rate: u64,
    /// Per mille of the late phases of moves at which a fault is aimed.
    ambush_rate: u64,
    /// The phases of moves for which that has been decided.
    passed_phases: BTreeSet<(u64, DataPhase)>,
    /// The number of moves that had succeeded at the last fault.
    n_succeeded_in_chaos: usize,
    pub(crate) tally: MoveTally,
}

/// The events that show whether a seed has put moves to the test.
#[derive(Clone, Debug, Default)]
pub struct MoveTally {
    /// The ids of the moves that have ended.
    pub succeeded: BTreeSet<u64>,
    pub failed: BTreeSet<u64>,
    /// The writes that containers have acknowledged.
    pub n_writes: u64,
    /// The phases in which a fault has hit a node of a move, or the leader.
    pub faulted_phases: BTreeSet<DataPhase>,
}

impl Moves {
    pub(crate) fn new(random: &mut Random) -> Moves {
        Moves {
            shop: Shop::draw(random),
            promises: Promises::default(),
            // Only a file that rests for a while gets a trusted stamp.
            write_rate: [40, 200, 700][random.weighted(&[1, 2, 1])],
            ambush_rate: [0, 200, 450][random.weighted(&[1, 4, 4])],
            passed_phases: BTreeSet::new(),
            n_succeeded_in_chaos: 0,
            tally: MoveTally::default(),
        }
    }

    /// Returns the commands that add the backup target and the deployment.
    pub(crate) fn commands(&self) -> [Command; 2] {
        [records::target(), self.shop.apply()]
    }

    fn has_moved_since_chaos(&self) -> bool {
        self.tally.succeeded.len() > self.n_succeeded_in_chaos
    }
}

impl Plan {
    /// Leaves out the clients, and gives moves the time to get through between faults.
    pub(crate) fn with_moves(self, random: &mut Random) -> Plan {
        let founders = [3, 4][random.weighted(&[3, 1])];
        Plan {
            chaos: random.between(45, 65) * SECOND,
            first_fault: random.between(5, 20) * SECOND,
            fault_every: random.between(4, 14) * SECOND,
            clients: 0,
            ..self.with_plain_cluster(founders)
        }
    }
}

/// Lets the containers, the nodes and the operator take their next steps.
pub(crate) fn advance_moves(world: &mut World) {
    if world.moves.is_none() {
        return;
    }
    let_containers_write(world);
    writers::end_some_runs(world);
    backups::drive_all_volumes(world);
    promises::check_copies_kept(world);
    count_moves(world);
    ambush::ambush_moves(world);
    operator::advance_move_operator(world);
}

fn count_moves(world: &mut World) {
    let Some(scenario) = &mut world.moves else { return };
    let operations = world.ledger.newest.data_operations.values();
    for operation in operations.filter(|operation| operation.as_move().is_some()) {
        let ended = match operation.phase {
            DataPhase::Succeeded => &mut scenario.tally.succeeded,
            DataPhase::Failed => &mut scenario.tally.failed,
            _ => continue,
        };
        if ended.insert(operation.id) {
            let DataOperation { id, group, phase, fault, .. } = &**operation;
            world.trace.note(world.now, &[21, *id], || {
                format!("move {id} of {group} has {}: {fault:?}", phase.as_str())
            });
        }
    }
    if world.phase == Phase::Chaos {
        scenario.n_succeeded_in_chaos = scenario.tally.succeeded.len();
    }
}

/// Invariant 258: each operation has ended, each group runs, and a move works again.
pub(crate) fn check_moves_ended(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.moves else { return Ok(()) };
    backups::check_operations_ended(world)?;
    backups::check_groups_run(world, &shop::name(), shop::N_GROUPS)?;
    if !scenario.has_moved_since_chaos() {
        return Err("no further move has succeeded".to_owned());
    }
    Ok(())
}
