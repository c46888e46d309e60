//! Performs the script of a story, and checks invariants 256 and 257 where it expects something.

use super::operator::move_to;
use super::story::{Actor, Line, Loss, Outage};
use super::versions::head;
use super::{Milestone, Site, bank, count, daemon, data, disk_of, standby_time, switches};
use crate::engine::Mode;
use crate::event::{EngineTransition, HostId};
use crate::faults;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::rescue::{self, begin_rescue_by};
use crate::world::{FOREVER, World};
use jaco_refresh::memory::Disk;
use jaco_runtime_core::{DaemonPlan, Input};
use std::collections::{BTreeSet, VecDeque};

/// The longest wait for something that is expected soon.
const WAIT_MAX: Micros = 30 * SECOND;

/// The time within which a cluster has noticed a loss, and a user or a short `after` has answered it.
const DECISION_TIME: Micros = 30 * SECOND;

/// The time after its announcement in which a daemon still runs.
const ANNOUNCEMENT_TIME: Micros = SECOND;

/// More boots than a host has between an image and its return.
const BOOTS_MAX: u64 = 16;

/// The progress of a script.
#[derive(Debug, Default)]
pub(super) struct Play {
    lines: VecDeque<Line>,
    /// The time and the index of the Raft log at which the first line has begun.
    began: Option<(Micros, u64)>,
    cast: Option<Cast>,
    /// The hosts that lack their power, their daemon or their engine.
    lost: BTreeSet<HostId>,
    is_link_cut: bool,
    image: Option<(Site, Disk)>,
    /// The container that must go on, and the time of its start.
    expected_run: Option<(String, Option<u64>)>,
}

/// The database and its standby at the beginning of the story.
#[derive(Clone, Debug)]
struct Cast {
    primary: Site,
    standby: Site,
}

impl Play {
    pub(super) fn new(script: Vec<Line>) -> Play {
        Play { lines: script.into(), ..Play::default() }
    }

    /// Returns true while the script waits for a promotion.
    pub(super) fn awaits_switch(&self) -> bool {
        matches!(self.lines.front(), Some(Line::AwaitSwitch(_)))
    }
}

/// Performs the lines that are due. The end of the script is the end of the faults.
pub(super) fn advance_play(world: &mut World) {
    let Some(scenario) = &mut world.standbys else { return };
    let mut play = std::mem::take(&mut scenario.play);
    while let Some(line) = play.lines.front().copied() {
        if play.began.is_none() {
            world.trace.note(world.now, &[28], || format!("--- {line:?} of {:?}", play.cast));
            play.began = Some((world.now, world.ledger.newest.applied_index));
        }
        if !perform(world, line, &mut play) {
            break;
        }
        play.lines.pop_front();
        play.began = None;
    }
    if play.lines.is_empty() && world.rescue.is_none() {
        world.chaos_ends = world.now;
    }
    if let Some(cast) = &play.cast {
        check_expected_run(world, cast, &play);
        if play.is_link_cut {
            let Cast { primary, standby } = cast;
            world.cuts.extend([(primary.host, standby.host), (standby.host, primary.host)]);
        }
    }
    if let Some(scenario) = &mut world.standbys {
        scenario.play = play;
    }
}

