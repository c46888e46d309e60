//! Performs the script of a story, and checks the facts that it expects of a quiet seed.

use super::commits::{lose_writes, role_of, standby_site};
use super::script::{Actor, Blow, Fact, Line, Wish};
use super::waits::{longest_wait, primary_server};
use super::{database, server_on, servers};
use crate::backups::records;
use crate::event::{Event, HostId};
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::standbys::{self, Site, disk_of, move_to, power_on, promotion_of};
use crate::world::{FOREVER, World};
use crate::{faults, rescue};
use jaco_model::command::Command;
use jaco_model::entity::Role;
use jaco_model::spec::Failover;
use jaco_refresh::memory::Disk;
use jaco_runtime_core::copy_at;
use jaco_volumes_core::SyncPlan;
use jaco_wiring::Delivery;
use std::collections::{BTreeSet, VecDeque};

/// The unit's `RestartSec`.
const RESTART_DELAY: Micros = 2 * SECOND;

/// The progress of a script.
#[derive(Debug, Default)]
pub(super) struct Play {
    lines: VecDeque<Line>,
    /// The time at which the first line has begun.
    began: Option<Micros>,
    cast: Option<Cast>,
    /// The database's files at the time of the cast.
    first_files: Option<Disk>,
    kept: &'static [Fact],
    /// The hosts that lack their power, their daemon or their engine.
    lost: BTreeSet<HostId>,
    is_link_cut: bool,
}

/// The database and its standby at the beginning of the story.
#[derive(Clone, Debug)]
struct Cast {
    primary: Site,
    standby: Site,
    run: Option<u64>,
    leader: Option<HostId>,
}

/// Performs the lines that are due. The end of the script is the end of the faults.
pub(super) fn advance_play(world: &mut World) {
    let Some(scenario) = &mut world.sync else { return };
    let mut play = std::mem::take(&mut scenario.play);
    if let Some(broken) = play.kept.iter().find(|fact| !play.holds(world, **fact)) {
        disappoint(world, &format!("{broken:?} no longer holds"));
    }
    while let Some(line) = play.lines.front().copied() {
        let began = *play.began.get_or_insert_with(|| {
            world.trace.note(world.now, &[28], || format!("--- {line:?} of {:?}", play.cast));
            world.now
        });
        if !play.perform(world, line, world.now - began) {
            break;
        }
        play.lines.pop_front();
        play.began = None;
    }
    if play.lines.is_empty() && world.rescue.is_none() {
        world.host_ids().into_iter().for_each(|host| play.recover(world, host));
        world.chaos_ends = world.now;
    }
    if play.is_link_cut
        && let Some(Cast { primary, standby, .. }) = &play.cast
    {
        world.cuts.extend([(primary.host, standby.host), (standby.host, primary.host)]);
    }
    if let Some(scenario) = &mut world.sync {
        scenario.play = play;
    }
}

impl Play {
    pub(super) fn new(script: Vec<Line>) -> Play {
        Play { lines: script.into(), ..Play::default() }
    }

    /// Returns true once the line is complete.
    fn perform(&mut self, world: &mut World, line: Line, elapsed: Micros) -> bool {
        match line {
            Line::Cast => {
                self.cast = find_cast(world);
                self.first_files =
                    primary_site(world).and_then(|site| disk_of(world, site)).cloned();
                // Random faults have kept the story from its beginning.
                if self.cast.is_none() {
                    self.lines.clear();
                }
            }
            Line::Wait(time) => return elapsed >= time,
            Line::Await(fact, _) if self.holds(world, fact) => {}
            Line::Await(_, seconds) if elapsed < seconds * SECOND => return false,
            Line::Await(fact, seconds) => {
                disappoint(world, &format!("{fact:?} has not come within {seconds} s"))
            }
            Line::AwaitTakeoverOfUploads => {
                for (offset, line) in takeover_of_uploads(world).into_iter().enumerate() {
                    self.lines.insert(1 + offset, line);
                }
            }
            Line::Keep(facts) => self.kept = facts,
            Line::Strike(actor, blow) => self.strike(world, self.host_of(world, actor), blow),
            Line::Recover(actor) => self.recover(world, self.host_of(world, actor)),
            Line::Plan(actor, plan) => standbys::plan_sync(world, self.host_of(world, actor), plan),
            Line::Ask(wish) => {
                // Two commands must not overtake each other.
                if world.requests.open().any(|request| request.owner == Owner::DataMover) {
                    return false;
                }
                if let Some(command) = self.command_for(world, wish) {
                    start_request(world, Owner::DataMover, RequestKind::Command(command), None);
                }
            }
            Line::Rescue => {
                world.outage = None;
                rescue::begin_rescue_by(world, self.cast().standby.host);
            }
        }
        true
    }

