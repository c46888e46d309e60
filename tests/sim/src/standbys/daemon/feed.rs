//! The daemon of a standby's source. It starts and ends the source's agents, and reports halts.

use super::sent_log::SentLog;
use super::source_agent::{SourceAgent, step_source_agent};
use super::{
    Duty, SILENCE_MAX, STEPS_MAX, changed, check_agent, interrupted, is_reporting, memory_mut,
    report_for,
};
use crate::backups;
use crate::bug::Bug;
use crate::engine::Mode;
use crate::event::HostId;
use crate::moves::Peer;
use crate::parts::PartSet;
use crate::queue::{Micros, SECOND};
use crate::standbys::{Milestone, count, disk_of};
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::{GroupKey, Part, Role};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_refresh::memory::Messages;
use jaco_refresh::{History, Ledger, SourceSide};
use jaco_runtime_core::volume_location;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{Cadence, FeedTerms, LiveCadence, Permission, may_feed, standby_at};
use std::collections::VecDeque;

const HALT_CHECK_INTERVAL: Micros = 2 * SECOND;

/// A group that has a standby, in the daemon of its source.
#[derive(Debug, Default)]
pub(super) struct Feed {
    pub(super) cadence: Cadence,
    pub(super) live_cadence: LiveCadence,
    /// A caller waits for a point with all writes so far.
    pub(super) is_requested: bool,
    stream: Option<Stream>,
}

/// The source's end of a stream.
#[derive(Debug)]
struct Stream {
    number: u64,
    standby: u64,
    terms: Option<FeedTerms>,
    engine_start: u64,
    agent: SourceAgent,
}

/// The messages that are on their way between two agents.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) to_standby: VecDeque<Frame>,
    pub(super) to_source: VecDeque<Vec<u8>>,
    /// The last time at which the standby's node had the stream.
    pub(super) heard_at: Micros,
}

/// A message to a standby. Both lanes share one queue, so no mark arrives before its log.
#[derive(Debug)]
pub(super) enum Frame {
    Refresh(Vec<u8>),
    Log(Vec<u8>),
}

/// A part that a source has.
pub(super) struct FoundPart {
    pub(super) part: Part,
    /// The name under which its copies are recorded.
    pub(super) name: String,
    pub(super) volume: String,
}

impl Feed {
    pub(super) fn hold(&self) -> Option<u64> {
        self.stream.as_ref()?.agent.hold
    }
}

/// Returns the parts of a group on its source. Fails unless each needed one is there as the primary.
pub(super) fn find_source(
    world: &World,
    peer: &Peer,
    group: &DataGroup,
) -> Result<Vec<FoundPart>, Fault> {
    let engine = &world.host(peer.host).engine;
    let is_primary = |volume: &String| {
        engine.has_volume(volume)
            && engine.marked_role(volume).is_none_or(|role| role == Role::Primary)
    };
    let mut found = Vec::new();
    for (part, source) in &group.parts {
        let name = source.copy_name(part);
        if let Some(volume) = volume_location(&peer.state, &name, &peer.node).filter(is_primary) {
            found.push(FoundPart { part: part.clone(), name, volume });
        } else if peer.state.standby_needs(&group.key, part, source) {
            let message = format!("the data of {} does not exist", group.key);
            return Err(Fault::new(ErrorCode::VolumeWaiting, message));
        }
    }
    Ok(found)
}

