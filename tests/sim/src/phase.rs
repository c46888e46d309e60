//! The phases of a run: setup, fault injection, and healing until the cluster converges.

use crate::client::touch;
use crate::disk::Disk;
use crate::event::{EngineTransition, Event, HostId};
use crate::host::{Host, Membership, Process};
use crate::plan::NetworkConditions;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::{Owner, RequestKind};
use crate::world::World;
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

impl World {
    /// Begins the run.
    pub(crate) fn begin(&mut self) {
        let hosts: Vec<HostId> = self.hosts.iter().map(|host| host.id).collect();
        for host in &hosts {
            let delay = self.random.between(0, 200 * MILLI);
            self.boot_after(*host, delay);
        }
        for client in 0..self.plan.clients {
            let delay = self.random.between(500 * MILLI, 2 * SECOND);
            self.after(delay, Event::Client(client));
        }
        if self.plan.grows_first {
            let spares = self.spares();
            for host in spares {
                self.begin_join(vec![host]);
            }
        } else {
            self.begin_chaos();
        }
        self.after(TICK_INTERVAL, Event::Tick);
    }

    /// Hosts in no cluster.
    pub(crate) fn spares(&self) -> Vec<HostId> {
        let spare = self.hosts.iter().filter(|host| host.membership == Membership::Spare);
        spare.map(|host| host.id).collect()
    }

    fn begin_chaos(&mut self) {
        self.phase = Phase::Chaos;
        self.network = self.plan.network.clone();
        let chaos = self.plan.chaos;
        self.chaos_ends = self.now + chaos;
        self.after(self.plan.first_fault, Event::Fault);
    }

    pub(crate) fn tick(&mut self) {
        self.after(TICK_INTERVAL, Event::Tick);
        self.run_watchdogs();
        self.advance_proxies();
        self.advance_rescue();
        self.advance_schedules();
        self.advance_backups();
        self.watch_health();
        self.advance_unfit();
        self.advance_follows();
        self.advance_one_shot();
        self.advance_work();
        self.advance_moves();
        self.advance_rekeys();
        self.advance_standbys();
        self.advance_entry();
        self.check_words();
        let has_writers = self.moves.is_some() || self.standbys.is_some();
        let has_own_work = self.schedules.is_some() || self.work.is_some() || self.entry.is_some();
        if !has_own_work && !has_writers {
            self.move_data();
            self.end_hopeless_processes();
            self.check_truth();
        }
        match self.phase {
            Phase::Setup => {
                let all_in = self.hosts.iter().all(|host| host.membership == Membership::Member);
                if (all_in && self.check_voters().is_ok()) || self.now > SETUP_MAX {
                    self.begin_chaos();
                }
            }
            Phase::Chaos if self.now >= self.chaos_ends => self.heal(),
            Phase::Heal { since, clients, probed } => self.tick_healing(since, clients, probed),
            Phase::Chaos | Phase::Over => {}
        }
    }

    /// Ends all faults.
    fn heal(&mut self) {
        self.trace.note(self.now, &[8], || "all faults end");
        let history = self.check_history();
        self.require(history);
        self.phase = Phase::Heal { since: self.now, clients: true, probed: false };
        self.network = NetworkConditions::healthy();
        self.cuts.clear();
        self.outage = None;
        self.plan.engine_faults = 0;
        self.set_clocks_right();
        for host in self.hosts.iter().map(|host| host.id).collect::<Vec<_>>() {
            let now = self.now;
            let this = self.host_mut(host);
            this.is_slow = false;
            if let Some(Disk { is_full, fails_once, .. }) = &mut this.disk {
                (*is_full, *fails_once) = (false, false);
            }
            if this.paused_until.is_some() {
                this.paused_until = Some(now);
                self.after(0, Event::Resume(host));
            }
            if self.dead_engine != Some(host) {
                self.schedule_transition(host, 0, EngineTransition::Up);
            }
        }
    }

