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

use super::Workload;
use super::office::{self, Office, Service};
use crate::activity::{Activity, Performer};
use crate::backups::records;
use crate::event::HostId;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::trace::Detail;
use crate::world::World;
use jaco_model::command::{Command, DataChange, NewMove};
use jaco_model::entity::{DataOperation, DataPhase, MoveOptions, Run, RunState};
use jaco_model::view::WaitFor;
use jaco_model::work::{Disruption, Outcome, WorkKind};
use jaco_state::{DataGroup, Goal};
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
    let observed = world.bootstrap().and_then(|()| {
        world.begin();
        if kind == WorkKind::Entry {
            return world.observe_entry(disruption);
        }
        if matches!(kind, WorkKind::GitFollow | WorkKind::ImageFollow) {
            return world.observe_follow(kind, disruption);
        }
        let subject = world.set_up(kind)?;
        world.observe(&subject, disruption)
    });
    (observed, world.describe_work())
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
    world.end_transfers_at(NEVER);
    for host in &mut world.hosts {
        host.engine.has_live_restore = false;
    }
    world
}

impl World {
    /// Starts work of a kind, and returns it once it goes on on a follower.
    fn set_up(&mut self, kind: WorkKind) -> Result<Activity, String> {
        let service = Service::of(kind);
        self.wait_for("the replicas to start", |world| {
            world.is_active(Service::Web) && (!service.is_lasting() || world.is_active(service))
        })?;
        let state = self.ledger.newest.clone();
        let groups = state.groups_of(&office::name());
        if let Some(command) = office::start(kind, &state, groups.first()) {
            self.command(command)?;
        }
        if kind == WorkKind::Move {
            self.start_move(groups.first().ok_or("there is no group")?)?;
        }
        self.wait_for("the work to start", |world| world.activities_of(kind).next().is_some())?;
        self.pass_time(SETTLE_TIME, |_| false)?;
        let subject = self.activities_of(kind).next().ok_or("the work has ended by itself")?;
        self.pass_leadership_from(subject.host)?;
        if let Some(source) = self.source_of(&subject) {
            self.pass_leadership_beyond([subject.host, source])?;
        }
        Ok(subject)
    }

    /// Makes the third node the leader, so that its loss is not that of a standby's source.
    fn pass_leadership_beyond(&mut self, pair: [HostId; 2]) -> Result<(), String> {
        const TRANSFERS_MAX: usize = 8;
        for _ in 0..TRANSFERS_MAX {
            let Some(leader) = self.leader().filter(|leader| pair.contains(leader)) else {
                return Ok(());
            };
            self.pass_leadership_from(leader)?;
        }
        Err("the third node does not become the leader".to_owned())
    }

    /// Returns the source of a standby, as long as the state has that standby.
    fn source_of(&self, activity: &Activity) -> Option<HostId> {
        let Performer::StandbyAgent { standby } = activity.performer else { return None };
        let (_, place) = standby_at(&self.ledger.newest, standby)?;
        self.host_of(&place.source)
    }

    /// Returns true if a standby has just been refreshed, or is whole while its source is off.
    fn is_refreshed(&self, subject: &Activity, standby: u64) -> bool {
        let Some(source) = self.source_of(subject) else { return false };
        let process = self.host(subject.host).running();
        let time = process.and_then(|process| process.volumes.standbys.time_of(standby));
        time.is_some_and(|time| {
            self.host(source).process.is_none() || time.0 + REFRESHED_WITHIN_MS > self.true_time()
        })
    }

    /// Starts a move between the two followers.
    fn start_move(&mut self, group: &DataGroup) -> Result<(), String> {
        let source = group.node.as_ref().and_then(|node| self.host_of(node));
        let source = source.ok_or("the group has no node")?;
        self.pass_leadership_from(source)?;
        let leader = self.leader();
        let other = self.hosts.iter().find(|host| host.id != source && Some(host.id) != leader);
        let node = other.and_then(|host| host.node.clone()).ok_or("there is no third node")?;
        let new = NewMove { group: group.key.clone(), node, options: MoveOptions::default() };
        self.command(records::change(DataChange::Move(new)))
    }

    fn observe(&mut self, subject: &Activity, disruption: Disruption) -> Result<Outcome, String> {
        let is_complete = |world: &World| world.is_complete(disruption, subject.host);
        let is_repeated = |world: &World| world.is_repeated(subject);
        let is_refused = disruptions::is_refused(subject.kind, disruption);
        match self.disrupt(disruption, subject.host) {
            Ok(()) if is_refused => return Err("the command is not refused".to_owned()),
            Err(what) if !is_refused => return Err(what),
            Ok(()) | Err(_) => {}
        }
        let watch_time = disruptions::watch_time(subject.kind, disruption);
        self.pass_time(watch_time, |world| !world.goes_on(subject) || is_repeated(world))?;
        let was_left_alone = self.goes_on(subject) && !is_repeated(self);
        let was_complete = is_complete(self);
        if was_left_alone {
            self.let_end(subject);
        }
        self.cuts.clear();
        if is_refused {
            self.wait_for("the work to end", |world| !world.goes_on(subject))?;
            self.disrupt(disruption, subject.host)?;
        }
        self.wait_for("the disruption to be complete", is_complete)?;
        if was_left_alone {
            self.wait_for("the work to succeed", |world| world.has_succeeded(subject))?;
            return Ok(if was_complete { Outcome::Continues } else { Outcome::Awaited });
        }
        let starts_again = self.pass_time(repeat_time(subject.kind), is_repeated)?;
        Ok(if starts_again { Outcome::Repeated } else { Outcome::Ended })
    }

