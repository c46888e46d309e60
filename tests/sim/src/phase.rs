//! The phases of a run: setup, fault injection, and healing until the cluster converges.

use crate::backups::{advance_backups, advance_local_backups, advance_retired_volumes};
use crate::check::{self, check_acknowledged_writes, check_truth, check_voters, check_words};
use crate::client::{self, touch};
use crate::disk::Disk;
use crate::entry::advance_entry;
use crate::event::{EngineTransition, Event, HostId};
use crate::follows::advance_follows;
use crate::hopeless::end_hopeless_processes;
use crate::host::{Host, Membership, Process};
use crate::moves::{self, advance_moves};
use crate::networks::advance_networks;
use crate::plan::NetworkConditions;
use crate::queue::{MILLI, Micros, SECOND};
use crate::rekeys::advance_rekeys;
use crate::requests::{Owner, RequestKind, start_request};
use crate::rescue::{advance_rescue, check_rescue};
use crate::schedules::advance_schedules;
use crate::sites::{self, advance_sites};
use crate::stalls::advance_stalls;
use crate::standbys::{self, advance_standbys};
use crate::sync::advance_sync;
use crate::undos::{self, advance_undos};
use crate::unfit::advance_unfit;
use crate::work::advance_work;
use crate::world::alerts::check_alerts;
use crate::world::health::watch_health;
use crate::world::{World, proxy_driver};
use crate::{admin, data_moves};
use jaco_raft_core::Role;

const TICK_INTERVAL: Micros = 250 * MILLI;
/// Maximum duration of the setup phase.
const SETUP_MAX: Micros = 40 * SECOND;
/// Clients keep sending for this long after the faults end.
const CLIENTS_LINGER: Micros = 3 * SECOND;
/// Maximum time for which the voter count may be wrong while membership is stable.
const VOTERS_MAX: Micros = 60 * SECOND;
/// Time after healing at which the operator helps stranded nodes. It allows for the three silent
/// rounds of discovery that precede a removal check.
const STRANDED_AFTER: Micros = 25 * SECOND;
/// Timeout for a healed cluster to converge.
const HEAL_MAX: Micros = 120 * SECOND;
/// Further time for each schedule to succeed again.
const NEXT_TIME_MAX: Micros = 70 * SECOND;
/// Further time until the leader next tries a name of the entry that has failed or was foreign.
const NAMES_RETRY_MAX: Micros = 300 * SECOND;
/// Further time for an order of a certificate that has failed.
const ORDER_RETRY_MAX: Micros = 1_000 * SECOND;
/// Further time for which a standby that was often slow must keep up before its group enters sync.
const KEEP_UP_MAX: Micros = 300 * SECOND;
/// Further time for two deploys and an undo.
const LAST_UNDO_MAX: Micros = 120 * SECOND;
/// Further time for which a path stays listed that has broken again and again.
const FLAPPING_PATH_MAX: Micros = 480 * SECOND;

/// The current phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Spare hosts join, without faults.
    Setup,
    /// Faults happen.
    Chaos,
    /// No more faults.
    Heal {
        since: Micros,
        /// True while clients still start requests.
        clients: bool,
        /// True once a write through every node has been started.
        probed: bool,
    },
    /// The cluster has converged.
    Over,
}

/// Begins the run.
pub(crate) fn begin(world: &mut World) {
    let hosts: Vec<HostId> = world.hosts.iter().map(|host| host.id).collect();
    for host in &hosts {
        let delay = world.random.between(0, 200 * MILLI);
        world.boot_after(*host, delay);
    }
    for client in 0..world.plan.clients {
        let delay = world.random.between(500 * MILLI, 2 * SECOND);
        world.after(delay, Event::Client(client));
    }
    if world.plan.grows_first {
        let spares = spares(world);
        for host in spares {
            admin::begin_join(world, vec![host]);
        }
    } else {
        begin_chaos(world);
    }
    world.after(TICK_INTERVAL, Event::Tick);
}

/// Hosts in no cluster.
pub(crate) fn spares(world: &World) -> Vec<HostId> {
    let spare = world.hosts.iter().filter(|host| host.membership == Membership::Spare);
    spare.map(|host| host.id).collect()
}

fn begin_chaos(world: &mut World) {
    world.phase = Phase::Chaos;
    world.network = world.plan.network.clone();
    let chaos = world.plan.chaos;
    world.chaos_ends = world.now + chaos;
    world.after(world.plan.first_fault, Event::Fault);
}