    fn tick_healing(&mut self, since: Micros, clients: bool, probed: bool) {
        let time = self.now - since;
        if time > STRANDED_AFTER && self.rescue.is_none() {
            self.reset_removed();
            self.rescue_stranded();
        }
        if let Some(host) = self.dead_engine {
            self.phase = Phase::Heal { since, clients: time <= CLIENTS_LINGER, probed };
            return self.await_evacuation(host, time);
        }
        self.note_membership();
        if self.now - self.stable_since.max(since) > VOTERS_MAX {
            let check = self.check_voters();
            self.require(check.map_err(|what| format!("invariant 8: after 60 s {what}")));
        }
        if clients && time > CLIENTS_LINGER {
            self.phase = Phase::Heal { since, clients: false, probed };
        }
        let waits = self.requests.open().next().map(|request| format!("{:?} waits", request.owner));
        let state = match waits {
            Some(waits) => Err(waits),
            None if clients => Err("clients go on".to_owned()),
            None if !probed => {
                self.phase = Phase::Heal { since, clients, probed: true };
                self.end_drains();
                self.probe();
                Err("probing writes begin".to_owned())
            }
            None => self.settled().and_then(|()| self.check_alerts()),
        };
        match state {
            Ok(()) => {
                let rescue = self.rescue.as_ref().map(|rescue| self.check_rescue(rescue));
                let writes = rescue.unwrap_or_else(|| self.check_acknowledged_writes());
                self.require(writes);
                self.check_copies_at_end();
                self.check_writes_listed();
                self.phase = Phase::Over;
            }
            Err(what) if time > self.heal_max() => {
                let seconds = time / SECOND;
                self.violate(format!("invariant 26: {seconds} s after the last fault, {what}"));
            }
            Err(_) => {}
        }
    }

    fn heal_max(&self) -> Micros {
        match (&self.schedules, &self.entry) {
            (Some(_), _) => HEAL_MAX + NEXT_TIME_MAX,
            (_, Some(_)) => HEAL_MAX + NAMES_RETRY_MAX,
            (None, None) if self.rekeys.is_some() => HEAL_MAX + ORDER_RETRY_MAX,
            (None, None) => HEAL_MAX,
        }
    }

    /// Starts a dead engine once its replicas have left. The time for healing begins then.
    fn await_evacuation(&mut self, host: HostId, time: Micros) {
        match self.host(host).check_evacuated(&self.ledger.newest) {
            Ok(()) => {
                self.dead_engine = None;
                self.schedule_transition(host, 0, EngineTransition::Up);
                self.phase = Phase::Heal { since: self.now, clients: false, probed: false };
            }
            Err(what) if time > HEAL_MAX => self.violate(format!("invariant 132: {what}")),
            Err(_) => {}
        }
    }

    /// Lets the faults go on for at least a random number of seconds.
    pub(crate) fn prolong_chaos(&mut self, least: u64, most: u64) {
        self.chaos_ends = self.chaos_ends.max(self.now + self.random.between(least, most) * SECOND);
    }

    /// Resets the removed nodes that cannot find out, because too few of their peers are left.
    fn reset_removed(&mut self) {
        for host in self.stale_members() {
            self.stranded += 1;
            self.removed(self.host(host).current_incarnation());
        }
    }

    /// Rejoins stranded members. A member that was down while the others got new raft IDs does not
    /// recognize the leader, so its transport rejects the leader's messages.
    fn rescue_stranded(&mut self) {
        let leads = |process: &&Process| process.cores.raft.core.status().role == Role::Leader;
        let leader = self.hosts.iter().filter_map(Host::running).filter(leads);
        let Some(leader) = leader.max_by_key(|process| process.cores.raft.core.status().term)
        else {
            return;
        };
        let (node, raft_id) = (leader.me.clone(), leader.raft_id);
        let is_stranded = |host: &&Host| {
            host.running().is_some_and(|process| {
                process.me != node && process.peers.get(&node) != Some(&raft_id)
            })
        };
        let stranded: Vec<HostId> = self.hosts.iter().filter(is_stranded).map(|h| h.id).collect();
        for host in stranded {
            let at = self.now;
            self.trace.note(at, &[12, host.number()], || format!("{host} is stranded"));
            self.stranded += 1;
            self.wipe(host);
        }
    }

    /// A write from every node must succeed.
    fn probe(&mut self) {
        let members = self.hosts.iter().filter(|host| host.membership == Membership::Member);
        let members: Vec<HostId> = members.map(|host| host.id).collect();
        for host in members {
            self.start_request(Owner::Probe(host), RequestKind::Command(touch()), Some(host));
        }
    }

    /// Records the last time that a member joined, left or changed its raft ID.
    fn note_membership(&mut self) {
        let nodes = self.ledger.newest.nodes.values();
        let ids: Vec<u64> = nodes.map(|node| node.raft_id).collect();
        if ids != self.last_members {
            self.last_members = ids;
            self.stable_since = self.now;
        }
    }
}
