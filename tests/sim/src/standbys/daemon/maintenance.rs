//! The node of a standby: attempts without end, each with one stream and one agent.

use super::feed::Frame;
use super::node::Node;
use super::notes::kept_parts;
use super::source_host::Ports;
use super::standby_disk::Copies;
use super::sync::WalStore;
use super::{
    Duty, SILENCE_MAX, STEPS_MAX, changed, check_agent, feed, interrupted, is_reporting, locations,
    memory_mut, report_for, since_boot,
};
use crate::engine::Mode;
use crate::event::HostId;
use crate::moves::{self};
use crate::parts::PartSet;
use crate::queue::{Micros, SECOND};
use crate::standbys::{Milestone, count, data};
use crate::world::World;
use crate::{sites, sync};
use jaco_kit_core::Mono;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{GroupKey, Role, Standby, StandbyPlace, VolumeCopy};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_refresh::memory::Messages;
use jaco_refresh::{Scope, Step};
use jaco_standby::{Opened, StandbyAgent, StoredWal, poll_once};
use jaco_state::State;
use jaco_volumes_core::{
    AgeDuties, Preparation, Tracker, has_same_copies, prepare_connection, primary_lost_since,
    report_of_end, should_maintain, standby_at,
};
use jaco_wire::agent::{Request, StandbyState};
use std::sync::MutexGuard;
use std::task::Poll;
use std::time::Duration;

/// A standby, in the daemon of its node.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) tracker: Tracker,
    /// No frame of the streamed WAL has arrived since this time.
    pub(super) silent_since: Mono,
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
    place: StandbyPlace,
    source: PartSet,
    copy: PartSet,
    engine_start: u64,
    agent: Box<StandbyAgent>,
    wal: StoredWal,
    /// The last message was a part of a recovery point.
    has_open_point: bool,
    /// The last time at which the source was reachable.
    heard_at: Micros,
    opened_at: Micros,
}

/// A standby, as the state of its node has it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) host: HostId,
    pub(super) state: &'a State,
    pub(super) standby: &'a Standby,
    pub(super) place: &'a StandbyPlace,
}

/// The result of a step: `None` while the attempt goes on, or the transition that ends it.
type Progress = Result<Option<StandbyReport>, Fault>;

impl Held {
    pub(super) fn new(id: u64, now: Mono) -> Held {
        Held { tracker: Tracker::new(id, now), silent_since: now, stream: None, retry_at: 0 }
    }

    pub(super) fn streamed_group(&self) -> Option<&GroupKey> {
        Some(&self.stream.as_ref()?.group)
    }
}

impl Stream {
    fn ports<'a>(&self, world: &'a mut World) -> Result<MutexGuard<'a, Ports>, Fault> {
        feed::reach_agent(world, self.source.host, &self.group, self.number)
    }
}