/// Returns true once the line is complete.
fn perform(world: &mut World, line: Line, play: &mut Play) -> bool {
    let (since, index) = play.began.unwrap_or_default();
    let elapsed = world.now - since;
    let Some(cast) = play.cast.clone() else {
        play.cast = find_cast(world, elapsed >= WAIT_MAX);
        return play.cast.is_some();
    };
    let primary = cast.primary.host;
    match line {
        Line::AwaitStandby => {}
        Line::AwaitAllStandbys => {
            let mut standbys = world.ledger.newest.standbys.values();
            return elapsed >= WAIT_MAX || standbys.all(|standby| standby.whole().is_some());
        }
        Line::Wait(time) => return elapsed >= time,
        Line::AwaitSwitch(limit) => {
            let is_hopeless = elapsed >= DECISION_TIME && !is_switch_in_sight(world);
            return elapsed >= limit || is_hopeless || database_site(world) != Some(&cast.primary);
        }
        Line::Lose(actor, outage) => lose(world, actor, outage, &cast, play),
        Line::CutLink => play.is_link_cut = true,
        Line::Recover => recover(world, play),
        Line::Move => return has_moved(world, &cast, elapsed, play),
        Line::TakeImage => {
            let image = disk_of(world, &cast.primary).map(image_of);
            play.image = image.map(|image| (cast.primary.clone(), image));
        }
        Line::Spoil(loss) => spoil(world, loss, &cast, play),
        Line::Tell(plan) => tell_plan(world, primary, plan),
        Line::AwaitLastPoint => return has_sent_last_point(world, &cast, elapsed),
        Line::Announce if elapsed < ANNOUNCEMENT_TIME => {
            if elapsed == 0 {
                faults::announce_stop(world, primary);
            }
            return false;
        }
        Line::Announce => lose(world, Actor::Primary, Outage::PowerCut, &cast, play),
        Line::AwaitWithdrawal => return !has_data_lease(world) || elapsed >= WAIT_MAX,
        Line::ExpectService => {
            let running = switches::containers_on(world, &cast.primary).next();
            play.expected_run = running.map(|facts| (facts.id.clone(), facts.started_at_ms));
        }
        Line::ExpectRefresh => return has_been_refreshed(world, &cast, elapsed),
        Line::ExpectSilence(time) => return has_been_silent(world, index, elapsed >= time),
        Line::Rescue(actor) => {
            let survivor = host_for(world, actor, &cast, play);
            world.outage = None;
            begin_rescue_by(world, survivor);
            play.lines.truncate(1);
        }
    }
    true
}

fn database_site(world: &World) -> Option<&Site> {
    world.standbys.as_ref()?.switches.primary(&bank::database())
}

fn is_switch_in_sight(world: &World) -> bool {
    let state = &world.ledger.newest;
    state.group(&bank::database()).is_some_and(|group| {
        state.open_operation(&group.key).is_some() || state.auto_promotion_at(&group).is_some()
    })
}

/// Returns `None` until the database runs and has its standby and its lease. With `is_late`, a
/// story that faults have kept from its beginning begins anyway.
fn find_cast(world: &World, is_late: bool) -> Option<Cast> {
    let state = &world.ledger.newest;
    let group = state.group(&bank::database())?;
    let primary = database_site(world).cloned();
    let standby = state.whole_standby(&group.key).and_then(|place| {
        let volume = state.standby_copies(place).first()?.location();
        Some(Site { host: world.host_of(&place.node)?, volume })
    });
    if is_late {
        let anywhere = |host| Site { host: HostId(host), volume: String::new() };
        return Some(Cast {
            primary: primary.unwrap_or_else(|| anywhere(0)),
            standby: standby.unwrap_or_else(|| anywhere(1)),
        });
    }
    let awaits_lease =
        state.why_no_auto_failover(&group).is_none() && state.check_data_lease(&group).is_err();
    let primary = primary?;
    if awaits_lease || switches::containers_on(world, &primary).next().is_none() {
        return None;
    }
    Some(Cast { primary, standby: standby? })
}

fn host_for(world: &mut World, actor: Actor, cast: &Cast, play: &Play) -> HostId {
    match actor {
        Actor::Primary => cast.primary.host,
        Actor::Standby => cast.standby.host,
        Actor::Other | Actor::Bystander => {
            let mut hosts = Vec::from_iter((0..world.hosts.len()).map(HostId));
            hosts.retain(|host| *host != cast.primary.host && !play.lost.contains(host));
            if actor == Actor::Bystander {
                hosts.retain(|host| *host != cast.standby.host);
            }
            world.random.pick(&hosts).unwrap_or(cast.standby.host)
        }
    }
}

fn lose(world: &mut World, actor: Actor, outage: Outage, cast: &Cast, play: &mut Play) {
    let host = host_for(world, actor, cast, play);
    match outage {
        Outage::PowerCut => world.power_off(host),
        Outage::Partition => {
            world.outage = Some(host);
            return faults::cut_off_outage(world);
        }
        Outage::Daemon => rescue::turn_off(world, host),
        Outage::Engine => world.stop_engine(host, FOREVER),
    }
    play.lost.insert(host);
}

fn recover(world: &mut World, play: &mut Play) {
    if play.expected_run.take().is_some() {
        count(world, Milestone::UnbrokenService);
    }
    play.is_link_cut = false;
    world.outage = None;
    world.cuts.clear();
    for host in std::mem::take(&mut play.lost) {
        power_on(world, host);
    }
}