    fn activities_of(&self, kind: WorkKind) -> impl Iterator<Item = Activity> {
        let service = Service::of(kind).name();
        let all = self.activities().into_iter();
        all.filter(move |activity| activity.kind == kind && activity.service == service)
    }

    fn is_repeated(&self, subject: &Activity) -> bool {
        let mut others = self.activities_of(subject.kind).filter(|other| other != subject);
        // A move also has an agent on its new node.
        others.any(|other| subject.kind != WorkKind::Move || other.performer != subject.performer)
    }

    /// Returns true while the work is performed. An agent that is cut off works in vain once the
    /// cluster has given its operation up, and a move or a standby outlasts its agents.
    fn goes_on(&self, subject: &Activity) -> bool {
        if subject.kind == WorkKind::Standby {
            return self.source_of(subject).is_some();
        }
        let is_open_move = subject.kind == WorkKind::Move && self.operation_of(subject).is_some();
        (is_open_move || self.activities().contains(subject))
            && self.operation_of(subject).is_none_or(|operation| !operation.phase.has_ended())
    }

    fn let_end(&mut self, subject: &Activity) {
        self.end_transfers_at(0);
        if !is_lasting(subject.kind) {
            self.finish_activity(subject);
        }
    }

    /// Returns true if the record of the work shows a success, or if a replica is still there.
    fn has_succeeded(&self, subject: &Activity) -> bool {
        let is_subject = |run: &Run| match &subject.performer {
            Performer::Container { instance, .. } => run.instance.as_ref() == Some(instance),
            Performer::Exec { id } => run.exec_id.as_ref() == Some(id),
            Performer::Agent { .. } | Performer::StandbyAgent { .. } => false,
        };
        if let Performer::StandbyAgent { standby } = subject.performer {
            return self.is_refreshed(subject, standby);
        }
        if is_lasting(subject.kind) {
            return self.goes_on(subject);
        }
        if let Some(operation) = self.operation_of(subject) {
            return operation.phase == DataPhase::Succeeded;
        }
        let mut runs = self.ledger.newest.runs.values();
        runs.any(|run| is_subject(run) && run.state == RunState::Succeeded)
    }

    fn operation_of(&self, activity: &Activity) -> Option<&DataOperation> {
        let Performer::Agent { operation } = activity.performer else { return None };
        self.ledger.newest.data_operations.get(&operation).map(AsRef::as_ref)
    }

    fn is_active(&self, service: Service) -> bool {
        self.has_reached(WaitFor::Active, Some(service))
    }

    /// Returns true if a command's wait for the deployment, or for one service, ends.
    fn has_reached(&self, condition: WaitFor, service: Option<Service>) -> bool {
        let service = service.map(Service::name);
        let goal = Goal { deployment: &office::name(), service: service.as_ref(), condition };
        goal.is_reached(&self.ledger.newest)
    }

    /// Sends a command, and fails if it is refused.
    fn command(&mut self, command: Command) -> Result<(), String> {
        let name = command.describe().name;
        self.send_as_operator(command);
        self.wait_for("the reply to a command", |world| !world.is_operator_waiting())?;
        match self.work.as_mut().and_then(|workload| workload.refusal.take()) {
            Some(fault) => Err(format!("`{name}` is refused: {fault}")),
            None => Ok(()),
        }
    }

    fn wait_for(
        &mut self,
        what: &str,
        has_happened: impl Fn(&World) -> bool,
    ) -> Result<(), String> {
        if self.pass_time(WAIT_MAX, has_happened)? {
            return Ok(());
        }
        Err(format!("waited {} s in vain for {what}", WAIT_MAX / SECOND))
    }

    /// Runs the cluster for `time`, but only until `is_done`. Returns true in that case, and fails
    /// with the violation of an invariant.
    pub(crate) fn pass_time(
        &mut self,
        time: Micros,
        is_done: impl Fn(&World) -> bool,
    ) -> Result<bool, String> {
        let end = self.now + time;
        loop {
            if let Some(violation) = &self.violation {
                return Err(violation.clone());
            }
            if is_done(self) {
                return Ok(true);
            }
            if self.now >= end {
                return Ok(false);
            }
            self.run_until(self.now + POLL_EVERY);
        }
    }

    /// Lists the work that goes on, the nodes and the last events.
    fn describe_work(&self) -> String {
        const EVENTS_SHOWN: usize = 14;
        let state = &self.ledger.newest;
        let mut text = format!("after {} s:\n", self.now / SECOND);
        for activity in self.activities() {
            _ = writeln!(text, "  going on: {activity}");
        }
        for node in state.nodes.values() {
            let recorded: Vec<_> = state.work_on(&node.id).map(|work| work.name()).collect();
            let disruption = jaco_state::disruption_of(node);
            let status = node.status.as_str();
            _ = writeln!(
                text,
                "  {} is {status}, under {disruption:?}, with {recorded:?}",
                node.name
            );
        }
        for event in state.events.values().skip(state.events.len().saturating_sub(EVENTS_SHOWN)) {
            let subject = event.instance.as_ref().map(ToString::to_string).unwrap_or_default();
            _ = writeln!(
                text,
                "  {} {} {subject}: {}",
                event.ts,
                event.kind.as_str(),
                event.message
            );
        }
        text
    }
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