pub(crate) fn tick(world: &mut World) {
    world.after(TICK_INTERVAL, Event::Tick);
    world.run_watchdogs();
    proxy_driver::advance_proxies(world);
    advance_rescue(world);
    advance_schedules(world);
    advance_backups(world);
    watch_health(world);
    advance_unfit(world);
    advance_follows(world);
    check::advance_one_shot(world);
    advance_work(world);
    advance_moves(world);
    advance_rekeys(world);
    advance_standbys(world);
    advance_sites(world);
    advance_sync(world);
    advance_entry(world);
    advance_networks(world);
    advance_stalls(world);
    advance_undos(world);
    advance_local_backups(world);
    advance_retired_volumes(world);
    check_words(world);
    let has_writers = world.moves.is_some()
        || world.standbys.is_some()
        || world.sites.is_some()
        || world.sync.is_some()
        || world.undos.is_some();
    let has_own_work = world.schedules.is_some()
        || world.work.is_some()
        || world.entry.is_some()
        || world.networks.is_some()
        || world.stalls.is_some();
    if !has_own_work && !has_writers {
        data_moves::move_data(world);
        end_hopeless_processes(world);
        check_truth(world);
    }
    match world.phase {
        Phase::Setup => {
            let all_in = world.hosts.iter().all(|host| host.membership == Membership::Member);
            if (all_in && check_voters(world).is_ok()) || world.now > SETUP_MAX {
                begin_chaos(world);
            }
        }
        Phase::Chaos if world.now >= world.chaos_ends => heal(world),
        Phase::Heal { since, clients, probed } => tick_healing(world, since, clients, probed),
        Phase::Chaos | Phase::Over => {}
    }
}

/// Ends all faults.
fn heal(world: &mut World) {
    world.trace.note(world.now, &[8], || "all faults end");
    let history = client::check_history(world);
    world.require(history);
    world.phase = Phase::Heal { since: world.now, clients: true, probed: false };
    world.network = NetworkConditions::healthy();
    world.cuts.clear();
    world.outage = None;
    world.plan.engine_faults = 0;
    world.set_clocks_right();
    for host in world.hosts.iter().map(|host| host.id).collect::<Vec<_>>() {
        let now = world.now;
        let this = world.host_mut(host);
        this.is_slow = false;
        if let Some(Disk { is_full, fails_once, .. }) = &mut this.disk {
            (*is_full, *fails_once) = (false, false);
        }
        if this.paused_until.is_some() {
            this.paused_until = Some(now);
            world.after(0, Event::Resume(host));
        }
        if world.dead_engine != Some(host) {
            world.schedule_transition(host, 0, EngineTransition::Up);
        }
    }
}

fn tick_healing(world: &mut World, since: Micros, clients: bool, probed: bool) {
    let time = world.now - since;
    if time > STRANDED_AFTER && world.rescue.is_none() {
        reset_removed(world);
        rescue_stranded(world);
    }
    if let Some(host) = world.dead_engine {
        world.phase = Phase::Heal { since, clients: time <= CLIENTS_LINGER, probed };
        return await_evacuation(world, host, time);
    }
    note_membership(world);
    if world.now - world.stable_since.max(since) > VOTERS_MAX {
        let check = check_voters(world);
        world.require(check.map_err(|what| format!("invariant 8: after 60 s {what}")));
    }
    if clients && time > CLIENTS_LINGER {
        world.phase = Phase::Heal { since, clients: false, probed };
    }
    let waits = world.requests.open().next().map(|request| format!("{:?} waits", request.owner));
    let state = match waits {
        Some(waits) => Err(waits),
        None if clients => Err("clients go on".to_owned()),
        None if !probed => {
            world.phase = Phase::Heal { since, clients, probed: true };
            admin::end_drains(world);
            probe(world);
            Err("probing writes begin".to_owned())
        }
        None => check::settled_but_for_paths(world),
    };
    let is_rate_limited = state.is_ok() && world.alerts.is_at_rate_limit(world.now);
    let state = state.and_then(|()| check_alerts(world));
    if state.is_ok() {
        world.path_awaited_at = world.now;
    }
    let unsettled_for =
        if is_rate_limited { 0 } else { world.now - world.path_awaited_at.max(since) };
    match state.and_then(|()| check::check_paths_cleared(&world.ledger.newest)) {
        Ok(()) => {
            let rescue = world.rescue.as_ref().map(|rescue| check_rescue(world, rescue));
            let writes = rescue.unwrap_or_else(|| check_acknowledged_writes(world));
            world.require(writes);
            moves::check_copies_at_end(world);
            standbys::check_writes_listed(world);
            sites::check_nothing_lost(world);
            undos::check_rows_kept(world);
            world.phase = Phase::Over;
        }
        Err(what) if is_overdue(time, unsettled_for, heal_max(world)) => {
            let seconds = time / SECOND;
            world.violate(format!("invariant 26: {seconds} s after the last fault, {what}"));
        }
        Err(_) => {}
    }
}

