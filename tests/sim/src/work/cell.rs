//! Plays one cell of the table of work in a cluster without other faults, and observes its outcome.
//!
//! The work never ends by itself, so the observation has these steps:
//!
//! 1. Cause the disruption, and watch the work for a while.
//! 2. If the work goes on, let it end. It was awaited if the disruption is complete only then.
//! 3. If it was interrupted instead, wait for it to start again.
//!
//! The disruption of a move hits its old node, and that of a standby the node of its copy. The invariants
//! are checked all the while.

mod disruptions;
mod entry;
mod follows;

pub(crate) use disruptions::pass_leadership_from;

use super::office::{self, Office, Service};
use super::{Workload, end_transfers_at, is_operator_waiting, send_as_operator};
use crate::activity::{self, Activity, Performer, finish_activity};
use crate::backups::records;
use crate::event::HostId;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::trace::Detail;
use crate::world::World;
use crate::{bootstrap, phase};
use jaco_model::command::{Command, DataChange, NewMove};
use jaco_model::entity::{DataOperation, DataPhase, MoveOptions, Run, RunState};
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_queries::work_on;
use jaco_reports::Goal;
use jaco_state::DataGroup;
use jaco_views::WaitFor;
use jaco_volumes_core::standby_at;
use std::fmt::Write as _;

const SEED: u64 = 1;

/// Longer than any cell takes.
const NEVER: Micros = 3_600 * SECOND;

/// The interval at which a wait looks at the cluster.
const POLL_EVERY: Micros = 250 * MILLI;

/// The limit for anything that must happen.
const WAIT_MAX: Micros = 60 * SECOND;

/// The time in which the work that has begun is reported, and a backup reaches its transfer.
const SETTLE_TIME: Micros = 8 * SECOND;

/// The highest age of a standby that is being refreshed, in milliseconds.
const REFRESHED_WITHIN_MS: u64 = 7_000;

/// Returns the outcome that a disruption has for work of a kind, and a description of the cluster at
/// the end. The error says what did not happen.
pub fn observe_cell(kind: WorkKind, disruption: Disruption) -> (Result<Outcome, String>, String) {
    let mut world = quiet_world(kind);
    world.entry = (kind == WorkKind::Entry).then(|| entry::scenario(disruption));
    let observed = bootstrap::bootstrap(&mut world).and_then(|()| {
        phase::begin(&mut world);
        if kind == WorkKind::Entry {
            return entry::observe_entry(&mut world, disruption);
        }
        if matches!(kind, WorkKind::GitFollow | WorkKind::ImageFollow) {
            return follows::observe_follow(&mut world, kind, disruption);
        }
        let subject = set_up(&mut world, kind)?;
        observe(&mut world, &subject, disruption)
    });
    (observed, describe_work(&world))
}

fn quiet_world(kind: WorkKind) -> World {
    let mut random = Random::new(SEED);
    let plan = Plan {
        chaos: NEVER,
        first_fault: NEVER,
        network: NetworkConditions::healthy(),
        disk: (100, MILLI),
        drift: 0,
        engine_faults: 0,
        ..Plan::draw(&mut random, None).with_work(&mut random)
    };
    let mut services = vec![Service::Web, Service::of(kind)];
    services.dedup();
    let office = Office { services, n_web_replicas: 1, times: "0 0 1 7 *".to_owned() };
    let mut world = World::new(plan, random, Detail::Hash);
    world.work = Some(Workload::new(office, None));
    end_transfers_at(&mut world, NEVER);
    for host in &mut world.hosts {
        host.engine.has_live_restore = false;
    }
    world
}

/// Starts work of a kind, and returns it once it goes on on a follower.
fn set_up(world: &mut World, kind: WorkKind) -> Result<Activity, String> {
    let service = Service::of(kind);
    wait_for(world, "the replicas to start", |world| {
        is_active(world, Service::Web) && (!service.is_lasting() || is_active(world, service))
    })?;
    let state = world.ledger.newest.clone();
    let groups = state.groups_of(&office::name());
    if let Some(command) = office::start(kind, &state, groups.first()) {
        send_command(world, command)?;
    }
    if kind == WorkKind::Move {
        start_move(world, groups.first().ok_or("there is no group")?)?;
    }
    wait_for(world, "the work to start", |world| activities_of(world, kind).next().is_some())?;
    pass_time(world, SETTLE_TIME, |_| false)?;
    let subject = activities_of(world, kind).next().ok_or("the work has ended by itself")?;
    pass_leadership_from(world, subject.host)?;
    if let Some(source) = source_of(world, &subject) {
        pass_leadership_beyond(world, [subject.host, source])?;
    }
    Ok(subject)
}