/// Starts the agent of a stream, in place of an earlier one.
pub(super) fn start_source_agent(
    world: &mut World,
    peer: &Peer,
    id: u64,
    number: u64,
    (source, copy): (&PartSet, &PartSet),
) -> Result<(), Fault> {
    let (standby, _) = standby_at(&peer.state, id).ok_or_else(changed)?;
    let group = peer.state.group(&standby.group).ok_or_else(changed)?;
    if world.plan.bug == Some(Bug::NoHistoryGuard) {
        forge_history(world, source, copy)?;
    }
    let pipe = Messages::default();
    let engine = &mut world.host_mut(peer.host).engine;
    let engine_start = engine.started_at_ms;
    let side =
        engine.write_parts(&source.volumes, |parts| SourceSide::greet(parts, number, &pipe))?;
    let to_standby = pipe.take().into_iter().map(Frame::Refresh).collect();
    let link = Link { to_standby, to_source: VecDeque::new(), heard_at: world.now };
    let terms = FeedTerms::of(&peer.state, id);
    let cut_within = match &terms {
        Some(terms) if world.plan.bug != Some(Bug::UncutLog) => terms.cut_log_within,
        _ => None,
    };
    let log = SentLog::new(number, source.clone(), cut_within);
    let agent = SourceAgent::new(group, (source.clone(), copy.first()), side, link, log);
    let memory = memory_mut(world, peer.host).ok_or_else(changed)?;
    let feed = memory.feeds.entry(standby.group.clone()).or_default();
    feed.cadence.connected();
    let stream = Stream { number, standby: id, terms, engine_start, agent };
    if let Some(hold) = feed.stream.replace(stream).and_then(|earlier| earlier.agent.hold) {
        backups::release_hold(world, peer.host, hold);
    }
    Ok(())
}

/// Gives the source the history that its standby expects, whatever its data is.
fn forge_history(world: &mut World, source: &PartSet, copy: &PartSet) -> Result<(), Fault> {
    let Some(mut disk) = disk_of(world, &copy.first()).cloned() else { return Ok(()) };
    let ledger = Ledger::settle(&mut disk, None)?;
    let Some(point) = ledger.point() else { return Ok(()) };
    let engine = &mut world.host_mut(source.host).engine;
    engine.write_parts(&source.volumes, |parts| History::adopt(parts, &point.histories))
}

/// Returns the link of a stream. Fails if the source has ended that stream.
pub(super) fn link_mut<'a>(
    world: &'a mut World,
    source: HostId,
    group: &GroupKey,
    number: u64,
) -> Result<&'a mut Link, Fault> {
    let feed = memory_mut(world, source).and_then(|memory| memory.feeds.get_mut(group));
    match feed.and_then(|feed| feed.stream.as_mut()) {
        Some(stream) if stream.number == number => Ok(&mut stream.agent.link),
        _ => Err(interrupted("the source has ended the stream")),
    }
}

/// Asks for a point with all writes so far, as a daemon does before it stops.
pub(crate) fn request_point(world: &mut World, host: HostId, group: &GroupKey) {
    if let Some(memory) = memory_mut(world, host) {
        memory.feeds.entry(group.clone()).or_default().is_requested = true;
    }
}

pub(super) fn drive_feeds(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    let Some(memory) = memory_mut(world, host) else { return };
    let mut feeds = std::mem::take(&mut memory.feeds);
    for (group, feed) in &mut feeds {
        let Some(mut stream) = feed.stream.take() else { continue };
        let Err(fault) = drive_stream(world, host, (state, me), feed, &mut stream) else {
            feed.stream = Some(stream);
            continue;
        };
        world.trace.note(world.now, &[24, host.number(), stream.standby], || {
            format!("{host}   standbys: the feed of {group} ends: {fault}")
        });
        if fault.code == ErrorCode::Internal {
            world.violate(format!("the feed of {group} has a defect: {fault}"));
        }
        if let Some(hold) = stream.agent.hold {
            backups::release_hold(world, host, hold);
        }
    }
    feeds.retain(|group, _| state.standbys.contains_key(group));
    if let Some(memory) = memory_mut(world, host) {
        memory.feeds = feeds;
    }
}

fn drive_stream(
    world: &mut World,
    host: HostId,
    (state, me): (&State, &NodeId),
    feed: &mut Feed,
    stream: &mut Stream,
) -> Result<(), Fault> {
    let (_, place) = standby_at(state, stream.standby).ok_or_else(changed)?;
    if may_feed(state, me, &place.node, place.id) != Permission::Granted
        || FeedTerms::of(state, place.id) != stream.terms
    {
        return Err(changed());
    }
    check_agent(&world.host(host).engine, stream.engine_start)?;
    if world.now > stream.agent.link.heard_at + SILENCE_MAX {
        return Err(interrupted("the standby's node does not answer"));
    }
    if world.now.is_multiple_of(SECOND) {
        stream.agent.send_round(world, feed)?;
    }
    for _ in 0..world.random.between(1, STEPS_MAX) {
        step_source_agent(world, state, feed, &mut stream.agent)?;
    }
    Ok(())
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
