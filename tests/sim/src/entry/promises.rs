//! Invariants 296 to 298, as far as they depend on time. They are judged by the hosts and the
//! network, and not by the reports in the state.

use super::{entry_addresses, entry_holder, is_entry_routed, link, tally_entry, zone};
use crate::event::HostId;
use crate::host::Process;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::Owner;
use crate::world::World;
use jaco_model::WallMs;
use jaco_queries::{EntryObstacle, entry_obstacle};
use jaco_raft_core::Role;
use std::net::IpAddr;

/// 3 s on the slowest clock, with a preemption.
const DOUBLE_MAX: Micros = 3_100 * MILLI;

/// The time without a new fault after which the address answers at the holder.
pub(super) const ANSWERS_WITHIN: Micros = 35 * SECOND;

/// The further time in which the holder corrects a late command of another node.
const CORRECTS_WITHIN: Micros = 120 * SECOND;

/// The time for which a node may act on the leader's confirmation: that of its way back.
const CONFIRMATION_AGE_MAX: Micros = 3 * SECOND;

/// A pause of up to this length is no fault.
const PREEMPTION_MAX: Micros = 50 * MILLI;

/// The recent past of a host's daemon.
#[derive(Debug, Default)]
pub(crate) struct Standing {
    /// The number of the daemon's start and the core's epoch, unless the daemon stands still.
    core: Option<(u64, u32)>,
    changed_at: Micros,
    /// The time for which it has run out of a leader's reach.
    leaderless_for: Micros,
    /// The time for which it has run while the committed state has named another holder.
    unnamed_for: Micros,
}

/// The time since the last fault, recovery or election.
#[derive(Debug, Default)]
pub(super) struct Calm {
    pub(super) since: Micros,
    watched_at: Micros,
    majority: Option<Majority>,
    holder: Option<HostId>,
    /// Time alone may move the entry from this holder.
    is_provisional: bool,
}

/// A leader, and the running hosts that it exchanges messages with. Most voters are among them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Majority {
    term: u64,
    hosts: Vec<HostId>,
}

pub(super) fn end_calm(world: &mut World) {
    if let Some(scenario) = &mut world.entry {
        scenario.calm.since = world.now;
    }
}

pub(super) fn watch_entry(world: &mut World) {
    let majority = majority(world);
    let holder = entry_holder(world);
    let is_provisional = is_holder_provisional(world);
    let Some(scenario) = &mut world.entry else { return };
    let next = Calm {
        since: scenario.calm.since,
        watched_at: world.now,
        majority: majority.clone(),
        holder,
        is_provisional,
    };
    let last = std::mem::replace(&mut scenario.calm, next);
    let has_moved = last.holder != holder;
    scenario.tally.n_moves += u64::from(has_moved);
    let hosts = majority.as_ref().map_or(&[][..], |majority| &majority.hosts);
    update_standings(world, hosts, world.now - last.watched_at);
    let is_changing = world.requests.open().any(|request| request.owner == Owner::Operator);
    let is_disturbed = is_changing || world.network.loss > 0 || world.network.slow > 0;
    if is_disturbed || last.majority != majority || has_moved && last.is_provisional {
        end_calm(world);
    }
    let single = check_single_holder(world);
    world.require(single.map_err(|what| format!("invariant 296: {what}")));
    if is_answer_due(world, hosts) {
        tally_entry(world, |tally| tally.n_due += 1);
        let moved = || Err(format!("the entry moves from {:?} to {holder:?}", last.holder));
        let answers = if has_moved { moved() } else { check_answers(world, hosts, true) };
        world.require(answers.map_err(|what| format!("invariant 297: {what}")));
    }
}

