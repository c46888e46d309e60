//! The faults and the operator's changes that the entry meets, and their random order.
//!
//! Most last until [`Disturbance::Recovery`]. After some, nothing happens until invariant 297 is due.

use super::promises::ANSWERS_WITHIN;
use super::zone::NAME_LISTS;
use super::{ADDRESSES, set};
use crate::bug::Bug;
use crate::engine::Mode;
use crate::event::{EngineTransition, HostId};
use crate::phase::Phase;
use crate::plan::{Fault, NetworkConditions};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind};
use crate::world::World;
use jaco_entry_core::{Input, has_handed_over};
use jaco_model::WallMs;
use jaco_model::spec::EntrySettings;

/// The longest wait of a stop for the next holder.
const HAND_OVER_WITHIN: Micros = 2 * SECOND;

/// The time for which invariant 297 is watched, once it is due.
const WATCH_TIME: Micros = 4 * SECOND;

/// Something that happens to a host, or to the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disturbance {
    Usual(Fault),
    /// `systemctl stop`.
    Stop,
    /// kill -9, and nothing starts the daemon again.
    Kill,
    PowerCut,
    /// The power of so many other hosts is cut that the voters lose their majority.
    MajorityLoss,
    /// SIGSTOP of the daemon, often for longer than the address lasts.
    Hang,
    /// The whole machine stands still, with its clock.
    Freeze,
    /// The host reaches no other node, but stays on the link.
    CutOff,
    /// The host and some others are on the second side of the link. Often it is cut off too.
    Split,
    /// The link is whole again, and all hosts have their carrier.
    LinkRepair,
    CarrierLoss,
    /// A network manager removes the addresses that it does not know.
    Flush,
    /// A stranger takes the IPv4 address, or gives it up.
    Stranger,
    RefusedCommand,
    SlowCommands,
    ProviderErrors,
    ForeignRecord,
    NewAddress,
    NewNames,
    NewNodes,
    /// All hosts return, and all faults of the networks and of the commands end.
    Recovery,
}

/// All disturbances, with their weights when enabled.
const DISTURBANCES: [(Disturbance, u64); 31] = [
    (Disturbance::Usual(Fault::Crash), 5),
    (Disturbance::Usual(Fault::Stop), 4),
    (Disturbance::Usual(Fault::Pause), 3),
    (Disturbance::Usual(Fault::Reboot), 3),
    (Disturbance::Usual(Fault::CorePanic), 5),
    (Disturbance::Usual(Fault::Drain), 4),
    (Disturbance::Usual(Fault::Halves), 2),
    (Disturbance::Usual(Fault::Isolate), 2),
    (Disturbance::Usual(Fault::Bridge), 1),
    (Disturbance::Usual(Fault::HealNetwork), 3),
    (Disturbance::Usual(Fault::FlushFirewall), 1),
    (Disturbance::Stop, 4),
    (Disturbance::Kill, 4),
    (Disturbance::PowerCut, 5),
    (Disturbance::MajorityLoss, 2),
    (Disturbance::Hang, 3),
    (Disturbance::Freeze, 4),
    (Disturbance::CutOff, 6),
    (Disturbance::Split, 10),
    (Disturbance::LinkRepair, 2),
    (Disturbance::CarrierLoss, 4),
    (Disturbance::Flush, 3),
    (Disturbance::Stranger, 3),
    (Disturbance::RefusedCommand, 4),
    (Disturbance::SlowCommands, 3),
    (Disturbance::ProviderErrors, 3),
    (Disturbance::ForeignRecord, 3),
    (Disturbance::NewAddress, 3),
    (Disturbance::NewNames, 2),
    (Disturbance::NewNodes, 4),
    (Disturbance::Recovery, 12),
];

/// The draws of one seed.
#[derive(Debug)]
pub(super) struct Disturber {
    weights: [u64; DISTURBANCES.len()],
    n_left: u64,
    /// The time of the next disturbance, at the latest.
    next_at: Micros,
    /// The next disturbance, if it is not drawn.
    sequel: Option<Disturbance>,
}

impl Disturber {
    pub(super) fn new(bug: Option<Bug>, random: &mut Random) -> Disturber {
        let weights = DISTURBANCES.map(|(disturbance, weight)| match bug {
            Some(bug) => weight * u64::from(exposing(bug).contains(&disturbance)),
            None => weight * u64::from(disturbance == Disturbance::Recovery || random.chance(600)),
        });
        let n_left = random.between(8, 16);
        Disturber { weights, n_left, next_at: random.between(1, 8) * SECOND, sequel: None }
    }

