//! The faults and the operator's changes that the entry meets, and their random order.
//!
//! Most last until [`Disturbance::Recovery`]. After some, nothing happens until invariant 297 is due.

use super::promises::{self, ANSWERS_WITHIN};
use super::zone::{self, NAME_LISTS};
use super::{ADDRESSES, entry_addresses, entry_holder, is_entry_routed, link, set, tell_entry};
use crate::bug::Bug;
use crate::engine::Mode;
use crate::event::{EngineTransition, HostId};
use crate::phase::Phase;
use crate::plan::{Fault, NetworkConditions};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use crate::{faults, rescue};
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

pub(super) fn advance_disturber(world: &mut World) {
    let World { entry: Some(scenario), phase: Phase::Chaos, random, .. } = world else { return };
    let Some(disturber) = &mut scenario.disturber else { return };
    let is_watched = world.now >= scenario.calm.since + ANSWERS_WITHIN + WATCH_TIME;
    if world.now < disturber.next_at && !is_watched {
        return;
    }
    if disturber.n_left == 0 {
        return end_disturbances(world);
    }
    let (disturbance, is_calm) = disturber.draw(world.now, random);
    world.network = if is_calm { NetworkConditions::healthy() } else { world.plan.network.clone() };
    let victim = entry_victim(world);
    disturb(world, disturbance, victim);
}

/// Waits for frozen machines, whose clocks would go back if they woke early.
fn end_disturbances(world: &mut World) {
    let is_awaited = |host| link::is_frozen(world, host) || world.host(host).stopping.is_some();
    if !world.host_ids().into_iter().any(is_awaited) {
        disturb(world, Disturbance::Recovery, HostId(0));
        world.chaos_ends = world.now;
    }
}

fn entry_victim(world: &mut World) -> HostId {
    let any = world.random.pick(&world.host_ids());
    let chosen = [entry_holder(world), world.leader(), any][world.random.weighted(&[5, 2, 3])];
    chosen.or(any).unwrap_or(HostId(0))
}

pub(super) fn disturb(world: &mut World, disturbance: Disturbance, host: HostId) {
    if link::is_frozen(world, host) {
        return;
    }
    world.trace.note(world.now, &[53, host.number()], || format!("--- {disturbance:?} {host}"));
    match disturbance {
        Disturbance::Usual(fault) => faults::inject(world, fault, host),
        Disturbance::Stop => begin_stop(world, host),
        Disturbance::Kill => rescue::turn_off(world, host),
        Disturbance::PowerCut => world.power_off(host),
        Disturbance::MajorityLoss => lose_majority_beside(world, host),
        Disturbance::Hang => {
            let time = world.random.between(10 * SECOND, 45 * SECOND);
            world.pause(host, time);
        }
        Disturbance::Freeze => freeze(world, host),
        Disturbance::CutOff => cut_off(world, host),
        Disturbance::Split => split_link(world, host),
        Disturbance::LinkRepair => repair_link(world),
        Disturbance::CarrierLoss => unplug(world, host),
        Disturbance::Flush => link::remove_addresses(world, host, |_| true),
        Disturbance::Stranger => toggle_stranger(world),
        Disturbance::RefusedCommand => {
            world.commands.refused = is_entry_routed(world).then_some(host).into_iter().collect();
        }
        Disturbance::SlowCommands => world.commands.slow_until = world.now + 10 * SECOND,
        Disturbance::ProviderErrors => world.zone.fails_until = world.now + 20 * SECOND,
        Disturbance::ForeignRecord => zone::toggle_foreign_record(world),
        Disturbance::NewAddress => set_one_of(world, EntrySettings::ADDRESS, &ADDRESSES),
        Disturbance::NewNames => set_one_of(world, EntrySettings::NAMES, &NAME_LISTS),
        Disturbance::NewNodes => {
            let mut listed = Vec::from_iter(world.hosts.iter().map(|host| host.name.to_string()));
            listed.retain(|_| world.random.chance(500));
            set_entry(world, EntrySettings::NODES, &listed.join(","));
        }
        Disturbance::Recovery => recover_entry_hosts(world),
    }
    promises::end_calm(world);
    link::note_silence(world);
}

