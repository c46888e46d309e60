//! The node of a standby: attempts without end, each with one stream and one agent.

use super::feed::Frame;
use super::kept_log::{log_name, state_with_log};
use super::notes::kept_parts;
use super::sync::{LogAgent, awaits_old_primary, is_fenced};
use super::{
    Duty, SILENCE_MAX, STEPS_MAX, changed, check_agent, feed, interrupted, is_reporting, locations,
    memory_mut, report_for, since_boot,
};
use crate::engine::{Engine, Mode, plan_of_copy};
use crate::event::HostId;
use crate::moves::{self, Peer, gone, is_granted};
use crate::parts::PartSet;
use crate::queue::{MILLI, Micros, SECOND};
use crate::sites;
use crate::standbys::{Milestone, count, data};
use crate::world::World;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{
    DataOperation, GroupKey, Role, Standby, StandbyPlace, VolumeCopy, numbered_copy,
};
use jaco_model::spec::StandbySpec;
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};
use jaco_refresh::Step;
use jaco_refresh::memory::Messages;
use jaco_state::State;
use jaco_volumes_core::{
    AgeDuties, PromotionChecks, Tracker, may_feed, primary_lost_since, should_maintain, standby_at,
};
use jaco_wal::Store;
use jaco_wire::agent::{StandbyNews, StandbyState};

/// A standby, in the daemon of its node.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) tracker: Tracker,
    stream: Option<Stream>,
    /// The earliest time of the next attempt.
    retry_at: Micros,
}

/// The standby's end of a stream.
#[derive(Debug)]
struct Stream {
    /// Tells the source's agent from a later one.
    number: u64,
    group: GroupKey,
    source_node: NodeId,
    source: PartSet,
    copy: PartSet,
    engine_start: u64,
    agent: jaco_refresh::StandbySide,
    log: Store,
    /// The last time at which the source was reachable.
    heard_at: Micros,
    answered_at: Micros,
}

/// A standby, as the state of its node has it.
#[derive(Clone, Copy)]
struct View<'a> {
    host: HostId,
    state: &'a State,
    standby: &'a Standby,
    place: &'a StandbyPlace,
}

/// The result of a step: `None` while the attempt goes on, or the transition that ends it.
type Progress = Result<Option<StandbyReport>, Fault>;

impl Held {
    pub(super) fn streamed_group(&self) -> Option<&GroupKey> {
        Some(&self.stream.as_ref()?.group)
    }
}

impl Stream {
    fn log_time(&self) -> Option<WallMs> {
        self.log.time(log_name(self.agent.ledger())?)
    }
}

impl<'a> View<'a> {
    fn copies(self) -> Vec<&'a VolumeCopy> {
        self.state.standby_copies(self.place)
    }
}

/// Takes the next step for a standby on `host`. Returns true once it is no longer to be maintained.
pub(crate) fn maintain_standby(
    world: &mut World,
    host: HostId,
    state: &State,
    me: &NodeId,
    id: u64,
) -> bool {
    let now = since_boot(world);
    let known = memory_mut(world, host).and_then(|memory| memory.held.remove(&id));
    let new = || Held { tracker: Tracker::new(id, now), stream: None, retry_at: 0 };
    let mut held = known.unwrap_or_else(new);
    let is_wanted = should_maintain(state, me, id);
    if is_wanted && let Some((standby, place)) = standby_at(state, id) {
        let view = View { host, state, standby, place };
        monitor(world, view, &mut held.tracker);
        keep_trying(world, view, &mut held);
    } else {
        held.stream = None;
    }
    if let Some(memory) = memory_mut(world, host) {
        memory.held.insert(id, held);
    }
    !is_wanted
}

fn monitor(world: &mut World, view: View<'_>, tracker: &mut Tracker) {
    let View { host, state, standby, place } = view;
    let now = since_boot(world);
    tracker.freshness.observe_primary(primary_lost_since(state, standby), now);
    let duty = Duty::Monitor(place.id);
    if !world.now.is_multiple_of(SECOND) || is_reporting(world, host, duty) {
        return;
    }
    let Some(spec) = state.group(&standby.group).and_then(|group| group.standby) else {
        return;
    };
    if let Some(step) = tracker.next_report(standby, spec.max_age.std(), now) {
        if matches!(step, StandbyReport::Stale { .. }) {
            count(world, Milestone::StaleStandby);
        }
        report_for(world, host, duty, DataReport::Standby { id: place.id, step });
    }
}