    /// Returns the next disturbance, and true if calm follows it.
    fn draw(&mut self, now: Micros, random: &mut Random) -> (Disturbance, bool) {
        self.n_left -= 1;
        let (drawn, _) = DISTURBANCES[random.weighted(&self.weights)];
        let disturbance = self.sequel.take().unwrap_or(drawn);
        // Two holders meet only if the link heals after the move and before the other faults.
        if disturbance == Disturbance::Split && random.chance(700) {
            self.sequel = Some(Disturbance::LinkRepair);
            self.next_at = now + random.between(4 * SECOND, 10 * SECOND);
            return (disturbance, false);
        }
        let is_calm = random.chance(130);
        let longest = if random.chance(650) { 3 * SECOND } else { 12 * SECOND };
        self.next_at = now + if is_calm { 120 * SECOND } else { random.below(longest) };
        (disturbance, is_calm)
    }
}

fn exposing(bug: Bug) -> &'static [Disturbance] {
    use Disturbance::{CutOff, ForeignRecord, Kill, NewAddress, RefusedCommand, Split};
    match bug {
        Bug::DeafHolder => &[Split],
        Bug::LeaderlessCommand => &[CutOff, RefusedCommand, NewAddress],
        Bug::BlindRecords => &[ForeignRecord, NewAddress],
        _ => &[Kill],
    }
}

/// The progress of `systemctl stop`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stopping {
    HandingOver { since: Micros },
    Announced,
}

impl World {
    pub(super) fn advance_disturber(&mut self) {
        let World { entry: Some(scenario), phase: Phase::Chaos, random, .. } = self else { return };
        let Some(disturber) = &mut scenario.disturber else { return };
        let is_watched = self.now >= scenario.calm.since + ANSWERS_WITHIN + WATCH_TIME;
        if self.now < disturber.next_at && !is_watched {
            return;
        }
        if disturber.n_left == 0 {
            return self.end_disturbances();
        }
        let (disturbance, is_calm) = disturber.draw(self.now, random);
        self.network =
            if is_calm { NetworkConditions::healthy() } else { self.plan.network.clone() };
        let victim = self.entry_victim();
        self.disturb(disturbance, victim);
    }

    /// Waits for frozen machines, whose clocks would go back if they woke early.
    fn end_disturbances(&mut self) {
        let is_awaited = |host| self.is_frozen(host) || self.host(host).stopping.is_some();
        if !self.all().into_iter().any(is_awaited) {
            self.disturb(Disturbance::Recovery, HostId(0));
            self.chaos_ends = self.now;
        }
    }

    fn entry_victim(&mut self) -> HostId {
        let any = self.random.pick(&self.all());
        let chosen = [self.entry_holder(), self.leader(), any][self.random.weighted(&[5, 2, 3])];
        chosen.or(any).unwrap_or(HostId(0))
    }

    pub(super) fn disturb(&mut self, disturbance: Disturbance, host: HostId) {
        if self.is_frozen(host) {
            return;
        }
        self.trace.note(self.now, &[53, host.number()], || format!("--- {disturbance:?} {host}"));
        match disturbance {
            Disturbance::Usual(fault) => self.inject(fault, host),
            Disturbance::Stop => self.begin_stop(host),
            Disturbance::Kill => self.turn_off(host),
            Disturbance::PowerCut => self.power_off(host),
            Disturbance::MajorityLoss => self.lose_majority_beside(host),
            Disturbance::Hang => {
                let time = self.random.between(10 * SECOND, 45 * SECOND);
                self.pause(host, time);
            }
            Disturbance::Freeze => self.freeze(host),
            Disturbance::CutOff => self.cut_off(host),
            Disturbance::Split => self.split_link(host),
            Disturbance::LinkRepair => self.repair_link(),
            Disturbance::CarrierLoss => self.unplug(host),
            Disturbance::Flush => self.remove_addresses(host, |_| true),
            Disturbance::Stranger => self.toggle_stranger(),
            Disturbance::RefusedCommand => {
                self.commands.refused =
                    self.is_entry_routed().then_some(host).into_iter().collect();
            }
            Disturbance::SlowCommands => self.commands.slow_until = self.now + 10 * SECOND,
            Disturbance::ProviderErrors => self.zone.fails_until = self.now + 20 * SECOND,
            Disturbance::ForeignRecord => self.toggle_foreign_record(),
            Disturbance::NewAddress => self.set_one_of(EntrySettings::ADDRESS, &ADDRESSES),
            Disturbance::NewNames => self.set_one_of(EntrySettings::NAMES, &NAME_LISTS),
            Disturbance::NewNodes => {
                let mut listed =
                    Vec::from_iter(self.hosts.iter().map(|host| host.name.to_string()));
                listed.retain(|_| self.random.chance(500));
                self.set_entry(EntrySettings::NODES, &listed.join(","));
            }
            Disturbance::Recovery => self.recover_entry_hosts(),
        }
        self.end_calm();
        self.note_silence();
    }