fn begin_stop(world: &mut World, host: HostId) {
    if world.host(host).process.is_some() {
        tell_entry(world, host, Input::Stopping);
        world.host_mut(host).stopping = Some(Stopping::HandingOver { since: world.now });
    }
}

/// Takes the next step of a stop, as `src/daemon/serve/shutdown.rs` does.
pub(super) fn advance_stop(world: &mut World, host: HostId) {
    let this = world.host(host);
    let (Some(process), None) = (this.running(), this.paused_until) else { return };
    match this.stopping {
        None => {}
        Some(Stopping::HandingOver { since }) => {
            let now = WallMs(world.true_time());
            let state = process.published.as_ref();
            let is_done = state.is_some_and(|state| has_handed_over(state, &process.me, now));
            if is_done || world.now >= since + HAND_OVER_WITHIN {
                faults::announce_stop(world, host);
                world.host_mut(host).stopping = Some(Stopping::Announced);
            }
        }
        Some(Stopping::Announced) => {
            rescue::turn_off(world, host);
            world.host_mut(host).proxies.running.clear();
            link::remove_addresses(world, host, |_| true);
        }
    }
}

fn lose_majority_beside(world: &mut World, survivor: HostId) {
    let voters = world.ledger.members().voters;
    let mut lost = world.host_ids();
    lost.retain(|&host| {
        let votes = world.host(host).disk.iter().any(|disk| voters.contains(&disk.raft_id));
        votes && host != survivor && !link::is_frozen(world, host)
    });
    for host in lost.into_iter().take(voters.len().div_ceil(2)) {
        world.power_off(host);
    }
}

fn freeze(world: &mut World, host: HostId) {
    let time = world.random.between(500 * MILLI, 25 * SECOND);
    let this = &mut world.hosts[host.0];
    if this.process.is_none() || this.paused_until.is_some() {
        return;
    }
    this.clock.sleep(time);
    this.port.frozen_until = world.now + time;
    this.port.changed_at = world.now + time;
    world.pause(host, time);
}

fn cut_off(world: &mut World, host: HostId) {
    let others = world.host_ids().into_iter().filter(|other| *other != host);
    world.cuts = others.flat_map(|other| [(host, other), (other, host)]).collect();
}

/// A provider's network has no link that could split.
fn split_link(world: &mut World, host: HostId) {
    if is_entry_routed(world) {
        return;
    }
    for other in world.host_ids() {
        let is_split_off = other == host || world.random.chance(200);
        link::set_split_off(world, other, is_split_off);
    }
    if world.random.chance(600) {
        cut_off(world, host);
    }
}

/// Spares a node that has a command and would stay up.
fn unplug(world: &mut World, host: HostId) {
    if world.entry.as_ref().is_some_and(|scenario| scenario.shares_link || !scenario.is_routed) {
        link::set_unplugged(world, host, true);
    }
}

fn repair_link(world: &mut World) {
    for host in world.host_ids() {
        link::set_split_off(world, host, false);
        link::set_unplugged(world, host, false);
    }
}

fn toggle_stranger(world: &mut World) {
    if world.link.stranger.take().is_none()
        && !is_entry_routed(world)
        && let Some(&address) = entry_addresses(world).first()
    {
        link::add_stranger(world, address);
    }
}

fn set_one_of(world: &mut World, key: &str, values: &[&str]) {
    let value = if world.random.chance(150) { None } else { world.random.pick(values) };
    set_entry(world, key, value.unwrap_or_default());
}

pub(super) fn set_entry(world: &mut World, key: &str, value: &str) {
    start_request(world, Owner::Operator, RequestKind::Command(set([(key, value)])), None);
}

fn recover_entry_hosts(world: &mut World) {
    world.cuts.clear();
    repair_link(world);
    world.link.stranger = None;
    world.commands.refused.clear();
    for host in world.host_ids() {
        if world.host(host).engine.mode != Mode::Up {
            world.schedule_transition(host, 0, EngineTransition::Up);
        }
        if world.host(host).process.is_none() {
            world.boot_later(host);
        }
    }
}