/// The parts are assigned anew after the move.
fn has_moved(world: &mut World, cast: &Cast, elapsed: Micros, play: &mut Play) -> bool {
    if elapsed == 0
        && let Some(node) = world.host(cast.standby.host).node.clone()
    {
        let command = move_to(bank::database(), node);
        start_request(world, Owner::DataMover, RequestKind::Command(command), None);
    }
    if elapsed < WAIT_MAX && database_site(world) == Some(&cast.primary) {
        return false;
    }
    play.cast = None;
    true
}

/// Turns the host off, and changes the volume that was the primary at the beginning.
fn spoil(world: &mut World, loss: Loss, cast: &Cast, play: &mut Play) {
    lose(world, Actor::Primary, Outage::PowerCut, cast, play);
    if database_site(world) != Some(&cast.primary) {
        return;
    }
    let Site { host, volume } = &cast.primary;
    let image = play.image.take().filter(|(site, _)| *site == cast.primary);
    let engine = &mut world.host_mut(*host).engine;
    match loss {
        Loss::Removed => engine.purge_volume(volume),
        Loss::Emptied | Loss::OldImage => engine.replace_files(volume, image.map(|(_, disk)| disk)),
    }
    data::forgive_loss(world);
}

/// A daemon without a lease has nothing to tell at its stop.
fn tell_plan(world: &mut World, host: HostId, plan: DaemonPlan) {
    if plan != DaemonPlan::Stop || has_data_lease(world) {
        world.tell_runtime(host, 0, Input::DaemonPlan(plan));
    }
}

fn has_data_lease(world: &World) -> bool {
    let mut instances = world.ledger.newest.instances.values();
    instances.any(|instance| instance.status.data_lease.is_some())
}

fn has_sent_last_point(world: &mut World, cast: &Cast, elapsed: Micros) -> bool {
    if elapsed == 0 && !has_data_lease(world) {
        return true;
    }
    if elapsed >= WAIT_MAX {
        world.violate(format!("a planned stop leaves writes only in {}", cast.primary));
    }
    if switches::containers_on(world, &cast.primary).next().is_some() {
        return false;
    }
    if disk_of(world, &cast.primary).map(head) != disk_of(world, &cast.standby).map(head) {
        daemon::request_point(world, cast.primary.host, &bank::database());
        return false;
    }
    count(world, Milestone::LastPoint);
    true
}

/// Invariant 257: a refresh needs no entry, and so no leader.
fn has_been_refreshed(world: &mut World, cast: &Cast, elapsed: Micros) -> bool {
    if elapsed >= WAIT_MAX {
        world.violate(format!("invariant 257: {} gets no refresh", cast.standby));
    }
    let time = standby_time(world, &bank::database());
    time.is_some_and(|time| time.0 >= world.true_time() - elapsed / MILLI)
}

/// Invariant 257: the Raft log stays at `index`.
fn has_been_silent(world: &mut World, index: u64, is_over: bool) -> bool {
    let newest = world.ledger.newest.applied_index;
    if newest != index {
        world.violate(format!("invariant 257: entry {newest} is written during refreshes"));
    }
    if is_over {
        count(world, Milestone::SilentRaftLog);
    }
    is_over
}

/// Invariant 256.
fn check_expected_run(world: &mut World, cast: &Cast, play: &Play) {
    let Some((id, started_at_ms)) = &play.expected_run else { return };
    let goes_on = switches::containers_on(world, &cast.primary)
        .any(|facts| facts.id == *id && facts.started_at_ms == *started_at_ms);
    if !goes_on {
        world.violate(format!("invariant 256: the database has stopped on {}", cast.primary));
    }
}

pub(crate) fn power_on(world: &mut World, host: HostId) {
    if world.host(host).engine.mode != Mode::Up {
        world.schedule_transition(host, 0, EngineTransition::Up);
    }
    world.boot_later(host);
}

/// Returns a copy of a disk as it would boot later. Each stamp has the boot, so it repeats none.
fn image_of(disk: &Disk) -> Disk {
    let mut image = disk.clone();
    for _ in 0..BOOTS_MAX {
        image.crash(0);
    }
    image
}