    fn cast(&self) -> &Cast {
        self.cast.as_ref().expect("each script assigns the parts before it uses them")
    }

    fn host_of(&self, world: &World, actor: Actor) -> HostId {
        let Cast { primary, standby, .. } = self.cast();
        match actor {
            Actor::Primary => primary.host,
            Actor::Standby => standby.host,
            Actor::Bystander => {
                let mut others = world.host_ids();
                others.retain(|host| ![primary.host, standby.host].contains(host));
                *others.iter().find(|host| !self.lost.contains(host)).unwrap_or(&others[0])
            }
        }
    }

    fn strike(&mut self, world: &mut World, host: HostId, blow: Blow) {
        if matches!(blow, Blow::PowerCut | Blow::DaemonEnd | Blow::EngineEnd) {
            self.lost.insert(host);
        }
        match blow {
            Blow::PowerCut => world.power_off(host),
            Blow::Partition => {
                world.outage = Some(host);
                faults::cut_off_outage(world);
            }
            Blow::CutLink => self.is_link_cut = true,
            Blow::Stall => {
                let time = world.random.between(3 * SECOND, 5 * SECOND);
                world.pause(host, time);
            }
            Blow::DaemonEnd => rescue::turn_off(world, host),
            Blow::DaemonCrash => {
                world.kill(host);
                world.boot_after(host, RESTART_DELAY);
            }
            Blow::Announcement => faults::announce_stop(world, host),
            Blow::Shutdown => {
                faults::announce_stop(world, host);
                let leaving = Box::new(Delivery::Liveness(jaco_liveness_core::Input::Leaving));
                world.after(0, Event::Deliver(world.host(host).current_incarnation(), leaving));
            }
            Blow::EngineHang => world.hang_engine(host, 8 * SECOND),
            Blow::EngineEnd => {
                world.stop_engine(host, FOREVER);
                world.host_mut(host).engine.end_all(0);
            }
            Blow::ServerEnd => {
                for container in world.host(host).engine.running() {
                    world.end_process(host, container, 1);
                }
            }
            Blow::ForeignStart(start) => {
                drop(servers::open_volume(world, &self.cast().primary, start))
            }
            Blow::DamagedWal => damage_wal(world, &self.cast().standby),
            Blow::LostWrites => {
                let earlier = self.first_files.take().expect("a story loses writes once");
                lose_writes(world, &self.cast().primary, earlier, &self.cast().standby);
            }
            Blow::Trouble(trouble) => {
                if let Some(scenario) = &mut world.sync {
                    scenario.troubles.insert((host, trouble));
                }
            }
        }
    }

    fn recover(&mut self, world: &mut World, host: HostId) {
        if world.outage.take_if(|lost| *lost == host).is_some() {
            world.cuts.clear();
        }
        if self.lost.remove(&host) {
            power_on(world, host);
        }
        standbys::plan_sync(world, host, SyncPlan::Run);
        if let Some(scenario) = &mut world.sync {
            scenario.troubles.retain(|(troubled, _)| *troubled != host);
        }
    }

    fn command_for(&self, world: &mut World, wish: Wish) -> Option<Command> {
        let state = world.ledger.newest.clone();
        let group = state.group(&database(world))?;
        let till = &mut world.sync.as_mut()?.till;
        match wish {
            Wish::Promote => promotion_of(&state, &group),
            Wish::Update => {
                till.version += 1;
                Some(till.apply(Failover::Sync))
            }
            Wish::Apply(failover) => Some(till.apply(failover)),
            Wish::MoveTo(actor) => {
                Some(move_to(group.key, world.host(self.host_of(world, actor)).node.clone()?))
            }
            Wish::Restore => Some(records::restore(&state, &group, group.node.clone()?)),
        }
    }

