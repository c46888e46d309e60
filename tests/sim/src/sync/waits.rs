//! Invariants 330 and 331: JACO neither holds up nor stops a database that could go on.

use super::postgres::Postgres;
use super::{Trouble, database, has_trouble, server_on};
use crate::engine::Mode;
use crate::event::HostId;
use crate::host::Host;
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;

const WAIT_MAX: Micros = 10 * SECOND;

/// A stream without faults answers each beat and each commit within this time.
const ANSWER_TIME: Micros = 2 * SECOND;

/// The time from a lease's stop signal to its kill.
const STOP_TO_KILL: Micros = 5 * SECOND;

/// A node that reaches a majority has renewed its lease within this time, an election included.
const RENEWAL_TIME: Micros = 15 * SECOND;

/// The times since which the conditions of both invariants hold.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The last time at which the source or the majority did not work.
    hindered_at: Micros,
    /// The times at which the first and the last beat were sent that were answered without a break.
    confirmed: (Micros, Micros),
}

/// Tracks that a standby with a point has answered a beat from `sent_at`.
pub(crate) fn note_confirmation(world: &mut World, sent_at: Micros) {
    let Some(scenario) = &mut world.sync else { return };
    let (first, last) = &mut scenario.waits.confirmed;
    if sent_at > *last + ANSWER_TIME {
        *first = sent_at;
    }
    *last = sent_at;
}

pub(super) fn check_waits(world: &mut World) {
    let can_commit = primary_server(world).is_some_and(|server| works_with_majority(world, server));
    if !can_commit && let Some(scenario) = &mut world.sync {
        scenario.waits.hindered_at = world.now;
    }
    let (Some(scenario), Some(server)) = (&world.sync, primary_server(world)) else { return };
    let waited = longest_wait(world).min(world.now - scenario.waits.hindered_at);
    if waited > WAIT_MAX {
        return world.violate(format!("invariant 330: a commit has waited {} ms", waited / MILLI));
    }
    world.require(check_lease(world, &scenario.waits, server));
}

/// Invariant 331.
fn check_lease(world: &World, waits: &Waits, server: &Postgres) -> Result<(), String> {
    let host = world.host(server.site.host);
    let state = host.running().and_then(|process| process.published.as_ref());
    let (first, last) = waits.confirmed;
    let is_confirmed = first + ANSWER_TIME < last && world.now < last + ANSWER_TIME;
    let kill_at = host.kill_list.get(&server.container);
    if is_confirmed
        && state.is_some_and(|state| state.is_in_sync(&database(world)))
        && kill_at.is_some_and(|kill_at| *kill_at <= world.now + STOP_TO_KILL)
    {
        return Err(format!(
            "invariant 331: the lease of {} ends while its standby confirms",
            host.id
        ));
    }
    Ok(())
}

/// Invariant 331, for a host that stops a container because its lease has expired.
pub(crate) fn check_expiry(world: &mut World, host: HostId) {
    let (Some(scenario), Some(server)) = (&world.sync, primary_server(world)) else { return };
    if server.site.host == host && world.now > scenario.waits.hindered_at + RENEWAL_TIME {
        world.violate(format!("invariant 331: the lease of {host} ends while it has a majority"));
    }
}

/// Fails unless commits wait for the standby, and get their answers.
pub(super) fn check_commits_flow(world: &World) -> Result<(), String> {
    let do_wait = primary_server(world).is_some_and(|server| server.do_commits_wait(world.now));
    let confirmed_at = world.sync.as_ref().map_or(0, |scenario| scenario.waits.confirmed.1);
    if !do_wait || longest_wait(world).max(world.now - confirmed_at) > ANSWER_TIME {
        return Err("the standby does not confirm the commits".to_owned());
    }
    Ok(())
}

/// Returns the age of the primary's oldest commit without an answer.
pub(super) fn longest_wait(world: &World) -> Micros {
    primary_server(world).and_then(Postgres::waiting_since).map_or(0, |since| world.now - since)
}

pub(super) fn primary_server(world: &World) -> Option<&Postgres> {
    let primary = world.sync.as_ref()?.commits.primary.as_ref()?;
    server_on(world, primary.host).filter(|server| server.site == *primary)
}

fn works_with_majority(world: &World, server: &Postgres) -> bool {
    let source = world.host(server.site.host);
    let is_source_sound = is_sound(source)
        && source.engine.mode == Mode::Up
        && !source.engine.containers().any(|facts| facts.paused)
        && !has_trouble(world, source.id, Trouble::NoExec);
    let voters = world.ledger.members().voters;
    let helps = |host: &&Host| {
        host.running().is_some_and(|process| voters.contains(&process.raft_id))
            && is_sound(host)
            && host.lineage == source.lineage
            && are_linked(world, host.id, source.id)
    };
    let is_network_sound = world.network.loss == 0 && world.network.slow == 0;
    is_source_sound
        && is_network_sound
        && 2 * world.hosts.iter().filter(helps).count() > voters.len()
}

fn is_sound(host: &Host) -> bool {
    host.process.is_some() && host.paused_until.is_none() && !host.is_slow && !host.is_disk_full()
}

fn are_linked(world: &World, one: HostId, other: HostId) -> bool {
    world.reaches(one, other) && world.reaches(other, one)
}
