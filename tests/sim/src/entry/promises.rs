//! Invariants 296 to 298, as far as they depend on time. They are judged by the hosts and the
//! network, and not by the reports in the state.

use crate::event::HostId;
use crate::host::Process;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::Owner;
use crate::world::World;
use jaco_model::WallMs;
use jaco_raft_core::Role;
use jaco_state::EntryObstacle;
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

impl World {
    pub(super) fn end_calm(&mut self) {
        if let Some(scenario) = &mut self.entry {
            scenario.calm.since = self.now;
        }
    }

    pub(super) fn watch_entry(&mut self) {
        let majority = self.majority();
        let holder = self.entry_holder();
        let is_provisional = self.is_holder_provisional();
        let Some(scenario) = &mut self.entry else { return };
        let next = Calm {
            since: scenario.calm.since,
            watched_at: self.now,
            majority: majority.clone(),
            holder,
            is_provisional,
        };
        let last = std::mem::replace(&mut scenario.calm, next);
        let has_moved = last.holder != holder;
        scenario.tally.n_moves += u64::from(has_moved);
        let hosts = majority.as_ref().map_or(&[][..], |majority| &majority.hosts);
        self.update_standings(hosts, self.now - last.watched_at);
        let is_changing = self.requests.open().any(|request| request.owner == Owner::Operator);
        let is_disturbed = is_changing || self.network.loss > 0 || self.network.slow > 0;
        if is_disturbed || last.majority != majority || has_moved && last.is_provisional {
            self.end_calm();
        }
        let single = self.check_single_holder();
        self.require(single.map_err(|what| format!("invariant 296: {what}")));
        if self.is_answer_due(hosts) {
            self.tally_entry(|tally| tally.n_due += 1);
            let moved = || Err(format!("the entry moves from {:?} to {holder:?}", last.holder));
            let answers = if has_moved { moved() } else { self.check_answers(hosts, true) };
            self.require(answers.map_err(|what| format!("invariant 297: {what}")));
        }
    }