/// Stores and reports the ages of the whole standbys on `host`.
pub(super) fn keep_ages(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    if !world.now.is_multiple_of(SECOND) {
        return;
    }
    let now = since_boot(world);
    for (standby, place) in state.placed_standbys() {
        if place.node != *me || !place.phase.is_whole() {
            continue;
        }
        let id = place.id;
        let boot_id = boot_id(world, host);
        let stored = world.host(host).engine.notes.ages.get(&id).cloned();
        let Some(memory) = memory_mut(world, host) else { return };
        let new = || Held { tracker: Tracker::new(id, now), stream: None, retry_at: 0 };
        let tracker = &mut memory.held.entry(id).or_insert_with(new).tracker;
        let duties = AgeDuties::of(state, standby, &boot_id, now);
        let (record, report) = duties.next(tracker, stored.as_ref());
        if let Some(record) = record {
            world.host_mut(host).engine.notes.ages.insert(id, record);
        }
        if let Some(step) = report
            && !is_reporting(world, host, Duty::Age(id))
        {
            report_for(world, host, Duty::Age(id), DataReport::Standby { id, step });
        }
    }
}

fn boot_id(world: &World, host: HostId) -> String {
    world.host(host).engine.booted_at_ms.to_string()
}

fn keep_trying(world: &mut World, view: View<'_>, held: &mut Held) {
    let View { host, place, .. } = view;
    let duty = Duty::Attempts(place.id);
    if world.now < held.retry_at || is_reporting(world, host, duty) {
        return;
    }
    let progress = match &mut held.stream {
        Some(stream) => take_messages(world, view, stream, &mut held.tracker),
        None => open_stream(world, view, held),
    };
    let fault = match progress {
        Ok(None) => return,
        Ok(Some(step)) => {
            if matches!(step, StandbyReport::Listed { .. }) {
                held.tracker.listed();
            }
            report_for(world, host, duty, DataReport::Standby { id: place.id, step });
            if place.copies.is_empty() {
                return;
            }
            changed()
        }
        Err(fault) => fault,
    };
    world.trace.note(world.now, &[23, host.number(), place.id], || {
        format!("{host}   standbys: {} is interrupted: {fault}", place.id)
    });
    if fault.code == ErrorCode::Internal {
        world.violate(format!("the refresh of standby {} has a defect: {fault}", place.id));
    }
    held.stream = None;
    let delay = held.tracker.failed(fault, since_boot(world));
    held.retry_at = world.now + delay.as_micros() as u64;
}

/// Lists the parts, or else creates the copies and starts both agents. All wait for the engines.
fn open_stream(world: &mut World, view: View<'_>, held: &mut Held) -> Progress {
    let View { host, state, standby, place } = view;
    if world.host(host).engine.mode != Mode::Up || is_fenced(world, host, state, place) {
        return Ok(None);
    }
    if place.phase.is_whole()
        && let Some(step) = examine(world, view, &mut held.tracker)?
    {
        return Ok(Some(step));
    }
    let peer = moves::reach(world, host, &place.source).ok_or_else(silent_source)?;
    if world.host(peer.host).engine.mode != Mode::Up
        || !is_granted(may_feed(&peer.state, &peer.node, &place.node, place.id))?
    {
        return Ok(None);
    }
    let group = peer.state.group(&standby.group).ok_or_else(changed)?;
    let found = feed::find_source(world, &peer, &group)?;
    let copies = view.copies();
    let sources =
        copies.iter().filter_map(|copy| found.iter().find(|part| part.name == copy.key.name));
    let volumes = Vec::from_iter(sources.map(|part| part.volume.clone()));
    if volumes.len() < found.len().max(copies.len()) {
        if awaits_old_primary(world, state, standby, place) {
            return Ok(None);
        }
        let parts = found.into_iter().map(|found| found.part).collect();
        return Ok(Some(StandbyReport::Listed { parts }));
    }
    if !place.phase.is_whole() {
        let engine = &mut world.hosts[host.0].engine;
        // The parts of a group change in no other scenario.
        if world.sites.is_some() {
            engine.reopen_copies(state, &copies, place.id)?;
        }
        for copy in &copies {
            engine.reopen_old_primary(copy);
            if let Some(taken) = create(engine, state, copy)? {
                return Ok(Some(StandbyReport::Hindered { cause: Some(taken) }));
            }
        }
    }
    start_agents(world, view, (&peer, PartSet { host: peer.host, volumes }), held)
}

/// Checks whole copies without the source, and finds their time after a start of the daemon.
fn examine(world: &mut World, view: View<'_>, tracker: &mut Tracker) -> Progress {
    let copies = view.copies();
    if copies.iter().any(|copy| !copy.is_marked) {
        return Err(interrupted("the copy is being marked"));
    }
    let engine = &mut world.host_mut(view.host).engine;
    if copies.iter().any(|copy| !engine.has_volume(&copy.location())) {
        return Ok(Some(StandbyReport::Gone));
    }
    if tracker.as_of.is_some() {
        return Ok(None);
    }
    match engine.settle(&copies, view.place.id)? {
        state @ StandbyState::Whole { time, .. } => {
            recall_age(world, view, tracker, time);
            tracker.record(&StandbyNews { state, age: None }, since_boot(world));
            Ok(None)
        }
        other => ending(world, other),
    }
}