fn update_standings(world: &mut World, majority: &[HostId], elapsed: Micros) {
    let holder = entry_holder(world);
    for host in world.host_ids() {
        let incarnation = world.host(host).incarnation;
        let core = awake(world, host).map(|process| (incarnation, process.cores.entry.epoch));
        let standing = &mut world.hosts[host.0].standing;
        if core.is_some() {
            standing.leaderless_for += elapsed;
            standing.unnamed_for += elapsed;
        }
        if majority.contains(&host) {
            standing.leaderless_for = 0;
        }
        if holder == Some(host) {
            standing.unnamed_for = 0;
        }
        if standing.core != core {
            standing.core = core;
            standing.changed_at = world.now;
            end_calm(world);
        }
    }
}

fn awake(world: &World, host: HostId) -> Option<&Process> {
    let this = world.host(host);
    if this.paused_until.is_some_and(|until| until > world.now + PREEMPTION_MAX) {
        return None;
    }
    this.running()
}

fn majority(world: &World) -> Option<Majority> {
    let voters = &world.ledger.members().voters;
    let led_by = |leader: HostId| {
        let status = awake(world, leader)?.cores.raft.core.status();
        if status.role != Role::Leader {
            return None;
        }
        let mut hosts = world.host_ids();
        hosts.retain(|&host| {
            awake(world, host).is_some()
                && world.reaches(leader, host)
                && world.reaches(host, leader)
        });
        let processes = hosts.iter().filter_map(|host| awake(world, *host));
        let n_voters = processes.filter(|process| voters.contains(&process.raft_id)).count();
        (n_voters > voters.len() / 2).then_some(Majority { term: status.term, hosts })
    };
    world.host_ids().into_iter().filter_map(led_by).max_by_key(|majority| majority.term)
}

/// The voter of two nodes gives the entry back, and a node that has flapped, failed or a broken
/// path keeps it only while the others have too.
fn is_holder_provisional(world: &World) -> bool {
    let state = &world.ledger.newest;
    state.entry_holder().is_some_and(|holder| {
        let obstacle = entry_obstacle(state, holder, WallMs(world.true_time()));
        state.nodes.len() == 2 && holder.voter
            || matches!(
                obstacle,
                Some(EntryObstacle::Flapping | EntryObstacle::Failed | EntryObstacle::BrokenPath)
            )
    })
}

fn check_single_holder(world: &mut World) -> Result<(), String> {
    if is_entry_routed(world) {
        return Ok(());
    }
    for one in world.host_ids() {
        for (address, one_since) in attended_addresses(world, one) {
            for other in link::neighbours(world, one) {
                let theirs = attended_addresses(world, other);
                let Some((_, other_since)) = theirs.iter().find(|(own, _)| *own == address) else {
                    continue;
                };
                tally_entry(world, |tally| tally.n_double_holders += 1);
                if world.now > one_since.max(*other_since) + DOUBLE_MAX {
                    return Err(format!("{one} and {other} both keep {address}"));
                }
            }
        }
    }
    Ok(())
}

/// Returns the addresses of a host whose daemon runs, each with the time since which it has
/// listened for that address on its present link.
fn attended_addresses(world: &World, host: HostId) -> Vec<(IpAddr, Micros)> {
    let this = world.host(host);
    if this.standing.core.is_none() {
        return Vec::new();
    }
    let changed_at = this.standing.changed_at.max(this.port.changed_at);
    let addresses = this.port.addresses.iter();
    addresses.map(|(address, assigned)| (*address, assigned.since.max(changed_at))).collect()
}

/// Returns true if the conditions of invariant 297 have held for long enough.
fn is_answer_due(world: &World, majority: &[HostId]) -> bool {
    let Some(scenario) = &world.entry else { return false };
    let addresses = entry_addresses(world);
    let has_stranger = world.link.stranger.is_some_and(|(taken, _)| addresses.contains(&taken));
    world.now >= scenario.calm.since + ANSWERS_WITHIN
        && !addresses.is_empty()
        && !has_stranger
        && world.now >= world.commands.slow_until + ANSWERS_WITHIN
        && is_clearly_divided(world, majority)
        && majority.iter().any(|host| can_hold(world, *host))
}