/// Makes the third node the leader, so that its loss is not that of a standby's source.
fn pass_leadership_beyond(world: &mut World, pair: [HostId; 2]) -> Result<(), String> {
    const TRANSFERS_MAX: usize = 8;
    for _ in 0..TRANSFERS_MAX {
        let Some(leader) = world.leader().filter(|leader| pair.contains(leader)) else {
            return Ok(());
        };
        pass_leadership_from(world, leader)?;
    }
    Err("the third node does not become the leader".to_owned())
}

/// Returns the source of a standby, as long as the state has that standby.
fn source_of(world: &World, activity: &Activity) -> Option<HostId> {
    let Performer::StandbyAgent { standby } = activity.performer else { return None };
    let (_, place) = standby_at(&world.ledger.newest, standby)?;
    world.host_of(&place.source)
}

/// Returns true if a standby has just been refreshed, or is whole while its source is off.
fn is_refreshed(world: &World, subject: &Activity, standby: u64) -> bool {
    let Some(source) = source_of(world, subject) else { return false };
    let process = world.host(subject.host).running();
    let time = process.and_then(|process| process.volumes.standbys.time_of(standby));
    time.is_some_and(|time| {
        world.host(source).process.is_none() || time.0 + REFRESHED_WITHIN_MS > world.true_time()
    })
}

/// Starts a move between the two followers.
fn start_move(world: &mut World, group: &DataGroup) -> Result<(), String> {
    let source = group.node.as_ref().and_then(|node| world.host_of(node));
    let source = source.ok_or("the group has no node")?;
    pass_leadership_from(world, source)?;
    let leader = world.leader();
    let other = world.hosts.iter().find(|host| host.id != source && Some(host.id) != leader);
    let node = other.and_then(|host| host.node.clone()).ok_or("there is no third node")?;
    let new = NewMove { group: group.key.clone(), node, options: MoveOptions::default() };
    send_command(world, records::change(DataChange::Move(new)))
}

fn observe(
    world: &mut World,
    subject: &Activity,
    disruption: Disruption,
) -> Result<Outcome, String> {
    let is_complete = |world: &World| disruptions::is_complete(world, disruption, subject.host);
    let is_repeated = |world: &World| is_repeated(world, subject);
    let is_refused = disruptions::is_refused(subject.kind, disruption);
    match disruptions::disrupt(world, disruption, subject.host) {
        Ok(()) if is_refused => return Err("the command is not refused".to_owned()),
        Err(what) if !is_refused => return Err(what),
        Ok(()) | Err(_) => {}
    }
    let watch_time = disruptions::watch_time(subject.kind, disruption);
    pass_time(world, watch_time, |world| !goes_on(world, subject) || is_repeated(world))?;
    let was_left_alone = goes_on(world, subject) && !is_repeated(world);
    let was_complete = is_complete(world);
    if was_left_alone {
        let_end(world, subject);
    }
    world.cuts.clear();
    if is_refused {
        wait_for(world, "the work to end", |world| !goes_on(world, subject))?;
        disruptions::disrupt(world, disruption, subject.host)?;
    }
    wait_for(world, "the disruption to be complete", is_complete)?;
    if was_left_alone {
        wait_for(world, "the work to succeed", |world| has_succeeded(world, subject))?;
        return Ok(if was_complete { Outcome::Continues } else { Outcome::Awaited });
    }
    let starts_again = pass_time(world, repeat_time(subject.kind), is_repeated)?;
    Ok(if starts_again { Outcome::Repeated } else { Outcome::Ended })
}

fn activities_of(world: &World, kind: WorkKind) -> impl Iterator<Item = Activity> {
    let service = Service::of(kind).name();
    let all = activity::activities(world).into_iter();
    all.filter(move |activity| activity.kind == kind && activity.service == service)
}

fn is_repeated(world: &World, subject: &Activity) -> bool {
    let mut others = activities_of(world, subject.kind).filter(|other| other != subject);
    // A move also has an agent on its new node.
    others.any(|other| subject.kind != WorkKind::Move || other.performer != subject.performer)
}

/// Returns true while the work is performed. An agent that is cut off works in vain once the
/// cluster has given its operation up, and a move or a standby outlasts its agents.
fn goes_on(world: &World, subject: &Activity) -> bool {
    if subject.kind == WorkKind::Standby {
        return source_of(world, subject).is_some();
    }
    let is_open_move = subject.kind == WorkKind::Move && operation_of(world, subject).is_some();
    (is_open_move || activity::activities(world).contains(subject))
        && operation_of(world, subject).is_none_or(|operation| !operation.phase.has_ended())
}

fn let_end(world: &mut World, subject: &Activity) {
    end_transfers_at(world, 0);
    if !is_lasting(subject.kind) {
        finish_activity(world, subject);
    }
}

