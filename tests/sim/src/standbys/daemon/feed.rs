//! The daemon of a standby's source. It starts and ends the source's agents, and reports halts.

use super::maintenance::silent_source;
use super::scans::Scans;
use super::source_host::{AgentProcess, Ports};
use super::{
    Duty, SILENCE_MAX, STEPS_MAX, changed, check_agent, interrupted, is_reporting, memory_mut,
    report_for, since_boot,
};
use crate::bug::Bug;
use crate::engine::Mode;
use crate::event::HostId;
use crate::moves::{self, Peer};
use crate::parts::PartSet;
use crate::queue::{Micros, SECOND};
use crate::standbys::{Milestone, count, disk_of};
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::{GroupKey, Part, Role, StandbyPlace};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_refresh::{History, Ledger};
use jaco_runtime_core::volume_location;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{FeedTerms, Permission, PointRequest, ScanScheduler, may_feed, standby_at};
use jaco_wire::agent::FeedTask;
use std::sync::MutexGuard;

const HALT_CHECK_INTERVAL: Micros = 2 * SECOND;

/// A group that has a standby, in the daemon of its source.
#[derive(Debug, Default)]
pub(super) struct Feed {
    pub(super) scheduler: ScanScheduler,
    pub(super) request: PointRequest,
    stream: Option<Stream>,
}

/// The source's end of a connection.
#[derive(Debug)]
struct Stream {
    number: u64,
    /// As in [`ScanScheduler::connect`].
    connection: u64,
    standby: u64,
    terms: FeedTerms,
    engine_start: u64,
    agent: AgentProcess,
    scans: Scans,
    /// The last time at which the standby's node had the connection.
    heard_at: Micros,
}

/// A message to a standby. Both lanes share one queue, so no cut-off LSN arrives before its WAL.
#[derive(Debug)]
pub(super) enum Frame {
    Refresh(Vec<u8>),
    Wal(Vec<u8>),
}

/// A part that a source has.
pub(super) struct FoundPart {
    pub(super) part: Part,
    /// The name under which its copies are recorded.
    pub(super) name: String,
    volume: String,
}

impl Feed {
    pub(super) fn hold(&self) -> Option<u64> {
        self.stream.as_ref()?.scans.hold.map(|(id, _)| id)
    }
}

/// Returns the parts of a group on its source. Fails unless each needed one is there as the primary.
pub(super) fn find_source(
    world: &World,
    peer: &Peer,
    key: &GroupKey,
) -> Result<Vec<FoundPart>, Fault> {
    let engine = &world.host(peer.host).engine;
    let is_primary = |volume: &String| {
        engine.has_volume(volume)
            && engine.marked_role(volume).is_none_or(|role| role == Role::Primary)
    };
    let mut found = Vec::new();
    for (part, source) in peer.state.group(key).ok_or_else(changed)?.parts {
        let name = source.copy_name(&part);
        if let Some(volume) = volume_location(&peer.state, &name, &peer.node).filter(is_primary) {
            found.push(FoundPart { part, name, volume });
        } else if peer.state.standby_needs(key, &part, &source) {
            let message = format!("the data of {key} does not exist");
            return Err(Fault::new(ErrorCode::VolumeWaiting, message));
        }
    }
    Ok(found)
}