    fn holds(&self, world: &World, fact: Fact) -> bool {
        let state = &world.ledger.newest;
        let key = database(world);
        let record = state.sync_record(&key);
        let server = primary_server(world);
        match fact {
            Fact::InSync => state.is_in_sync(&key),
            Fact::Recorded => record.is_some(),
            Fact::Released => {
                record.is_none() && server.is_none_or(|server| !server.do_commits_wait(world.now))
            }
            Fact::LastPoint => record.is_some_and(|record| record.has_last_point),
            Fact::Promoting => state.open_operation(&key).is_some(),
            Fact::NoTakeover => {
                let planned = state.group(&key).and_then(|group| state.auto_promotion_at(&group));
                planned.is_none() && !self.holds(world, Fact::Promoting)
            }
            Fact::Switched => !self.holds(world, Fact::SamePrimary),
            Fact::SamePrimary => primary_site(world) == Some(&self.cast().primary),
            Fact::SameServer => server.map(|server| server.files.run().id) == self.cast().run,
            Fact::ServerEnded => server_on(world, self.cast().primary.host).is_none(),
            Fact::WaitsAtMost(seconds) => longest_wait(world) <= seconds * SECOND,
            Fact::ShortWaits => {
                let has_led = self.cast().leader == Some(self.cast().standby.host);
                self.holds(world, Fact::WaitsAtMost(if has_led { 10 } else { 5 }))
            }
            Fact::StandbyDiverged => {
                role_of(world, state, &self.cast().standby) == Some(Role::Diverged)
            }
            Fact::OldPrimaryDiverged => {
                role_of(world, state, &self.cast().primary) == Some(Role::Diverged)
            }
            Fact::OldPrimaryReused => standby_site(world).as_ref() == Some(&self.cast().primary),
            Fact::OldPrimaryClean => is_clean(world, &self.cast().primary),
        }
    }
}

/// Returns the course that the manual promises: files that are over 10 s old at the loss delay the
/// switch by two minutes. Otherwise it waits only for the lease of the other writer.
fn takeover_of_uploads(world: &World) -> Vec<Line> {
    let as_of = standbys::standby_time(world, &database(world));
    match as_of.map(|as_of| world.true_time().saturating_sub(as_of.0)) {
        Some(..9_000) => vec![Line::Await(Fact::Switched, 30)],
        Some(16_000..) => vec![
            Line::Keep(&[Fact::SamePrimary]),
            Line::Wait(115 * SECOND),
            Line::Keep(&[]),
            Line::Await(Fact::Switched, 35),
        ],
        // The standby knows the time of the loss only to within the time of its detection.
        Some(_) | None => vec![Line::Await(Fact::Switched, 150)],
    }
}

/// Fails a quiet seed. Random faults excuse a story that takes another course.
fn disappoint(world: &mut World, what: &str) {
    if let Some(scenario) = &world.sync
        && scenario.is_quiet
    {
        world.violate(format!("in the story {:?}, {what}", scenario.story));
    }
}

fn find_cast(world: &World) -> Option<Cast> {
    Some(Cast {
        primary: primary_site(world)?.clone(),
        standby: standby_site(world)?,
        run: primary_server(world).map(|server| server.files.run().id),
        leader: world.leader(),
    })
}

fn primary_site(world: &World) -> Option<&Site> {
    world.sync.as_ref()?.commits.primary.as_ref()
}

fn is_clean(world: &World, old: &Site) -> bool {
    let node = world.host(old.host).node.as_ref();
    node.and_then(|node| copy_at(&world.ledger.newest, &old.volume, node)).is_some_and(|copy| {
        copy.role == Role::Standby
            || copy.takeover.is_some_and(|takeover| takeover.checked_at.is_some())
    })
}

fn damage_wal(world: &mut World, standby: &Site) {
    if let Ok(files) = world.hosts[standby.host.0].engine.notes.wal_mut(&standby.volume)
        && let Some(scenario) = &mut world.sync
    {
        files.streamed.damage();
        scenario.commits.is_wal_damaged = true;
    }
}