/// Only the waits for a listed path and for the rate limit of alerts get the further time. All else
/// must settle within `limit` while the path is listed, and again after it is cleared, when replicas
/// move back.
fn is_overdue(since_faults: Micros, unsettled_for: Micros, limit: Micros) -> bool {
    unsettled_for > limit || since_faults > limit + FLAPPING_PATH_MAX
}

fn heal_max(world: &World) -> Micros {
    match (&world.schedules, &world.entry) {
        (Some(_), _) => HEAL_MAX + NEXT_TIME_MAX,
        (_, Some(_)) => HEAL_MAX + NAMES_RETRY_MAX,
        (None, None) if world.rekeys.is_some() => HEAL_MAX + ORDER_RETRY_MAX,
        (None, None) if world.sync.is_some() => HEAL_MAX + KEEP_UP_MAX,
        (None, None) if world.undos.is_some() => HEAL_MAX + LAST_UNDO_MAX,
        (None, None) => HEAL_MAX,
    }
}

/// Starts a dead engine once its replicas have left. The time for healing begins then.
fn await_evacuation(world: &mut World, host: HostId, time: Micros) {
    match world.host(host).check_evacuated(&world.ledger.newest) {
        Ok(()) => {
            world.dead_engine = None;
            world.schedule_transition(host, 0, EngineTransition::Up);
            world.phase = Phase::Heal { since: world.now, clients: false, probed: false };
        }
        Err(what) if time > HEAL_MAX => world.violate(format!("invariant 132: {what}")),
        Err(_) => {}
    }
}

/// Lets the faults go on for at least a random number of seconds.
pub(crate) fn prolong_chaos(world: &mut World, least: u64, most: u64) {
    world.chaos_ends = world.chaos_ends.max(world.now + world.random.between(least, most) * SECOND);
}

/// Resets the removed nodes that cannot find out, because too few of their peers are left.
fn reset_removed(world: &mut World) {
    for host in check::stale_members(world) {
        world.stranded += 1;
        world.removed(world.host(host).current_incarnation());
    }
}

/// Rejoins stranded members. A member that was down while the others got new raft IDs does not
/// recognize the leader, so its transport rejects the leader's messages.
fn rescue_stranded(world: &mut World) {
    let leads = |process: &&Process| process.cores.raft.core.status().role == Role::Leader;
    let leader = world.hosts.iter().filter_map(Host::running).filter(leads);
    let Some(leader) = leader.max_by_key(|process| process.cores.raft.core.status().term) else {
        return;
    };
    let (node, raft_id) = (leader.me.clone(), leader.raft_id);
    let is_stranded = |host: &&Host| {
        host.running()
            .is_some_and(|process| process.me != node && process.peers.get(&node) != Some(&raft_id))
    };
    let stranded: Vec<HostId> = world.hosts.iter().filter(is_stranded).map(|h| h.id).collect();
    for host in stranded {
        let at = world.now;
        world.trace.note(at, &[12, host.number()], || format!("{host} is stranded"));
        world.stranded += 1;
        admin::wipe(world, host);
    }
}

/// A write from every node must succeed.
fn probe(world: &mut World) {
    let members = world.hosts.iter().filter(|host| host.membership == Membership::Member);
    let members: Vec<HostId> = members.map(|host| host.id).collect();
    for host in members {
        start_request(world, Owner::Probe(host), RequestKind::Command(touch()), Some(host));
    }
}

/// Records the last time that a member joined, left or changed its raft ID.
fn note_membership(world: &mut World) {
    let nodes = world.ledger.newest.nodes.values();
    let ids: Vec<u64> = nodes.map(|node| node.raft_id).collect();
    if ids != world.last_members {
        world.last_members = ids;
        world.stable_since = world.now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_path_gets_further_time() {
        for (since_faults, unsettled_for, expected) in [
            (120, 120, false),
            (121, 121, true),
            (500, 20, false),
            (500, 121, true),
            (601, 0, true),
        ] {
            let found = is_overdue(since_faults * SECOND, unsettled_for * SECOND, HEAL_MAX);
            assert_eq!(found, expected, "{since_faults} s, {unsettled_for} s");
        }
    }
}