/// Returns true if the record of the work shows a success, or if a replica is still there.
fn has_succeeded(world: &World, subject: &Activity) -> bool {
    let is_subject = |run: &Run| match &subject.performer {
        Performer::Container { instance, .. } => run.instance.as_ref() == Some(instance),
        Performer::Exec { id } => run.exec_id.as_ref() == Some(id),
        Performer::Agent { .. } | Performer::StandbyAgent { .. } => false,
    };
    if let Performer::StandbyAgent { standby } = subject.performer {
        return is_refreshed(world, subject, standby);
    }
    if is_lasting(subject.kind) {
        return goes_on(world, subject);
    }
    if let Some(operation) = operation_of(world, subject) {
        return operation.phase == DataPhase::Succeeded;
    }
    let mut runs = world.ledger.newest.runs.values();
    runs.any(|run| is_subject(run) && run.state == RunState::Succeeded)
}

fn operation_of<'a>(world: &'a World, activity: &Activity) -> Option<&'a DataOperation> {
    let Performer::Agent { operation } = activity.performer else { return None };
    world.ledger.newest.data_operations.get(&operation).map(AsRef::as_ref)
}

fn is_active(world: &World, service: Service) -> bool {
    has_reached(world, WaitFor::Active, Some(service))
}

/// Returns true if a command's wait for the deployment, or for one service, ends.
fn has_reached(world: &World, condition: WaitFor, service: Option<Service>) -> bool {
    let service = service.map(Service::name);
    let goal = Goal { deployment: &office::name(), service: service.as_ref(), condition };
    goal.is_reached(&world.ledger.newest)
}

/// Sends a command, and fails if it is refused.
fn send_command(world: &mut World, command: Command) -> Result<(), String> {
    let name = command.describe().name;
    send_as_operator(world, command);
    wait_for(world, "the reply to a command", |world| !is_operator_waiting(world))?;
    match world.work.as_mut().and_then(|workload| workload.refusal.take()) {
        Some(fault) => Err(format!("`{name}` is refused: {fault}")),
        None => Ok(()),
    }
}

fn wait_for(
    world: &mut World,
    what: &str,
    has_happened: impl Fn(&World) -> bool,
) -> Result<(), String> {
    if pass_time(world, WAIT_MAX, has_happened)? {
        return Ok(());
    }
    Err(format!("waited {} s in vain for {what}", WAIT_MAX / SECOND))
}

/// Runs the cluster for `time`, but only until `is_done`. Returns true in that case, and fails
/// with the violation of an invariant.
pub(crate) fn pass_time(
    world: &mut World,
    time: Micros,
    is_done: impl Fn(&World) -> bool,
) -> Result<bool, String> {
    let end = world.now + time;
    loop {
        if let Some(violation) = &world.violation {
            return Err(violation.clone());
        }
        if is_done(world) {
            return Ok(true);
        }
        if world.now >= end {
            return Ok(false);
        }
        world.run_until(world.now + POLL_EVERY);
    }
}

/// Lists the work that goes on, the nodes and the last events.
fn describe_work(world: &World) -> String {
    const EVENTS_SHOWN: usize = 14;
    let state = &world.ledger.newest;
    let mut text = format!("after {} s:\n", world.now / SECOND);
    for activity in activity::activities(world) {
        _ = writeln!(text, "  going on: {activity}");
    }
    for node in state.nodes.values() {
        let recorded: Vec<_> = work_on(state, &node.id).map(|work| work.name()).collect();
        let disruption = jaco_state::disruption_of(node);
        let status = node.status.as_str();
        _ = writeln!(text, "  {} is {status}, under {disruption:?}, with {recorded:?}", node.name);
    }
    for event in state.events.values().skip(state.events.len().saturating_sub(EVENTS_SHOWN)) {
        let subject = event.instance.as_ref().map(ToString::to_string).unwrap_or_default();
        _ = writeln!(text, "  {} {} {subject}: {}", event.ts, event.kind.as_str(), event.message);
    }
    text
}

/// Returns true for work that has no end of its own.
fn is_lasting(kind: WorkKind) -> bool {
    matches!(kind, WorkKind::Replica | WorkKind::Singleton | WorkKind::Standby)
}

/// Returns the time within which interrupted work starts again, if it does.
fn repeat_time(kind: WorkKind) -> Micros {
    match kind {
        // The delay of the first retry.
        WorkKind::Backup => 320 * SECOND,
        // A lease has to expire.
        WorkKind::Singleton => 40 * SECOND,
        WorkKind::Replica
        | WorkKind::Job
        | WorkKind::ScheduledRun
        | WorkKind::OneOffRun
        | WorkKind::ReplicaCommand
        | WorkKind::Session
        | WorkKind::Restore
        | WorkKind::Move
        | WorkKind::Entry
        | WorkKind::GitFollow
        | WorkKind::ImageFollow
        | WorkKind::Standby => 20 * SECOND,
    }
}
