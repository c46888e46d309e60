//! Checks of `tests/invariants.md`, during the run (here and in `ledger`) and after all faults have
//! ended (`convergence`).

mod cluster_network;
mod convergence;
mod dead_engine;
mod explanations;
mod ledger;
mod one_shot;
mod one_writer;
mod reserves;
mod stateful;
mod words;

use crate::event::{EngineOp, HostId};
use crate::host::Host;
use crate::world::{World, lineages};
use crate::{backups, moves, rekeys, schedules, sites, standbys, sync, undos};
use jaco_raft_core::eraftpb::{Message, MessageType};
use jaco_raft_core::{Batch, Committed, DurableLog, Effect, Members, Role};
use jaco_runtime_core::Effect as RuntimeEffect;
use jaco_state::State;

pub(crate) use convergence::{
    check_acknowledged_writes, check_paths_cleared, check_voters, settled, settled_but_for_paths,
    stale_members, voter_count,
};
pub(crate) use explanations::{Doubts, check_truth};
pub(crate) use ledger::Ledger;
pub(crate) use one_shot::{OneShot, advance_one_shot, check_one_shot_start};
pub(crate) use one_writer::check_one_writer;
pub(crate) use reserves::check_reserves;
pub(crate) use stateful::{awaits_first_data, check_stateful, singleton_hosts};
pub(crate) use words::{Words, check_words};

/// Log entries between two full consistency checks of a daemon's state.
const CHECK_EVERY: u64 = 100;

/// Checks a raft effect before it is executed.
pub(crate) fn before_raft_effect(world: &mut World, host: HostId, effect: &Effect) {
    let running = world.host(host).running();
    let in_term = running.map_or(0, |process| process.cores.raft.core.status().term);
    let check = match effect {
        Effect::RoleChanged(status) if status.role == Role::Leader => {
            check_leader(world, host, status.term)
        }
        Effect::Apply(entries) => check_apply(world, entries, in_term),
        Effect::Restore { at, .. } => world.ledger.commit(at.index, at.term, in_term),
        _ => Ok(()),
    };
    world.require(check);
}

fn check_leader(world: &mut World, host: HostId, term: u64) -> Result<(), String> {
    let Some(process) = world.hosts[host.0].process.as_deref() else { return Ok(()) };
    world.ledger.record_leader(term, process.raft_id)?;
    world.ledger.is_complete(term, process.cores.raft.core.durable())
}

/// Returns false for injected durability bugs. These must be detected by their visible result,
/// a lost acknowledged write, instead of by the internal checks.
fn checks_internals(world: &World) -> bool {
    use crate::bug::Bug;
    !matches!(world.plan.bug, Some(Bug::AckBeforeFsync | Bug::MessagesEarly))
}

/// Checks that applied entries are committed and durable on a majority.
fn check_apply(world: &mut World, entries: &[Committed], in_term: u64) -> Result<(), String> {
    for entry in entries {
        world.ledger.commit(entry.index, entry.term, in_term)?;
    }
    world.ledger.reconfigure(entries)?;
    let Some(last) = entries.last().filter(|last| last.index > world.ledger.durable_index()) else {
        return Ok(());
    };
    let is_durable = world.ledger.lists_at(last.index).any(|list| is_majority(world, list, last));
    if !is_durable && checks_internals(world) {
        let (index, term) = (last.index, last.term);
        return Err(format!("invariants 3, 4, 9: ({index}, {term}) is applied too early"));
    }
    world.ledger.mark_durable(last.index);
    Ok(())
}

fn is_majority(world: &World, list: &Members, entry: &Committed) -> bool {
    let holds = |raft_id: &&u64| {
        let log = log_of(world, **raft_id);
        log.is_some_and(|log| {
            log.truncated.index >= entry.index || log.term(entry.index) == Some(entry.term)
        })
    };
    list.voters.iter().filter(holds).count() > list.voters.len() / 2
}

/// Returns the durable log of a raft ID, even if its disk has been wiped since.
fn log_of(world: &World, raft_id: u64) -> Option<&DurableLog> {
    let disks = world.hosts.iter().filter_map(|host| host.disk.as_ref());
    let mut disks = disks.filter(|disk| disk.raft_id == raft_id);
    disks.next().map(|disk| &disk.durable).or_else(|| world.ledger.wiped_log(raft_id))
}

/// Checks a batch that has just become durable.
pub(crate) fn became_durable(world: &mut World, host: HostId, batch: &Batch) {
    lineages::with_ledger_of(world, host, |world| {
        let Some(disk) = &world.hosts[host.0].disk else { return };
        let check = world.ledger.written(batch, &disk.durable, world.true_time());
        world.require(check);
    });
}

