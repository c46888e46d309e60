//! Every kind of work beside drains, stops and deletions.
//!
//! `operator` is the random scenario, which the checks in `check/words.rs` watch. `cell` plays one
//! cell of the table of work instead.

mod cell;
mod office;
mod operator;

pub use cell::observe_cell;
pub(crate) use cell::{pass_leadership_from, pass_time};

use crate::backups::{self, records};
use crate::commands::drive_commands;
use crate::event::HostId;
use crate::moves;
use crate::plan::{FAULTS, Fault as PlannedFault, Plan};
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::Fault;
use jaco_model::command::Command;
use jaco_model::work::{Disruption, WorkKind};
use jaco_reports::{deletion_obstacle, is_deleted};
use office::{Office, Service};
use operator::Operator;
use std::collections::BTreeSet;
use std::ops::Range;

/// The seeds that run the scenario.
pub const WORK_SEEDS: Range<u64> = 6_000_000_000..7_000_000_000;

/// The version of the deployment with which a run begins. One before it is there for a rollback.
const FIRST_VERSION: u64 = 1;

const KINDS_OF_FAULT: [PlannedFault; 7] = [
    PlannedFault::Crash,
    PlannedFault::Stop,
    PlannedFault::Pause,
    PlannedFault::EngineRestart,
    PlannedFault::ContainerEnds,
    PlannedFault::DaemonOutage,
    PlannedFault::CorePanic,
];

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Workload {
    office: Office,
    /// `None` while a cell is played.
    operator: Option<Operator>,
    /// No backup, restore or move gets through its transfer before this time.
    transfers_end_at: Micros,
    /// The error with which the last command was refused.
    refusal: Option<Fault>,
    /// The disruptions that were asked for while work of a kind went on.
    pub(crate) met: BTreeSet<(Disruption, WorkKind)>,
}

impl Workload {
    fn new(office: Office, operator: Option<Operator>) -> Workload {
        Workload { office, operator, transfers_end_at: 0, refusal: None, met: BTreeSet::new() }
    }

    pub(crate) fn with_operator(random: &mut Random) -> Workload {
        let times = format!("{} * * * * *", random.below(60));
        let office = Office { services: Service::ALL.into(), n_web_replicas: 2, times };
        Workload::new(office, Some(Operator::new(random.fork())))
    }

    /// Returns the commands that add the backup target and the deployment.
    pub(crate) fn first_commands(&self) -> [Command; 3] {
        [records::target(), self.office.apply(FIRST_VERSION - 1), self.office.apply(FIRST_VERSION)]
    }
}

impl Plan {
    /// Leaves out the clients, and keeps faults rare: they excuse their hosts from the checks.
    pub(crate) fn with_work(self, random: &mut Random) -> Plan {
        let weight = |(fault, weight)| weight * u64::from(KINDS_OF_FAULT.contains(&fault));
        Plan {
            faults: FAULTS.map(weight).into(),
            chaos: random.between(80, 110) * SECOND,
            first_fault: random.between(10, 60) * SECOND,
            fault_every: random.between(10, 40) * SECOND,
            clients: 0,
            ..self.with_plain_cluster(3)
        }
    }
}

/// Lets the nodes and the operator take their next steps.
pub(crate) fn advance_work(world: &mut World) {
    if world.work.is_none() {
        return;
    }
    moves::age_files(world);
    backups::drive_all_volumes(world);
    for host in (0..world.hosts.len()).map(HostId) {
        drive_commands(world, host);
    }
    operator::advance_operator(world);
}

pub(crate) fn is_transfer_slow(world: &World) -> bool {
    world.work.as_ref().is_some_and(|workload| world.now < workload.transfers_end_at)
}

fn end_transfers_at(world: &mut World, time: Micros) {
    if let Some(workload) = &mut world.work {
        workload.transfers_end_at = time;
    }
}

fn send_as_operator(world: &mut World, command: Command) {
    start_request(world, Owner::Workload, RequestKind::Command(command), None);
}

fn is_operator_waiting(world: &World) -> bool {
    world.requests.open().any(|request| request.owner == Owner::Workload)
}

pub(crate) fn operator_answered(world: &mut World, refusal: Option<Fault>) {
    if let Some(workload) = &mut world.work {
        workload.refusal = refusal;
    }
}

/// Fails until the deletion with which the operator ends a run is complete.
pub(crate) fn check_work_deleted(world: &World) -> Result<(), String> {
    let name = office::name();
    if world.work.is_none() || is_deleted(&world.ledger.newest, &name) {
        return Ok(());
    }
    Err(format!("{name} is not deleted: {:?}", deletion_obstacle(&world.ledger.newest, &name)))
}
