//! Both daemons of a move, as in `actors/node/volumes/src/moves`.
//!
//! The new node makes attempts until its [`Mover`] ends the move. An attempt has the agents of both
//! nodes, and ends with either daemon, either engine, or the link between them.

use super::agents::{self, Purpose, Refresh, Source, is_granted};
use crate::bug::Bug;
use crate::engine::{Mode, plan_of_copy};
use crate::event::{HostId, Incarnation};
use crate::queue::{Micros, SECOND};
use crate::standbys::{self, Site};
use crate::work;
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::command::{DataReport, MoveReport};
use jaco_model::entity::{CopyKey, DataOperation, GroupKey, Marker, Role};
use jaco_model::{ErrorCode, Fault, Millis, NodeId};
use jaco_refresh::Passed;
use jaco_runtime_core::volume_location;
use jaco_state::State;
use jaco_volumes_core::{MoveStep, Mover, may_list, may_pause, may_send};
use jaco_wire::agent::{PassKind, PassResult};
use std::sync::Arc;

/// The time after which a silent connection is given up.
const SILENCE_MAX: Micros = 6 * SECOND;

/// The most messages that each agent handles in a tick.
const MESSAGES_MAX: u64 = 4;

/// A move, in the daemon of its new node.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) group: GroupKey,
    mover: Mover,
    attempt: Option<Attempt>,
    /// The earliest time of the next attempt.
    retry_at: Micros,
}

#[derive(Debug)]
struct Attempt {
    source: Incarnation,
    /// The starts of the engines on the old and the new node.
    engine_starts: [u64; 2],
    /// The last time at which the old node was reachable.
    heard_at: Micros,
    is_killed: bool,
    refreshes: Vec<Refresh>,
    /// The pass that goes on, and the time of its beginning.
    pass: Option<(PassKind, Mono)>,
}

/// Another node, while it answers.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) host: HostId,
    pub(crate) node: NodeId,
    pub(crate) state: Arc<State>,
}

impl Transfer {
    fn new(id: u64, group: GroupKey) -> Transfer {
        Transfer { group, mover: Mover::new(id), attempt: None, retry_at: 0 }
    }

    /// Returns the old node's host while the agents run.
    pub(crate) fn sending_host(&self) -> Option<HostId> {
        Some(self.attempt.as_ref()?.source.host)
    }
}

impl Attempt {
    /// Ends the pass if all volumes have it.
    fn end_pass(&mut self, now: Mono) -> Option<PassResult> {
        let all = self.refreshes.iter().map(|refresh| refresh.passed);
        let all: Vec<Passed> = all.collect::<Option<_>>()?;
        let (kind, began_at) = self.pass.take()?;
        Some(PassResult {
            kind,
            size: all.iter().map(|passed| passed.size).sum(),
            read: all.iter().map(|passed| passed.read).sum(),
            changed: all.iter().map(|passed| passed.changed).sum(),
            took: Millis(now.0.saturating_sub(began_at.0)),
        })
    }
}

/// Takes the next step of a move to `host`. Returns its report, and true if the work has ended.
pub(crate) fn drive_transfer(
    world: &mut World,
    host: HostId,
    state: &State,
    id: u64,
    group: &GroupKey,
) -> (Option<DataReport>, bool) {
    let now = world.clock(host).mono;
    let known = world.process_mut(host).and_then(|own| own.volumes.transfers.remove(&id));
    let mut transfer = known.unwrap_or_else(|| Transfer::new(id, group.clone()));
    let Some(operation) = state.data_operations.get(&id) else { return (None, true) };
    if transfer.mover.next(state, now) == MoveStep::End {
        return (None, true);
    }
    let mut report = None;
    match advance_transfer(world, host, state, operation, &mut transfer) {
        Ok(step) => report = step.map(|step| DataReport::Move { operation: id, step }),
        Err(fault) => {
            if let Err(fault) = end_attempt(world, host, state, &mut transfer, fault) {
                return (Some(DataReport::Failed { operation: id, fault }), true);
            }
        }
    }
    if let Some(process) = world.process_mut(host) {
        process.volumes.transfers.insert(id, transfer);
    }
    (report, false)
}

/// Plans the next attempt, or fails with the error that ends the move.
fn end_attempt(
    world: &mut World,
    host: HostId,
    state: &State,
    transfer: &mut Transfer,
    fault: Fault,
) -> Result<(), Fault> {
    world.trace.note(world.now, &[19, host.number()], || {
        format!("{host}   volumes: the move of {} is interrupted: {fault}", transfer.group)
    });
    transfer.attempt = None;
    if fault.code == ErrorCode::RunCanceled {
        // The old node has seen the end first.
        transfer.retry_at = Micros::MAX;
        return Ok(());
    }
    let delay = transfer.mover.failed(state, fault, world.clock(host).mono)?;
    transfer.retry_at = world.now + delay.as_micros() as u64;
    Ok(())
}