/// Invariant 4: no message is sent before the state behind it is durable.
pub(crate) fn check_outgoing(world: &mut World, host: HostId, message: &Message) {
    let Some(disk) = &world.host(host).disk else { return };
    let (log, state) = (&disk.durable, &disk.durable.hard_state);
    let holds = match message.get_msg_type() {
        // With a later term on disk, the node can never vote in this one again.
        _ if message.term < state.term => true,
        MessageType::MsgAppendResponse if !message.reject => message.index <= log.last_index(),
        MessageType::MsgRequestVoteResponse if !message.reject => {
            (state.term, state.vote) == (message.term, message.to)
        }
        _ => true,
    };
    if !holds && checks_internals(world) {
        let words = crate::trace_format::describe_message(message);
        world.violate(format!("invariant 4: {host} sends before it is durable: {words}"));
    }
}

/// Checks and traces a daemon's new state.
pub(crate) fn state_changed(world: &mut World, host: HostId) {
    lineages::with_ledger_of(world, host, |world| check_state(world, host));
    schedules::check_records(world);
    standbys::track_primaries(world);
    sites::track_parts(world);
    sync::track_records(world);
    backups::check_no_replaced_instance(world);
    moves::track_switches(world);
    undos::track_undos(world);
    rekeys::check_certificates_kept(world);
}

fn check_state(world: &mut World, host: HostId) {
    // In the scenario of schedules all clocks jump at once, and cluster time follows them.
    let now = world.schedules.is_none().then(|| world.true_time());
    let World { hosts, ledger, trace, .. } = world;
    let Some(process) = hosts[host.0].process.as_deref() else { return };
    let state = process.member.state();
    let mut check = ledger.record_state(state, now);
    if state.applied_index % CHECK_EVERY == 0 && check.is_ok() {
        check = state.check().map_err(|violation| format!("{host}: {violation:?}"));
    }
    let hash = state.hash();
    let short = u64::from_le_bytes(std::array::from_fn(|at| hash[at]));
    let index = state.applied_index;
    trace.note(world.now, &[7, host.number(), index, short], || {
        format!("{host}   state {index} {short:x}")
    });
    world.require(check);
}

/// Invariant 107: the published state never moves backwards.
pub(crate) fn check_publication(world: &mut World, host: HostId, state: &State) {
    let shown = world.host(host).running().and_then(|process| process.published.as_ref());
    if shown.is_some_and(|shown| shown.applied_index > state.applied_index) {
        let index = state.applied_index;
        world.violate(format!("invariant 107: {host} shows {index} after something newer"));
    }
}

/// Checks that a response depends only on entries that are committed and readable on this host.
pub(crate) fn check_answer(world: &mut World, host: HostId, index: u64) {
    let shown = world.host(host).running().and_then(|process| process.published.as_ref());
    let shown = shown.map_or(0, |state| state.applied_index);
    if index > shown {
        world.violate(format!("{host} answers from index {index} and shows {shown}"));
    }
    if index > lineages::ledger_of(world, world.host(host).lineage).durable_index() {
        world.violate(format!("invariant 4: {host} answers from {index}, which can be lost"));
    }
}

/// Invariant 17: an instance never has containers on two members.
pub(crate) fn check_engine_op(world: &mut World, operation: &EngineOp) {
    let RuntimeEffect::Create { plan, .. } = &operation.effect else { return };
    // Two lineages give the same names, and a host keeps its containers while it follows.
    if world.rescue.is_some() {
        return;
    }
    let id = &plan.instance;
    // A removed host keeps its containers until it is told, while their names can be used again.
    let members = &world.ledger.newest.nodes;
    let is_member =
        |host: &&Host| host.node.as_ref().is_some_and(|node| members.contains_key(node));
    let elsewhere = world.hosts.iter().filter(is_member).find(|host| {
        host.id != operation.incarnation.host && host.engine.by_instance(id).is_some()
    });
    if let Some(host) = elsewhere {
        let what =
            format!("invariant 17: {id} is made on {} and {}", operation.incarnation.host, host.id);
        world.violate(what);
    }
}

/// Invariant 7: a raft id belongs to one data directory.
pub(crate) fn check_identity(world: &World, host: HostId, raft_id: u64) -> Result<(), String> {
    let other = world.hosts.iter().find(|other| {
        other.id != host && other.disk.as_ref().is_some_and(|disk| disk.raft_id == raft_id)
    });
    if other.is_some() || world.ledger.wiped_log(raft_id).is_some() {
        return Err(format!("invariant 7: raft id {raft_id:x} has two data directories"));
    }
    Ok(())
}