    fn begin_stop(&mut self, host: HostId) {
        if self.host(host).process.is_some() {
            self.tell_entry(host, Input::Stopping);
            self.host_mut(host).stopping = Some(Stopping::HandingOver { since: self.now });
        }
    }

    /// Takes the next step of a stop, as `src/daemon/serve/shutdown.rs` does.
    pub(super) fn advance_stop(&mut self, host: HostId) {
        let this = self.host(host);
        let (Some(process), None) = (this.running(), this.paused_until) else { return };
        match this.stopping {
            None => {}
            Some(Stopping::HandingOver { since }) => {
                let now = WallMs(self.true_time());
                let state = process.published.as_ref();
                let is_done = state.is_some_and(|state| has_handed_over(state, &process.me, now));
                if is_done || self.now >= since + HAND_OVER_WITHIN {
                    self.announce_stop(host);
                    self.host_mut(host).stopping = Some(Stopping::Announced);
                }
            }
            Some(Stopping::Announced) => {
                self.turn_off(host);
                self.host_mut(host).proxies.running.clear();
                self.remove_addresses(host, |_| true);
            }
        }
    }

    fn lose_majority_beside(&mut self, survivor: HostId) {
        let voters = self.ledger.members().voters;
        let mut lost = self.all();
        lost.retain(|&host| {
            let votes = self.host(host).disk.iter().any(|disk| voters.contains(&disk.raft_id));
            votes && host != survivor && !self.is_frozen(host)
        });
        for host in lost.into_iter().take(voters.len().div_ceil(2)) {
            self.power_off(host);
        }
    }

    fn freeze(&mut self, host: HostId) {
        let time = self.random.between(500 * MILLI, 25 * SECOND);
        let this = &mut self.hosts[host.0];
        if this.process.is_none() || this.paused_until.is_some() {
            return;
        }
        this.clock.sleep(time);
        this.port.frozen_until = self.now + time;
        this.port.changed_at = self.now + time;
        self.pause(host, time);
    }

    fn cut_off(&mut self, host: HostId) {
        let others = self.all().into_iter().filter(|other| *other != host);
        self.cuts = others.flat_map(|other| [(host, other), (other, host)]).collect();
    }

    /// A provider's network has no link that could split.
    fn split_link(&mut self, host: HostId) {
        if self.is_entry_routed() {
            return;
        }
        for other in self.all() {
            let is_split_off = other == host || self.random.chance(200);
            self.set_split_off(other, is_split_off);
        }
        if self.random.chance(600) {
            self.cut_off(host);
        }
    }

    /// Nobody notices the broken uplink of a node that is up and has a command.
    fn unplug(&mut self, host: HostId) {
        if self.entry.as_ref().is_some_and(|scenario| scenario.shares_link || !scenario.is_routed) {
            self.set_unplugged(host, true);
        }
    }

    fn repair_link(&mut self) {
        for host in self.all() {
            self.set_split_off(host, false);
            self.set_unplugged(host, false);
        }
    }

    fn toggle_stranger(&mut self) {
        if self.link.stranger.take().is_none()
            && !self.is_entry_routed()
            && let Some(&address) = self.entry_addresses().first()
        {
            self.add_stranger(address);
        }
    }

    fn set_one_of(&mut self, key: &str, values: &[&str]) {
        let value = if self.random.chance(150) { None } else { self.random.pick(values) };
        self.set_entry(key, value.unwrap_or_default());
    }

    pub(super) fn set_entry(&mut self, key: &str, value: &str) {
        self.start_request(Owner::Operator, RequestKind::Command(set([(key, value)])), None);
    }

    fn recover_entry_hosts(&mut self) {
        self.cuts.clear();
        self.repair_link();
        self.link.stranger = None;
        self.commands.refused.clear();
        for host in self.all() {
            if self.host(host).engine.mode != Mode::Up {
                self.schedule_transition(host, 0, EngineTransition::Up);
            }
            if self.host(host).process.is_none() {
                self.boot_later(host);
            }
        }
    }
}