/// Starts the agent of a connection, in place of an earlier one. Returns the parts that it reads.
pub(super) fn start_source_agent(
    world: &mut World,
    place: &StandbyPlace,
    number: u64,
    copy: &PartSet,
) -> Result<PartSet, Fault> {
    let peer = moves::reach(world, copy.host, &place.source).ok_or_else(silent_source)?;
    let (standby, _) = standby_at(&peer.state, place.id).ok_or_else(changed)?;
    let group = peer.state.group(&standby.group).ok_or_else(changed)?;
    let mut found = find_source(world, &peer, &group.key)?;
    found.sort_by_key(|found| place.copies.iter().position(|key| key.name == found.name));
    let (parts, volumes) = found.into_iter().map(|found| (found.part, found.volume)).unzip();
    let source = PartSet { host: peer.host, volumes };
    if world.plan.bug == Some(Bug::NoHistoryGuard) {
        forge_history(world, &source, copy)?;
    }
    let terms = FeedTerms::of(&peer.state, place.id).ok_or_else(changed)?;
    let task = FeedTask {
        places: Vec::new(),
        histories: Vec::new(),
        wal_prohibition: None,
        exclude: Vec::new(),
        cut_wal_within: terms.cut_wal_within,
    };
    let engine_start = world.host(peer.host).engine.started_at_ms;
    let heard_at = world.now;
    let now = since_boot(world);
    let memory = memory_mut(world, peer.host).ok_or_else(changed)?;
    let feed = memory.feeds.entry(group.key.clone()).or_default();
    let stream = Stream {
        number,
        connection: feed.scheduler.connect(&peer.state, &group, now),
        standby: place.id,
        terms,
        engine_start,
        agent: AgentProcess::start(source.clone(), parts, task, number)?,
        scans: Scans::new(group, source.clone(), copy.first()),
        heard_at,
    };
    if let Some(mut earlier) = feed.stream.replace(stream) {
        earlier.scans.release(world);
    }
    Ok(source)
}

/// Gives the source the history that its standby expects, whatever its data is.
fn forge_history(world: &mut World, source: &PartSet, copy: &PartSet) -> Result<(), Fault> {
    let Some(mut disk) = disk_of(world, &copy.first()).cloned() else { return Ok(()) };
    let ledger = Ledger::settle(&mut disk, None)?;
    let Some(point) = ledger.point() else { return Ok(()) };
    let engine = &mut world.host_mut(source.host).engine;
    engine.write_parts(&source.volumes, |parts| History::adopt(parts, &point.histories))
}

/// Lets the standby's node reach the source's agent. Fails if the source has ended that connection.
pub(super) fn reach_agent<'a>(
    world: &'a mut World,
    source: HostId,
    group: &GroupKey,
    number: u64,
) -> Result<MutexGuard<'a, Ports>, Fault> {
    let now = world.now;
    let feed = memory_mut(world, source).and_then(|memory| memory.feeds.get_mut(group));
    match feed.and_then(|feed| feed.stream.as_mut()) {
        Some(stream) if stream.number == number => {
            stream.heard_at = now;
            Ok(stream.agent.ports())
        }
        _ => Err(interrupted("the source has ended the stream")),
    }
}

/// Asks for a recovery point with all writes so far, as a daemon does before it stops.
pub(crate) fn request_point(world: &mut World, host: HostId, group: &GroupKey) {
    if let Some(memory) = memory_mut(world, host) {
        memory.feeds.entry(group.clone()).or_default().request = PointRequest::First;
    }
}

pub(super) fn drive_feeds(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    let Some(memory) = memory_mut(world, host) else { return };
    let mut feeds = std::mem::take(&mut memory.feeds);
    for (group, feed) in &mut feeds {
        let Some(mut stream) = feed.stream.take() else { continue };
        let Err(fault) = drive_stream(world, (state, me), feed, &mut stream) else {
            feed.stream = Some(stream);
            continue;
        };
        world.trace.note(world.now, &[24, host.number(), stream.standby], || {
            format!("{host}   standbys: the feed of {group} ends: {fault}")
        });
        if fault.code == ErrorCode::Internal {
            world.violate(format!("the feed of {group} has a defect: {fault}"));
        }
        stream.scans.release(world);
        feed.scheduler.disconnect(stream.connection, since_boot(world));
    }
    feeds.retain(|group, _| state.standbys.contains_key(group));
    if let Some(memory) = memory_mut(world, host) {
        memory.feeds = feeds;
    }
}

/// An agent that sends more at one instant is in a loop, which would otherwise hang the seed.
const REQUESTS_MAX: u32 = 1_000;