/// Returns true if the hosts of the majority reach each other, and no other host reaches or is
/// reached by them. A node in between is up for some of its observers.
fn is_clearly_divided(world: &World, majority: &[HostId]) -> bool {
    let mut running = world.host_ids();
    running.retain(|host| awake(world, *host).is_some());
    majority.iter().all(|&inner| {
        running.iter().all(|&other| {
            let is_inner = majority.contains(&other);
            world.reaches(inner, other) == is_inner && world.reaches(other, inner) == is_inner
        })
    })
}

fn can_hold(world: &World, host: HostId) -> bool {
    let state = &world.ledger.newest;
    let this = world.host(host);
    let node = this.node.as_ref().and_then(|node| state.nodes.get(node));
    let (Some(node), Some(settings)) = (node, state.entry_settings()) else { return false };
    let record = state.entry_nodes.get(&node.id);
    let has_failed = record.is_some_and(|record| record.failed_at.is_some());
    settings.lists(&node.name)
        && node.drain.is_none()
        && !this.port.is_unplugged
        && !world.commands.refused.contains(&host)
        && !has_failed
}

/// Checks that the holder is one of `hosts`, and that only it has the addresses and gets the
/// visitor's packets.
fn check_answers(
    world: &World,
    hosts: &[HostId],
    excuses_late_command: bool,
) -> Result<(), String> {
    let addresses = entry_addresses(world);
    let holder = entry_holder(world);
    for &host in hosts.iter().filter(|host| Some(**host) != holder) {
        if let Some(address) = world.host(host).port.addresses.keys().next() {
            return Err(format!("{host} has {address}, and the holder is {holder:?}"));
        }
    }
    let Some(holder) = holder.filter(|holder| hosts.contains(holder)) else {
        let lost = format!("the holder is {holder:?}, and the leader reaches {hosts:?}");
        return if addresses.is_empty() { Ok(()) } else { Err(lost) };
    };
    let held = Vec::from_iter(world.host(holder).port.addresses.keys().copied());
    if held != addresses {
        return Err(format!("the holder {holder} has {held:?}, and not {addresses:?}"));
    }
    let is_correcting = excuses_late_command
        && world
            .commands
            .late_at
            .is_some_and(|at| world.now < at + CORRECTS_WITHIN + ANSWERS_WITHIN);
    if is_correcting || !link::is_beside_visitor(world, holder) {
        return Ok(());
    }
    match addresses.iter().find(|address| world.link.next_hops.get(*address) != Some(&holder)) {
        Some(address) => Err(format!("packets for {address} do not go to the holder {holder}")),
        None => Ok(()),
    }
}

/// Checks the entry of a cluster without faults.
pub(crate) fn check_entry_settled(world: &World) -> Result<(), String> {
    if world.entry.is_none() {
        return Ok(());
    }
    if world.ledger.newest.entry_settings().is_some() && entry_holder(world).is_none() {
        return Err("the entry has no holder".to_owned());
    }
    check_answers(world, &world.host_ids(), false)?;
    zone::check_names_settled(world)
}

/// Invariant 298.
pub(super) fn check_has_leader(world: &mut World, host: HostId, deed: &str) {
    let has_leader = majority(world).is_some_and(|majority| majority.hosts.contains(&host));
    if !has_leader && world.host(host).standing.leaderless_for > CONFIRMATION_AGE_MAX {
        world.violate(format!("invariant 298: {host} {deed} without a leader"));
    }
}

/// Invariant 298: a node that returns has a leader before it has the log.
pub(super) fn check_is_named(world: &mut World, host: HostId) {
    let is_named = entry_holder(world) == Some(host);
    if !is_named && world.host(host).standing.unnamed_for > CONFIRMATION_AGE_MAX {
        world.violate(format!("invariant 298: {host} runs its command, and is not the holder"));
    }
}