/// Learns the age from an earlier daemon of this boot. An agent has found the time `as_of`.
fn recall_age(world: &World, view: View<'_>, tracker: &mut Tracker, as_of: WallMs) {
    let lost_since = primary_lost_since(view.state, view.standby);
    tracker.freshness.observe_primary(lost_since, since_boot(world));
    if let Some(record) = world.host(view.host).engine.notes.ages.get(&view.place.id)
        && record.boot_id == boot_id(world, view.host)
    {
        tracker.freshness.recall(&record.age, as_of);
    }
}

fn start_agents(
    world: &mut World,
    view: View<'_>,
    (peer, source): (&Peer, PartSet),
    held: &mut Held,
) -> Progress {
    let View { host, standby, place, .. } = view;
    let number = world.random.next();
    let copies = view.copies();
    let volumes = locations(&copies);
    let engine = &mut world.host_mut(host).engine;
    engine.open_work(&copies, place.id)?;
    let is_marked = |volume: &String| engine.marked_role(volume) == Some(Role::Standby);
    let is_whole = place.phase.is_whole() || volumes.iter().any(is_marked);
    let inheritance = engine.inheritance(&copies);
    let key = [number.to_le_bytes()[0]; 32];
    let engine_start = engine.started_at_ms;
    let mut agent = engine
        .write_parts(&volumes, |parts| jaco_refresh::StandbySide::open(parts, key, inheritance))?;
    engine
        .write_parts(&volumes, |parts| agent.keep(&kept_parts(view.state, &place.copies), parts))?;
    let log = Store::open(engine.notes.pieces(&volumes)?)?;
    let name = log_name(agent.ledger()).unwrap_or_default().to_owned();
    agent.require(log.histories(&name));
    let state =
        state_with_log(agent.ledger(), log.time(&name).or(engine.notes.streamed_time(&volumes[0])));
    let takes_refreshes = matches!(state, StandbyState::Whole { .. })
        || (state == StandbyState::Filling && !is_whole);
    if !takes_refreshes {
        return ending(world, state);
    }
    held.tracker.record(&StandbyNews { state, age: None }, since_boot(world));
    let copy = PartSet { host, volumes };
    if let Some(memory) = memory_mut(world, host)
        && !memory.log_agent.as_ref().is_some_and(|agent| agent.is_for(place))
    {
        memory.log_agent = Some(LogAgent::new(place.clone(), copy.first()));
    }
    feed::start_source_agent(world, peer, place.id, number, (&source, &copy))?;
    held.stream = Some(Stream {
        number,
        group: standby.group.clone(),
        source_node: peer.node.clone(),
        source,
        copy,
        engine_start,
        agent,
        log,
        heard_at: world.now,
        answered_at: world.now,
    });
    Ok(None)
}

fn take_messages(
    world: &mut World,
    view: View<'_>,
    stream: &mut Stream,
    tracker: &mut Tracker,
) -> Progress {
    if view.place.source != stream.source_node || locations(&view.copies()) != stream.copy.volumes {
        return Err(changed());
    }
    check_agent(&world.host(view.host).engine, stream.engine_start)?;
    if moves::reach(world, view.host, &stream.source_node).is_none() {
        let is_silent = world.now > stream.heard_at + SILENCE_MAX;
        return if is_silent { Err(silent_source()) } else { Ok(None) };
    }
    stream.heard_at = world.now;
    for _ in 0..world.random.between(1, STEPS_MAX) {
        let link = feed::link_mut(world, stream.source.host, &stream.group, stream.number)?;
        link.heard_at = stream.heard_at;
        match link.to_standby.pop_front() {
            Some(Frame::Refresh(message)) => {
                let step = take_message(world, &message, stream, tracker)?;
                if step == Step::Diverged {
                    return ending(world, stream.agent.state());
                }
            }
            Some(Frame::Log(message)) => {
                let notes = &mut world.host_mut(view.host).engine.notes;
                stream.log.receive(&message, notes.pieces(&stream.copy.volumes)?)?;
                if stream.log_time().is_some() {
                    sites::check_standby(world, &stream.source, &stream.copy);
                }
            }
            None => break,
        }
        if let Some(time) = stream.log_time() {
            tracker.log_reached(time, since_boot(world));
        }
    }
    Ok(None)
}