impl<'a> View<'a> {
    pub(super) fn copies(self) -> Vec<&'a VolumeCopy> {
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
    let mut held = known.unwrap_or_else(|| Held::new(id, now));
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
    tracker.credit_wal(state, standby, now);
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
        let tracker = &mut memory.held(id, now).tracker;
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

pub(super) fn boot_id(world: &World, host: HostId) -> String {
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

/// Starts both agents, once the steps before a connection allow that.
fn open_stream(world: &mut World, view: View<'_>, held: &mut Held) -> Progress {
    if world.host(view.host).engine.mode != Mode::Up {
        return Ok(None);
    }
    let now = WallMs(world.true_time());
    let mut node = Node { world, view, tracker: &mut held.tracker };
    match poll_once(prepare_connection(&mut node, view.state, (view.standby, view.place), now))? {
        Poll::Pending => Ok(None),
        Poll::Ready(Preparation::Report(step)) => Ok(Some(step)),
        Poll::Ready(Preparation::Unusable(found)) => ending(world, &found),
        Poll::Ready(Preparation::Ready) => start_agents(world, view, held),
    }
}

fn start_agents(world: &mut World, view: View<'_>, held: &mut Held) -> Progress {
    let View { host, state, standby, place } = view;
    let number = world.random.next();
    let copies = view.copies();
    let copy = PartSet { host, volumes: locations(&copies) };
    let tell = &mut daemon_of(&mut held.tracker, since_boot(world));
    let engine = &mut world.host_mut(host).engine;
    engine.open_work(&copies, place.id)?;
    let is_marked = |volume: &String| engine.marked_role(volume) == Some(Role::Standby);
    let is_whole = place.phase.is_whole() || copy.volumes.iter().any(is_marked);
    let inheritance = engine.inheritance(&copies);
    let engine_start = engine.started_at_ms;
    let mut wal = StoredWal::open(engine.notes.wal_mut(&copy.volumes[0])?)?;
    let opened = engine.write_standby(&copy.volumes, |parts, files| {
        let mut disk = Copies { parts, inheritance, kept: kept_parts(state, &place.copies) };
        let key = [number.to_le_bytes()[0]; 32];
        StandbyAgent::open(&mut disk, &mut wal, files, key, is_whole, tell)
    });
    let agent = match opened? {
        Opened::Ready(agent) => agent,
        Opened::Refused(found) => return ending(world, &found),
    };
    if let Some(memory) = memory_mut(world, host)
        && !memory.wal_store.as_ref().is_some_and(|store| store.is_for(place))
    {
        memory.wal_store = Some(WalStore::new(place.clone(), copy.first()));
    }
    held.stream = Some(Stream {
        number,
        group: standby.group.clone(),
        place: place.clone(),
        source: feed::start_source_agent(world, place, number, &copy)?,
        copy,
        engine_start,
        agent,
        wal,
        has_open_point: false,
        opened_at: world.now,
        heard_at: world.now,
    });
    Ok(None)
}

/// Returns the daemon's side of a standby's agent.
fn daemon_of(tracker: &mut Tracker, now: Mono) -> impl FnMut(Request) -> Result<(), Fault> {
    move |request| {
        match request {
            Request::StandbyNews(news) => tracker.record(&news, now),
            Request::WalReached(time) => tracker.wal_reached(time, now),
            other => panic!("no agent of a standby sends {other:?}"),
        }
        Ok(())
    }
}

fn take_messages(
    world: &mut World,
    view: View<'_>,
    stream: &mut Stream,
    tracker: &mut Tracker,
) -> Progress {
    if !has_same_copies(view.state, &stream.place) {
        return Err(changed());
    }
    check_agent(&world.host(view.host).engine, stream.engine_start)?;
    if moves::reach(world, view.host, &view.place.source).is_none() {
        let is_silent = world.now > stream.heard_at + SILENCE_MAX;
        return if is_silent { Err(silent_source()) } else { Ok(None) };
    }
    stream.heard_at = world.now;
    for _ in 0..world.random.between(1, STEPS_MAX) {
        let frame = stream.ports(world)?.to_standby.pop_front();
        match frame {
            Some(Frame::Refresh(message)) => {
                if let Some(found) = take_message(world, &message, stream, tracker)? {
                    return ending(world, &found);
                }
            }
            Some(Frame::Wal(message)) => {
                let files =
                    world.host_mut(view.host).engine.notes.wal_mut(&stream.copy.volumes[0])?;
                if let Some(time) = stream.wal.receive(&message, files) {
                    tracker.wal_reached(time, since_boot(world));
                    sites::check_standby(world, &stream.source, &stream.copy);
                }
                stream.wal.check_stored()?;
            }
            None => break,
        }
    }
    Ok(None)
}

/// Returns the final state of copies that have diverged.
fn take_message(
    world: &mut World,
    message: &[u8],
    stream: &mut Stream,
    tracker: &mut Tracker,
) -> Result<Option<StandbyState>, Fault> {
    let Stream { source, copy, agent, wal, opened_at, .. } = stream;
    let answers = Messages::default();
    let uptime = Duration::from_micros(world.now - *opened_at);
    let tell = &mut daemon_of(tracker, since_boot(world));
    let is_store_running = memory_mut(world, copy.host)
        .is_some_and(|memory| memory.wal_store.as_ref().is_some_and(WalStore::is_running));
    moves::limit_room(world, copy.host);
    let (step, ended) = data::checking_refresh(world, &source.first(), &copy.first(), |world| {
        world.host_mut(copy.host).engine.write_standby(&copy.volumes, |parts, files| {
            files.is_store_running = is_store_running;
            let step = agent.receive(message, parts, &answers, || uptime)?;
            Ok((step, agent.follow_up(step, parts, wal, files, uptime, tell)?))
        })
    })?;
    if let Step::Advanced(scope, _) = step {
        if scope == Scope::OutsideWal && stream.has_open_point {
            count(world, Milestone::FilePoint);
        }
        world.host_mut(copy.host).engine.notes.own.extend(copy.volumes.clone());
        sites::check_standby(world, source, copy);
        sync::check_uploads(world, source, copy);
    }
    stream.has_open_point = step == Step::Taken;
    stream.ports(world)?.from_standby.extend(answers.take());
    Ok(ended)
}

/// Returns the report of copies that take no recovery point. No fault damages them.
fn ending(world: &mut World, found: &StandbyState) -> Progress {
    match found {
        StandbyState::Diverged { .. } => count(world, Milestone::Divergence),
        // A scenario may remove a volume, and the ledger with it.
        StandbyState::Damaged(reason) if reason.code != ErrorCode::NotFound => {
            world.violate(format!("invariant 251: a standby is damaged: {reason}"));
        }
        _ => {}
    }
    report_of_end(found).ok_or_else(changed).map(Some)
}

pub(super) fn silent_source() -> Fault {
    interrupted("the source does not answer")
}
