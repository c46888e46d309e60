//! An operator who starts work of every kind, and drains, stops and deletes while it goes on.

use super::office::{self, Service};
use super::{FIRST_VERSION, Workload, end_transfers_at, is_operator_waiting, send_as_operator};
use crate::activity::{self, Activity, finish_activity};
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use jaco_model::command::{Command, NodeAction};
use jaco_model::entity::Drain;
use jaco_model::work::{Disruption, WorkKind};
use jaco_reports::is_drained;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Per mille of the ticks at which the operator acts.
const ACTION_RATE: u64 = 100;

const ACTIONS: [(Action, u64); 12] = [
    (Action::Start(WorkKind::ScheduledRun), 4),
    (Action::Start(WorkKind::OneOffRun), 2),
    (Action::Start(WorkKind::ReplicaCommand), 3),
    (Action::Start(WorkKind::Backup), 4),
    (Action::Start(WorkKind::Restore), 1),
    (Action::Drain(Drain::Move), 3),
    (Action::Drain(Drain::Stop), 1),
    (Action::StopAll, 1),
    (Action::StopReplicas, 2),
    (Action::Resume, 3),
    (Action::Apply, 1),
    (Action::Delete, 1),
];

#[derive(Clone, Copy, Debug)]
enum Action {
    Start(WorkKind),
    Drain(Drain),
    StopAll,
    /// Stops all services but the scheduled one.
    StopReplicas,
    /// Uncordons the drained node, or else starts the stopped services.
    Resume,
    Apply,
    Delete,
}

/// The operator's choices, and the processes that are to end.
#[derive(Debug)]
pub(super) struct Operator {
    random: Random,
    version: u64,
    /// Each process of a job or run that was seen, with the time at which it exits with 0.
    ends_at: BTreeMap<Activity, Micros>,
}

impl Operator {
    pub(super) fn new(random: Random) -> Operator {
        Operator { random, version: FIRST_VERSION, ends_at: BTreeMap::new() }
    }

    /// Returns the time at which a process ends. Fails for the second one of a run.
    fn end_of(&mut self, process: &Activity, now: Micros) -> Result<Micros, String> {
        if let Some(time) = self.ends_at.get(process) {
            return Ok(*time);
        }
        let is_known = self.ends_at.keys().any(|earlier| earlier.name == process.name);
        // A job keeps its name from one revision to the next.
        if is_known && process.kind != WorkKind::Job {
            return Err(format!("invariant 210: {process} is a second start"));
        }
        let time = now + self.random.between(2, 25) * SECOND;
        self.ends_at.insert(process.clone(), time);
        Ok(time)
    }
}

pub(super) fn advance_operator(world: &mut World) {
    let operator = world.work.as_mut().and_then(|workload| workload.operator.take());
    let Some(mut operator) = operator else { return };
    let activities = activity::activities(world);
    end_due_processes(world, &mut operator, &activities);
    if !is_operator_waiting(world)
        && let Some(command) = next_command(world, &mut operator, &activities)
    {
        send_as_operator(world, command);
    }
    if let Some(workload) = &mut world.work {
        workload.operator = Some(operator);
    }
}

fn end_due_processes(world: &mut World, operator: &mut Operator, activities: &[Activity]) {
    for process in activities.iter().filter(|activity| is_finite_process(activity.kind)) {
        match operator.end_of(process, world.now) {
            Ok(time) if time <= world.now => finish_activity(world, process),
            Ok(_) => {}
            Err(what) => world.violate(what),
        }
    }
}

/// Returns a random command, and after the faults the deletion. Many are refused.
fn next_command(
    world: &mut World,
    operator: &mut Operator,
    activities: &[Activity],
) -> Option<Command> {
    let state = world.ledger.newest.clone();
    let deployment = state.deployments.get(&office::name());
    if world.phase != Phase::Chaos {
        let is_live = deployment.is_some_and(|deployment| deployment.deleting.is_none());
        return is_live.then(office::delete);
    }
    if !operator.random.chance(ACTION_RATE) {
        return None;
    }
    let (drawn, _) = ACTIONS[operator.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
    let action = if deployment.is_some() { drawn } else { Action::Apply };
    let command = match action {
        Action::Start(kind) => return start_work(world, kind, &state, &mut operator.random),
        Action::Drain(drain) => return start_drain(world, drain, activities, &mut operator.random),
        Action::Resume => return Some(resume(&state)),
        Action::Apply => {
            operator.version += 1;
            return Some(world.work.as_ref()?.office.apply(operator.version));
        }
        Action::StopAll => office::stop([]),
        Action::StopReplicas => {
            office::stop(Service::ALL.into_iter().filter(|service| *service != Service::Scheduled))
        }
        Action::Delete => office::delete(),
    };
    let disruption =
        if matches!(action, Action::Delete) { Disruption::Delete } else { Disruption::Stop };
    world.work.as_mut()?.note_meeting(disruption, activities);
    Some(command)
}

fn start_work(
    world: &mut World,
    kind: WorkKind,
    state: &State,
    random: &mut Random,
) -> Option<Command> {
    // Such a run would be the user's own, like a one-off run, and no work that the stop has left.
    if kind == WorkKind::ScheduledRun
        && state.is_stopped(&office::name(), &Service::Scheduled.name())
    {
        return None;
    }
    if matches!(kind, WorkKind::Backup | WorkKind::Restore) {
        end_transfers_at(world, world.now + random.between(5, 25) * SECOND);
    }
    office::start(kind, state, random.pick(&state.groups_of(&office::name())).as_ref())
}

/// Drains a node on which something other than replicas goes on, unless one is drained.
fn start_drain(
    world: &mut World,
    drain: Drain,
    activities: &[Activity],
    random: &mut Random,
) -> Option<Command> {
    if world.ledger.newest.nodes.values().any(|node| node.drain.is_some()) {
        return None;
    }
    let finite = activities
        .iter()
        .filter(|activity| !matches!(activity.kind, WorkKind::Replica | WorkKind::Singleton));
    let host = random.pick(&Vec::from_iter(finite))?.host;
    let on_host = activities.iter().filter(|activity| activity.host == host);
    let disruption = match drain {
        Drain::Move => Disruption::Drain,
        Drain::Stop => Disruption::ForcedDrain,
    };
    world.work.as_mut()?.note_meeting(disruption, on_host);
    let node = world.host(host).node.clone()?;
    Some(Command::ManageNode { node, action: NodeAction::Drain { drain } })
}

impl Workload {
    fn note_meeting<'a>(
        &mut self,
        disruption: Disruption,
        activities: impl IntoIterator<Item = &'a Activity>,
    ) {
        self.met.extend(activities.into_iter().map(|activity| (disruption, activity.kind)));
    }
}

/// Returns true for work that is a process and ends by itself.
fn is_finite_process(kind: WorkKind) -> bool {
    use WorkKind::{Job, OneOffRun, ReplicaCommand, ScheduledRun};
    matches!(kind, Job | ScheduledRun | OneOffRun | ReplicaCommand)
}

fn resume(state: &State) -> Command {
    match state.nodes.values().find(|node| is_drained(state, node)) {
        Some(node) => Command::ManageNode { node: node.id.clone(), action: NodeAction::Uncordon },
        None => Command::Start { deployment: office::name(), services: BTreeSet::new() },
    }
}