fn advance_transfer(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
    transfer: &mut Transfer,
) -> Result<Option<MoveReport>, Fault> {
    if world.now < transfer.retry_at {
        return Ok(None);
    }
    let Some(attempt) = &mut transfer.attempt else {
        return begin_attempt(world, host, state, operation, transfer);
    };
    let peer = reach_source(world, host, operation);
    check_attempt(world, host, attempt, peer.is_some())?;
    let now = world.clock(host).mono;
    if let Some(peer) = &peer
        && is_granted(may_send(&peer.state, &peer.node, &operation.node, operation.id))?
    {
        exchange_messages(world, host, peer, operation.id, attempt)?;
    }
    if let Some(pass) = attempt.end_pass(now) {
        world.trace.note(world.now, &[20, host.number(), pass.changed], || {
            format!("{host}   volumes: move {} has {pass:?}", operation.id)
        });
        transfer.mover.passed(pass, now);
    }
    if attempt.pass.is_some() {
        return Ok(None);
    }
    take_move_step(world, host, attempt, transfer.mover.next(state, now))
}

fn take_move_step(
    world: &mut World,
    host: HostId,
    attempt: &mut Attempt,
    step: MoveStep,
) -> Result<Option<MoveReport>, Fault> {
    match step {
        MoveStep::Pass(PassKind::Point) if world.plan.bug == Some(Bug::NoLastPass) => {
            Ok(Some(MoveReport::Finished))
        }
        MoveStep::Pass(kind) => {
            for refresh in &mut attempt.refreshes {
                refresh.begin(kind, &mut world.host_mut(host).engine)?;
            }
            attempt.pass = Some((kind, world.clock(host).mono));
            Ok(None)
        }
        MoveStep::ReportClose(estimate) => {
            Ok(Some(MoveReport::Close { estimate, anonymous: Vec::new() }))
        }
        MoveStep::ReportFinished => Ok(Some(MoveReport::Finished)),
        MoveStep::List | MoveStep::Wait(_) | MoveStep::End => Ok(None),
    }
}

/// Lists the parts, or else creates the copies and starts the agents. Both wait for the engines.
fn begin_attempt(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
    transfer: &mut Transfer,
) -> Result<Option<MoveReport>, Fault> {
    let peer = reach_source(world, host, operation).ok_or_else(unreachable_source)?;
    if [peer.host, host].iter().any(|host| world.host(*host).engine.mode != Mode::Up) {
        return Ok(None);
    }
    if !is_granted(may_list(&peer.state, &peer.node, &operation.node, operation.id))?
        || standbys::awaits_boot_report(world, &peer)
    {
        return Ok(None);
    }
    transfer.mover.connected(Millis(0));
    if transfer.mover.next(state, world.clock(host).mono) == MoveStep::List {
        let parts = state.group(&operation.group).into_iter().flat_map(|group| group.parts);
        return Ok(Some(MoveReport::Listed { parts: parts.map(|(part, _)| part).collect() }));
    }
    if !is_granted(may_send(&peer.state, &peer.node, &operation.node, operation.id))? {
        return Ok(None);
    }
    let purpose = if operation.takes_standby() {
        Purpose::ToStandby
    } else if state.standbys.contains_key(&operation.group) {
        Purpose::BesideStandby
    } else {
        Purpose::Plain
    };
    let mut refreshes = Vec::new();
    let incoming = operation.incoming();
    // A standby's ledger and histories span all parts. Other parts go at their own pace.
    let n_together = if purpose == Purpose::Plain { 1 } else { incoming.len().max(1) };
    for keys in incoming.chunks(n_together) {
        let locate = |key: &&CopyKey| {
            volume_location(&peer.state, &key.name, &peer.node)
                .ok_or_else(|| agents::gone(&key.name))
        };
        let source = keys.iter().map(locate).collect::<Result<_, _>>()?;
        let copy = if purpose == Purpose::ToStandby {
            take_standby(world, host, state, &operation.group)?
        } else {
            keys.iter().map(|key| create_copy(world, host, state, key)).collect::<Result<_, _>>()?
        };
        let engine = &mut world.hosts[host.0].engine;
        refreshes.push(Refresh::open(source, copy, purpose, engine, &mut world.random)?);
    }
    transfer.attempt = Some(Attempt {
        source: world.host(peer.host).current_incarnation(),
        engine_starts: [peer.host, host].map(|host| world.host(host).engine.started_at_ms),
        heard_at: world.now,
        is_killed: false,
        refreshes,
        pass: None,
    });
    Ok(None)
}

