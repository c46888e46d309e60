//! The scenario of undos: versions of an application write to data on several nodes, while an operator
//! deploys them and takes them back with `rollback --restore-data`.
//!
//! ```text
//! blog      the deployment
//! programs  the writes and the ends of its containers
//! operator  the commands of a user
//! ambush    faults that are aimed at a backup or an undo
//! deletions a second deployment that is deleted and recovered, with invariant 379
//! oracle    invariants 373 to 377
//! ```

mod ambush;
mod blog;
mod deletions;
mod operator;
mod oracle;
mod programs;

pub(crate) use oracle::{check_rows_kept, track_undos};
pub(crate) use programs::{pull_delay, start_code};

use crate::backups;
use crate::bug::Bug;
use crate::plan::{FAULTS, Fault, Plan};
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use ambush::Ambushes;
use blog::{Blog, Version};
use deletions::Deletions;
use jaco_model::command::Command;
use jaco_model::entity::{DataOperation, DataPhase, DataWork, RevisionStatus};
use jaco_model::new_code::{DeployBackup, NoBackup};
use jaco_state::State;
use operator::Operator;
use oracle::Oracle;
use programs::{Flaw, Write};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The seeds that run the scenario.
pub const UNDO_SEEDS: Range<u64> = 16_000_000_000..17_000_000_000;

/// Every eighth seed begins with this quiet time, in which a first local backup becomes due.
const QUIET_TIME: Micros = 330 * SECOND;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Undos {
    blog: Blog,
    /// The time before the first command and the first fault.
    quiet_time: Micros,
    flaws: BTreeMap<Version, Flaw>,
    /// The writer of each row, by its number.
    writes: Vec<Write>,
    operator: Operator,
    ambushes: Ambushes,
    /// Every second seed has them.
    deletions: Option<Deletions>,
    oracle: Oracle,
    pub(crate) events: BTreeSet<UndoEvent>,
}

/// An event that shows whether a seed has put undos to the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UndoEvent {
    FirstBackup,
    TooSlowBackup,
    SupersededBackup,
    AutomaticRollback,
    Undo,
    UndoOnSeveralNodes,
    FailedUndo,
    /// The undo of an undo.
    Redo,
    RestoreFromAnotherNode,
    /// A container runs on rows from before a deletion with volumes.
    Recovery,
}

impl UndoEvent {
    pub const ALL: [UndoEvent; 10] = [
        UndoEvent::FirstBackup,
        UndoEvent::TooSlowBackup,
        UndoEvent::SupersededBackup,
        UndoEvent::AutomaticRollback,
        UndoEvent::Undo,
        UndoEvent::UndoOnSeveralNodes,
        UndoEvent::FailedUndo,
        UndoEvent::Redo,
        UndoEvent::RestoreFromAnotherNode,
        UndoEvent::Recovery,
    ];
}

impl Undos {
    /// Returns `None` for a run of another scenario.
    pub(crate) fn draw(seed: u64, bug: Option<Bug>, random: &mut Random) -> Option<Undos> {
        let has_own_bug = bug.is_some_and(Bug::is_of_undos);
        if !UNDO_SEEDS.contains(&seed) && !has_own_bug {
            return None;
        }
        let mut blog = Blog::draw(random);
        let mut ambushes = Ambushes::new([0, 60, 200][random.weighted(&[1, 2, 2])], 40);
        if bug == Some(Bug::LateBackupReport) {
            // The new code must start although the node of a store is not heard from.
            blog.has_dependencies = false;
            ambushes = Ambushes::new(0, 1_000);
        }
        ambushes.is_slow_backup_due = seed % 8 == 2 && !has_own_bug;
        let quiet_time = if seed.is_multiple_of(8) && !has_own_bug { QUIET_TIME } else { 0 };
        let has_deletions = !seed.is_multiple_of(2) && !has_own_bug;
        let deletions = has_deletions.then(|| Deletions::draw(random));
        Some(Undos {
            blog,
            quiet_time,
            flaws: BTreeMap::new(),
            writes: Vec::new(),
            operator: Operator::new(quiet_time, random),
            ambushes,
            deletions,
            oracle: Oracle::default(),
            events: BTreeSet::new(),
        })
    }