fn take_message(
    world: &mut World,
    message: &[u8],
    stream: &mut Stream,
    tracker: &mut Tracker,
) -> Result<Step, Fault> {
    let Stream { source, copy, agent, .. } = stream;
    let answers = Messages::default();
    moves::limit_room(world, copy.host);
    let step = data::checking_refresh(world, &source.first(), &copy.first(), |world| {
        let engine = &mut world.host_mut(copy.host).engine;
        engine.write_parts(&copy.volumes, |parts| agent.receive(message, parts, &answers))
    })?;
    if let Step::Advanced(_, timing) = step {
        let age = timing.age_after(Millis((world.now - stream.answered_at) / MILLI));
        let notes = &world.host(stream.copy.host).engine.notes;
        let log_time = stream.log_time().or(notes.streamed_time(&stream.copy.volumes[0]));
        let state = state_with_log(stream.agent.ledger(), log_time);
        let news = StandbyNews { state, age: Some(age) };
        tracker.record(&news, since_boot(world));
        world.host_mut(stream.copy.host).engine.notes.own.extend(stream.copy.volumes.clone());
        sites::check_standby(world, &stream.source, &stream.copy);
    }
    if step != Step::Taken {
        stream.answered_at = world.now;
        let pieces = world.host_mut(stream.copy.host).engine.notes.pieces(&stream.copy.volumes)?;
        stream.log.trim(log_name(stream.agent.ledger()), pieces)?;
    }
    let link = feed::link_mut(world, stream.source.host, &stream.group, stream.number)?;
    link.to_source.extend(answers.take());
    Ok(step)
}

/// Returns the report of a copy that cannot be refreshed. No fault damages one.
fn ending(world: &mut World, found: StandbyState) -> Progress {
    match found {
        StandbyState::Diverged { time, .. } => {
            count(world, Milestone::Divergence);
            Ok(Some(StandbyReport::Diverged { data_as_of: time, log_as_of: None }))
        }
        StandbyState::Damaged(reason) => {
            world.violate(format!("invariant 251: a standby is damaged: {reason}"));
            Ok(Some(StandbyReport::Gone))
        }
        StandbyState::Filling => Ok(Some(StandbyReport::Gone)),
        StandbyState::Whole { .. } => Err(changed()),
    }
}

/// Makes the standby that a promotion takes one whole point, and returns the time of its data.
pub(crate) fn settle_for_promotion(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Result<WallMs, Fault> {
    let standby = state.standbys.get(&operation.group).ok_or_else(no_standby)?;
    let place = standby.whole().ok_or_else(no_standby)?;
    let view = View { host, state, standby, place };
    let as_of = match world.host_mut(host).engine.settle(&view.copies(), place.id)? {
        StandbyState::Whole { time, .. } | StandbyState::Diverged { time, .. } => time,
        StandbyState::Filling => return Err(no_standby()),
        StandbyState::Damaged(reason) => return Err(reason),
    };
    if PromotionChecks::of(state, operation).limits_age {
        let spec = state.group(&operation.group).and_then(|group| group.standby);
        let max_age = spec.map_or(StandbySpec::MAX_AGE, |spec| spec.max_age);
        let now = since_boot(world);
        let held = memory_mut(world, host).and_then(|memory| memory.held.get(&place.id));
        let known = held.map(|held| held.tracker.clone());
        let mut tracker = known.unwrap_or_else(|| Tracker::new(place.id, now));
        recall_age(world, view, &mut tracker, as_of);
        tracker.found(as_of);
        tracker.freshness.check_age_at_loss(max_age.std(), now)?;
    }
    Ok(as_of)
}

/// Creates a copy, unless an earlier attempt has left it. Returns the hindrance if its name is taken.
fn create(engine: &mut Engine, state: &State, copy: &VolumeCopy) -> Result<Option<Fault>, Fault> {
    let volume = copy.location();
    if !engine.has_volume(&volume) {
        let plan = plan_of_copy(state, copy).ok_or_else(|| gone(&volume))?;
        engine.notes.forget(&volume);
        engine.create_copy(plan);
        return Ok(None);
    }
    if engine.notes.own.contains(&volume) {
        return Ok(None);
    }
    let mut free = copy.key.number;
    while engine.has_volume(&numbered_copy(&copy.key.name, free)) {
        free += 1;
    }
    let taken = Fault::new(ErrorCode::Conflict, format!("{volume} has no record"));
    Ok(Some(taken.with_free_copy(free)))
}

fn silent_source() -> Fault {
    interrupted("the source does not answer")
}

fn no_standby() -> Fault {
    Fault::new(ErrorCode::NotFound, "the service has no complete standby any more")
}