/// Creates a copy, unless an earlier attempt has left it. Returns the name of its volume.
fn create_copy(
    world: &mut World,
    host: HostId,
    state: &State,
    key: &CopyKey,
) -> Result<String, Fault> {
    let plan = state.volume_copies.get(key).and_then(|copy| plan_of_copy(state, copy));
    let plan = plan.ok_or_else(|| agents::gone(&key.name))?;
    let engine = &mut world.host_mut(host).engine;
    let marker = Marker { role: Role::Filling, epoch: 0 };
    if engine.has_volume(&plan.name) && engine.markers.get(&plan.name) != Some(&marker) {
        let message = format!("{host} has another volume {}", plan.name);
        return Err(Fault::new(ErrorCode::MoveFailed, message));
    }
    let volume = plan.name.clone();
    engine.create_copy(plan);
    Ok(volume)
}

/// Opens the work files of the standby that a move takes. Returns the names of its parts.
fn take_standby(
    world: &mut World,
    host: HostId,
    state: &State,
    group: &GroupKey,
) -> Result<Vec<String>, Fault> {
    let place = state.whole_standby(group).ok_or_else(|| agents::gone("of the standby"))?;
    let copies = state.standby_copies(place);
    if copies.iter().any(|copy| !copy.is_marked) {
        return Err(Fault::new(ErrorCode::Conflict, "the standby is still being marked"));
    }
    world.host_mut(host).engine.open_work_for_move(&copies, place.id)?;
    Ok(standbys::locations(&copies))
}

fn reach_source(world: &World, host: HostId, operation: &DataOperation) -> Option<Peer> {
    reach(world, host, &operation.as_move()?.source)
}

/// Returns `None` unless the daemon of `node` answers that of `host`.
pub(crate) fn reach(world: &World, host: HostId, node: &NodeId) -> Option<Peer> {
    let source = world.host(world.host_of(node)?);
    let is_cut = [(host, source.id), (source.id, host)].iter().any(|way| world.cuts.contains(way));
    if is_cut || source.paused_until.is_some() || source.lineage != world.host(host).lineage {
        return None;
    }
    let state = source.running()?.published.clone()?;
    Some(Peer { host: source.id, node: node.clone(), state })
}

/// Fails if an agent or the connection has ended.
fn check_attempt(
    world: &World,
    host: HostId,
    attempt: &mut Attempt,
    is_reachable: bool,
) -> Result<(), Fault> {
    let source = world.host(attempt.source.host);
    if is_reachable {
        attempt.heard_at = world.now;
    }
    let is_silent = world.now > attempt.heard_at + SILENCE_MAX;
    if is_silent || source.current_incarnation() != attempt.source {
        return Err(unreachable_source());
    }
    let engines = [&source.engine, &world.host(host).engine];
    let has_restarted = engines.map(|engine| engine.started_at_ms) != attempt.engine_starts;
    let is_down = engines.iter().any(|engine| engine.mode == Mode::Down);
    if attempt.is_killed || has_restarted || is_down {
        return Err(agents::killed());
    }
    Ok(())
}

fn exchange_messages(
    world: &mut World,
    host: HostId,
    peer: &Peer,
    id: u64,
    attempt: &mut Attempt,
) -> Result<(), Fault> {
    if attempt.pass.is_none() || work::is_transfer_slow(world) {
        return Ok(());
    }
    limit_room(world, host);
    for refresh in &mut attempt.refreshes {
        let mut source = Source {
            pause: may_pause(&peer.state, &peer.node, id),
            now_ms: world.true_time(),
            engine: &mut world.hosts[peer.host.0].engine,
        };
        for _ in 0..world.random.between(0, MESSAGES_MAX) {
            refresh.step_sender(&mut source)?;
        }
        for _ in 0..world.random.between(0, MESSAGES_MAX) {
            step_receiver(world, host, peer, refresh)?;
        }
    }
    Ok(())
}

fn step_receiver(
    world: &mut World,
    host: HostId,
    peer: &Peer,
    refresh: &mut Refresh,
) -> Result<(), Fault> {
    if refresh.purpose != Purpose::ToStandby {
        return refresh.step_receiver(&mut world.host_mut(host).engine);
    }
    let source = Site { host: peer.host, volume: refresh.source[0].clone() };
    let copy = Site { host, volume: refresh.copy[0].clone() };
    standbys::checking_refresh(world, &source, &copy, |world| {
        refresh.step_receiver(&mut world.host_mut(host).engine)
    })
}

/// Leaves the agents of a host no room while its disk is full.
pub(crate) fn limit_room(world: &mut World, host: HostId) {
    let room = if world.host(host).is_disk_full() { 0 } else { u64::MAX };
    world.host_mut(host).engine.files.values_mut().for_each(|disk| disk.room = room);
}

/// Kills an agent of a move to `host` between two messages, which ends the other one too.
pub(super) fn kill_agents(world: &mut World, host: HostId, id: u64) {
    let transfer = world.process_mut(host).and_then(|own| own.volumes.transfers.get_mut(&id));
    if let Some(attempt) = transfer.and_then(|transfer| transfer.attempt.as_mut()) {
        attempt.is_killed = true;
    }
}

fn unreachable_source() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the old node does not answer")
}