    fn update_standings(&mut self, majority: &[HostId], elapsed: Micros) {
        let holder = self.entry_holder();
        for host in self.all() {
            let incarnation = self.host(host).incarnation;
            let core = self.awake(host).map(|process| (incarnation, process.cores.entry.epoch));
            let standing = &mut self.hosts[host.0].standing;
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
                standing.changed_at = self.now;
                self.end_calm();
            }
        }
    }

    fn awake(&self, host: HostId) -> Option<&Process> {
        let this = self.host(host);
        if this.paused_until.is_some_and(|until| until > self.now + PREEMPTION_MAX) {
            return None;
        }
        this.running()
    }

    fn majority(&self) -> Option<Majority> {
        let voters = &self.ledger.members().voters;
        let led_by = |leader: HostId| {
            let status = self.awake(leader)?.cores.raft.core.status();
            if status.role != Role::Leader {
                return None;
            }
            let mut hosts = self.all();
            hosts.retain(|&host| {
                self.awake(host).is_some()
                    && self.reaches(leader, host)
                    && self.reaches(host, leader)
            });
            let processes = hosts.iter().filter_map(|host| self.awake(*host));
            let n_voters = processes.filter(|process| voters.contains(&process.raft_id)).count();
            (n_voters > voters.len() / 2).then_some(Majority { term: status.term, hosts })
        };
        self.all().into_iter().filter_map(led_by).max_by_key(|majority| majority.term)
    }

    /// The voter of two nodes gives the entry back, and a node that has flapped or failed keeps it
    /// only while the others have too.
    fn is_holder_provisional(&self) -> bool {
        let state = &self.ledger.newest;
        state.entry_holder().is_some_and(|holder| {
            let obstacle = state.entry_obstacle(holder, WallMs(self.true_time()));
            state.nodes.len() == 2 && holder.voter
                || matches!(obstacle, Some(EntryObstacle::Flapping | EntryObstacle::Failed))
        })
    }

    fn check_single_holder(&mut self) -> Result<(), String> {
        if self.is_entry_routed() {
            return Ok(());
        }
        for one in self.all() {
            for (address, one_since) in self.attended_addresses(one) {
                for other in self.neighbours(one) {
                    let theirs = self.attended_addresses(other);
                    let Some((_, other_since)) = theirs.iter().find(|(own, _)| *own == address)
                    else {
                        continue;
                    };
                    self.tally_entry(|tally| tally.n_double_holders += 1);
                    if self.now > one_since.max(*other_since) + DOUBLE_MAX {
                        return Err(format!("{one} and {other} both keep {address}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the addresses of a host whose daemon runs, each with the time since which it has
    /// listened for that address on its present link.
    fn attended_addresses(&self, host: HostId) -> Vec<(IpAddr, Micros)> {
        let this = self.host(host);
        if this.standing.core.is_none() {
            return Vec::new();
        }
        let changed_at = this.standing.changed_at.max(this.port.changed_at);
        let addresses = this.port.addresses.iter();
        addresses.map(|(address, assigned)| (*address, assigned.since.max(changed_at))).collect()
    }

    /// Returns true if the conditions of invariant 297 have held for long enough.
    fn is_answer_due(&self, majority: &[HostId]) -> bool {
        let Some(scenario) = &self.entry else { return false };
        let addresses = self.entry_addresses();
        let has_stranger = self.link.stranger.is_some_and(|(taken, _)| addresses.contains(&taken));
        self.now >= scenario.calm.since + ANSWERS_WITHIN
            && !addresses.is_empty()
            && !has_stranger
            && self.now >= self.commands.slow_until + ANSWERS_WITHIN
            && self.is_clearly_divided(majority)
            && majority.iter().any(|host| self.can_hold(*host))
    }

    /// Returns true if the hosts of the majority reach each other, and no other host reaches or is
    /// reached by them. A node in between is up for some of its observers.
    fn is_clearly_divided(&self, majority: &[HostId]) -> bool {
        let mut running = self.all();
        running.retain(|host| self.awake(*host).is_some());
        majority.iter().all(|&inner| {
            running.iter().all(|&other| {
                let is_inner = majority.contains(&other);
                self.reaches(inner, other) == is_inner && self.reaches(other, inner) == is_inner
            })
        })
    }

    fn can_hold(&self, host: HostId) -> bool {
        let state = &self.ledger.newest;
        let this = self.host(host);
        let node = this.node.as_ref().and_then(|node| state.nodes.get(node));
        let (Some(node), Some(settings)) = (node, state.entry_settings()) else { return false };
        let record = state.entry_nodes.get(&node.id);
        let has_failed = record.is_some_and(|record| record.failed_at.is_some());
        settings.lists(&node.name)
            && node.drain.is_none()
            && !this.port.is_unplugged
            && !self.commands.refused.contains(&host)
            && !has_failed
    }

    /// Checks that the holder is one of `hosts`, and that only it has the addresses and gets the
    /// visitor's packets.
    fn check_answers(&self, hosts: &[HostId], excuses_late_command: bool) -> Result<(), String> {
        let addresses = self.entry_addresses();
        let holder = self.entry_holder();
        for &host in hosts.iter().filter(|host| Some(**host) != holder) {
            if let Some(address) = self.host(host).port.addresses.keys().next() {
                return Err(format!("{host} has {address}, and the holder is {holder:?}"));
            }
        }
        let Some(holder) = holder.filter(|holder| hosts.contains(holder)) else {
            let lost = format!("the holder is {holder:?}, and the leader reaches {hosts:?}");
            return if addresses.is_empty() { Ok(()) } else { Err(lost) };
        };
        let held = Vec::from_iter(self.host(holder).port.addresses.keys().copied());
        if held != addresses {
            return Err(format!("the holder {holder} has {held:?}, and not {addresses:?}"));
        }
        let is_correcting = excuses_late_command
            && self
                .commands
                .late_at
                .is_some_and(|at| self.now < at + CORRECTS_WITHIN + ANSWERS_WITHIN);
        if is_correcting || !self.is_beside_visitor(holder) {
            return Ok(());
        }
        match addresses.iter().find(|address| self.link.next_hops.get(*address) != Some(&holder)) {
            Some(address) => Err(format!("packets for {address} do not go to the holder {holder}")),
            None => Ok(()),
        }
    }

    /// Checks the entry of a cluster without faults.
    pub(crate) fn check_entry_settled(&self) -> Result<(), String> {
        if self.entry.is_none() {
            return Ok(());
        }
        if self.ledger.newest.entry_settings().is_some() && self.entry_holder().is_none() {
            return Err("the entry has no holder".to_owned());
        }
        self.check_answers(&self.all(), false)?;
        self.check_names_settled()
    }

    /// Invariant 298.
    pub(super) fn check_has_leader(&mut self, host: HostId, deed: &str) {
        let has_leader = self.majority().is_some_and(|majority| majority.hosts.contains(&host));
        if !has_leader && self.host(host).standing.leaderless_for > CONFIRMATION_AGE_MAX {
            self.violate(format!("invariant 298: {host} {deed} without a leader"));
        }
    }

    /// Invariant 298: a node that returns has a leader before it has the log.
    pub(super) fn check_is_named(&mut self, host: HostId) {
        let is_named = self.entry_holder() == Some(host);
        if !is_named && self.host(host).standing.unnamed_for > CONFIRMATION_AGE_MAX {
            self.violate(format!("invariant 298: {host} runs its command, and is not the holder"));
        }
    }
}