    pub(crate) fn first_command(&self) -> Command {
        Command::Apply(Box::new(self.blog.apply()))
    }

    /// Describes the seed for its trace.
    pub(crate) fn describe(&self) -> String {
        format!("{:?}, {:?}, {:?}, {:?}", self.blog, self.operator, self.ambushes, self.deletions)
    }
}

impl Plan {
    /// Leaves out the clients, and gives deploys and undos the time to get through between faults.
    pub(crate) fn with_undos(self, scenario: Option<&Undos>, random: &mut Random) -> Plan {
        let Some(Undos { quiet_time, .. }) = scenario else { return self };
        let founders = [3, 4][random.weighted(&[3, 1])];
        let mut plan = Plan {
            chaos: quiet_time + random.between(80, 120) * SECOND,
            first_fault: quiet_time + random.between(10, 30) * SECOND,
            fault_every: random.between(6, 20) * SECOND,
            clients: 0,
            ..self.with_plain_cluster(founders)
        };
        // A removed node would take rows along, and every row must be found at the end.
        for (weight, (fault, _)) in plan.faults.iter_mut().zip(FAULTS) {
            if fault == Fault::Remove {
                *weight = 0;
            }
        }
        plan
    }
}

/// Lets the containers, the nodes and the operator take their next steps.
pub(crate) fn advance_undos(world: &mut World) {
    let Some(scenario) = &mut world.undos else { return };
    scenario.events.extend(events_in(&world.ledger.newest));
    let all = programs::programs(world);
    oracle::check_programs(world, &all);
    programs::run_programs(world, &all);
    backups::drive_all_volumes(world);
    ambush::lay_ambushes(world);
    operator::advance_operator(world);
    deletions::advance_deletions(world);
}

/// Invariant 378: each operation has ended, each store runs, and an undo works again.
pub(crate) fn check_undos_ended(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.undos else { return Ok(()) };
    backups::check_operations_ended(world)?;
    backups::check_groups_run(world, &blog::name(), scenario.blog.stores().len())?;
    if !operator::has_finished(world) {
        return Err("no further undo has succeeded".to_owned());
    }
    deletions::check_deletions_ended(world).map_err(|what| format!("invariant 379: {what}"))
}

fn events_in(state: &State) -> Vec<UndoEvent> {
    let mut events = Vec::new();
    for record in oracle::kept_revisions(state) {
        if record.status == RevisionStatus::RolledBack {
            events.push(UndoEvent::AutomaticRollback);
        }
        for backup in record.new_code.iter().flat_map(|code| code.backups.values()) {
            events.extend(match backup {
                DeployBackup::Missing(NoBackup::TooSlow) => Some(UndoEvent::TooSlowBackup),
                DeployBackup::Missing(NoBackup::Superseded) => Some(UndoEvent::SupersededBackup),
                _ => None,
            });
        }
    }
    let mut stored = state.local_repositories.values().flat_map(|own| &own.backups);
    if stored.any(|backup| backup.request.is_none()) {
        events.push(UndoEvent::FirstBackup);
    }
    events.extend(state.data_operations.values().filter_map(|own| event_of(state, own)));
    events
}

fn event_of(state: &State, operation: &DataOperation) -> Option<UndoEvent> {
    match (&operation.work, operation.phase) {
        (_, DataPhase::Failed) => oracle::tied_number(operation).map(|_| UndoEvent::FailedUndo),
        (DataWork::Restore(restore), DataPhase::Succeeded) => {
            let (repository, _) = state.find_local_backup(&restore.backup.id)?;
            (repository.key.node != operation.node).then_some(UndoEvent::RestoreFromAnotherNode)
        }
        _ => None,
    }
}