fn drive_stream(
    world: &mut World,
    (state, me): (&State, &NodeId),
    feed: &mut Feed,
    stream: &mut Stream,
) -> Result<(), Fault> {
    let Stream { agent, scans, .. } = stream;
    let (_, place) = standby_at(state, stream.standby).ok_or_else(changed)?;
    if may_feed(state, me, &place.node, place.id) != Permission::Granted
        || FeedTerms::of(state, place.id).as_ref() != Some(&stream.terms)
    {
        return Err(changed());
    }
    check_agent(&world.host(agent.source.host).engine, stream.engine_start)?;
    if world.now > stream.heard_at + SILENCE_MAX {
        return Err(interrupted("the standby's node does not answer"));
    }
    if let Some(wal) = agent.ship(world)? {
        feed.scheduler.wal_changed(wal, since_boot(world));
    }
    // Only the waits of the agent count as steps, because its daemon answers at once if it can.
    let mut n_steps = world.random.between(1, STEPS_MAX);
    for _ in 0..REQUESTS_MAX {
        let request = agent.ports().request.take();
        if let Some(request) = request {
            let Some(reply) = scans.answer(world, state, feed, &request).transpose() else {
                agent.ports().request = Some(request);
                return Ok(());
            };
            agent.ports().reply = Some(reply);
        } else if n_steps == 0 {
            return Ok(());
        } else {
            n_steps -= 1;
        }
        agent.resume(world)?;
    }
    Err(Fault::new(ErrorCode::Internal, "its agent scans without a delay"))
}

pub(super) fn report_halts(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    if !world.now.is_multiple_of(HALT_CHECK_INTERVAL) {
        return;
    }
    if is_halting(world, host) {
        for container in world.host(host).engine.running() {
            world.end_process(host, container, 137);
        }
    }
    for (standby, place) in state.placed_standbys() {
        let is_known = standby.halted_since.is_some();
        let is_watched = place.source == *me && (place.phase.is_whole() || is_known);
        if is_watched
            && !is_reporting(world, host, Duty::Halts)
            && is_halted(world, host, state, &standby.group, me) == Some(!is_known)
        {
            if !is_known {
                count(world, Milestone::Halt);
            }
            let group = standby.group.clone();
            let report = DataReport::Halted { group, is_halted: !is_known };
            report_for(world, host, Duty::Halts, report);
        }
    }
}

/// Returns true if nothing can release the commits of a group in sync.
fn is_halting(world: &World, host: HostId) -> bool {
    let process = world.host(host).running();
    let supervisor = process.and_then(|process| process.volumes.standbys.supervisor.as_ref());
    supervisor.is_some_and(|supervisor| supervisor.core.is_halting())
}

/// Returns `None` if the node cannot tell at present.
fn is_halted(
    world: &World,
    host: HostId,
    state: &State,
    key: &GroupKey,
    me: &NodeId,
) -> Option<bool> {
    let this = world.host(host);
    let group = state.group(key)?;
    let instances = state.group_instances(&group);
    let is_gone = if is_halting(world, host) {
        true
    } else if this.is_disconnected {
        state.nodes.get(me)?.lacks_engine()
    } else if instances.iter().any(|instance| instance.status.state.has_process()) {
        false
    } else if this.engine.mode == Mode::Up {
        let awaits_rename = |name: &str| {
            state.primary_copy(name, me).is_some_and(|copy| copy.is_directory() && !copy.is_marked)
        };
        let place = state.standbys.get(key)?.place.as_ref()?;
        let mut copies = place.copies.iter().filter(|copy| !awaits_rename(&copy.name));
        let is_missing =
            |volume: Option<String>| volume.is_none_or(|volume| !this.engine.has_volume(&volume));
        is_missing(location_of(state, &group, me))
            || copies.any(|copy| is_missing(volume_location(state, &copy.name, me)))
    } else {
        return None;
    };
    let running = this.engine.running();
    let mut ids = instances.iter().filter_map(|instance| instance.status.container_id.as_ref());
    Some(is_gone && !ids.any(|id| running.contains(id)))
}

/// Returns the engine's name of a group's first part on a node.
pub(crate) fn location_of(state: &State, group: &DataGroup, node: &NodeId) -> Option<String> {
    let (part, source) = group.parts.first()?;
    volume_location(state, &source.copy_name(part), node)
}
