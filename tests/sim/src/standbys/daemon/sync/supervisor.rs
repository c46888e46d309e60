//! The driver of a [`Synchronizer`], as in `actors/node/volumes/src/standbys/sync`.

use super::active_daemon;
use super::relay::{Relay, drive_relay};
use crate::bug::Bug;
use crate::engine::Mode;
use crate::event::HostId;
use crate::moves;
use crate::phase::Phase;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::propose_once;
use crate::standbys::daemon::{check_agent, memory_mut, request_point, since_boot};
use crate::sync::{Postgres, Trouble, database, has_trouble, server_on, with_server};
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::command::{Command, DataReport, SyncReport};
use jaco_model::{Fault, NodeId, WallMs};
use jaco_runtime_core::{DaemonPlan, Input};
use jaco_state::State;
use jaco_volumes_core::{
    PointRequest, SyncEffect, SyncInput, SyncPlan, SyncTerms, Synchronizer, synchronized_groups,
};
use jaco_wire::agent::{ServerCheck, ServerRun, WalConfirmation, WalReceiverObstacle};

const CHECK_INTERVAL: Micros = 500 * MILLI;
const WAL_RECEIVER_START_MAX: Micros = SECOND;
const EXEC_TIMEOUT: Micros = 4 * SECOND;

/// The longest time for which a checkpointer overlooks a new setting.
const CHECKPOINTER_DELAY_MAX: Micros = 2 * SECOND;

/// Per mille of the ticks at which an earlier report arrives again, while a record is not yet held and
/// at other times.
const REPEAT_RATES: (u64, u64) = (700, 10);

/// The source's memory of a group with `sync`.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) core: Synchronizer,
    pub(super) host: HostId,
    wal_receiver: Option<WalReceiver>,
    /// The last check of that WAL receiver.
    pub(super) check: Option<ServerCheck>,
    pub(super) checked_at: WallMs,
    pub(super) relay: Option<Relay>,
    /// The order that is open, and its time.
    order: Option<(SyncEffect, Micros)>,
    /// The index that the state must reach under a leader, until it has.
    awaited_index: Option<u64>,
    sent_reports: Vec<SyncReport>,
    has_requested_last_point: bool,
}

#[derive(Clone, Copy, Debug)]
struct WalReceiver {
    run: u64,
    engine_start: u64,
    /// `None` once it runs.
    starts_at: Option<Micros>,
}

pub(crate) fn drive_supervisors(world: &mut World) {
    let key = database(world);
    for host in world.host_ids() {
        let Some((state, me)) = active_daemon(world, host) else { continue };
        let has_note = world.host(host).engine.notes.may_commits_wait;
        let newest_index = world.ledger.newest.applied_index;
        let Some(memory) = memory_mut(world, host) else { continue };
        let plan = memory.plan;
        if memory.supervisor.is_none() && (has_note || !synchronized_groups(&state, &me).is_empty())
        {
            let core = Synchronizer::new(SyncTerms::of(&state, &me, &key), has_note);
            memory.supervisor = Some(Supervisor::new(core, host, newest_index));
        }
        with_supervisor(world, host, |world, supervisor| supervisor.step(world, &state, &me, plan));
        if plan != SyncPlan::Run {
            announce_leaving(world, host, &state, &me);
        }
    }
}

/// Returns `None` if the daemon of `host` has no supervisor.
pub(crate) fn with_supervisor<T>(
    world: &mut World,
    host: HostId,
    step: impl FnOnce(&mut World, &mut Supervisor) -> T,
) -> Option<T> {
    let mut supervisor = memory_mut(world, host)?.supervisor.take()?;
    let result = step(world, &mut supervisor);
    if supervisor.core.is_finished() {
        world.host_mut(host).engine.notes.may_commits_wait = false;
    } else {
        memory_mut(world, host)?.supervisor = Some(supervisor);
    }
    Some(result)
}

pub(crate) fn plan_sync(world: &mut World, host: HostId, plan: SyncPlan) {
    let Some(memory) = memory_mut(world, host) else { return };
    memory.plan = plan;
    if plan == SyncPlan::Stop {
        world.tell_runtime(host, 0, Input::DaemonPlan(DaemonPlan::Stop));
    }
}

fn announce_leaving(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    for (_, place) in state.placed_standbys().filter(|(_, place)| place.node == *me) {
        if let Some(source) = moves::reach(world, host, &place.source) {
            with_supervisor(world, source.host, |world, supervisor| {
                supervisor.tell(world, SyncInput::StandbyLeaves);
            });
        }
    }
}

impl Supervisor {
    fn new(core: Synchronizer, host: HostId, newest_index: u64) -> Supervisor {
        Supervisor {
            core,
            host,
            wal_receiver: None,
            check: None,
            checked_at: WallMs(0),
            relay: None,
            order: None,
            awaited_index: Some(newest_index),
            sent_reports: Vec::new(),
            has_requested_last_point: false,
        }
    }

    /// Returns the last confirmation of the present stream.
    pub(crate) fn flow(&self) -> Option<(ServerRun, WalConfirmation)> {
        Some((self.check.as_ref()?.run, self.relay.as_ref()?.confirmed?))
    }

    pub(crate) fn tell(&mut self, world: &mut World, input: SyncInput) {
        let host = self.host;
        for effect in self.core.step(since_boot(world), input) {
            world
                .trace
                .note(world.now, &[31, host.number()], || format!("{host}   sync: {effect:?}"));
            match effect {
                SyncEffect::Report(report) => self.report(world, report),
                SyncEffect::Acknowledge(position) => {
                    self.through_wal_receiver(world, |server| {
                        server.acknowledge(position);
                        Ok(())
                    });
                }
                SyncEffect::RenewLease { record, asked_at } => {
                    let age_ms = since_boot(world).0 - asked_at.0;
                    let asked_at = Mono(world.clock(host).mono.0.saturating_sub(age_ms));
                    world.tell_runtime(host, 0, Input::StandbyConfirmed { record, asked_at });
                }
                order => self.order = Some((order, world.now)),
            }
        }
    }

    fn step(&mut self, world: &mut World, state: &State, me: &NodeId, plan: SyncPlan) {
        let mut terms = SyncTerms::of(state, me, &database(world));
        if world.plan.bug == Some(Bug::SwitchAsWithdrawal) && terms.record.is_none() {
            terms.free.extend(server_on(world, self.host).map(|server| server.instance.clone()));
        }
        self.tell(world, SyncInput::Terms(Box::new(terms)));
        self.tell(world, SyncInput::Plan(plan));
        self.catch_up(world, state);
        self.keep_wal_receiver(world, state);
        self.carry_out_order(world);
        if world.now.is_multiple_of(CHECK_INTERVAL)
            && let Some(check) = self.through_wal_receiver(world, Postgres::check)
        {
            self.check = Some(check.clone());
            self.checked_at = WallMs(world.true_time());
            self.tell(world, SyncInput::Checked(Ok(check)));
        }
        drive_relay(world, self, state, me);
        self.repeat_some_report(world, state);
        if plan == SyncPlan::Stop && world.host(self.host).engine.running().is_empty() {
            self.send_last_point(world, state);
        }
    }

    /// Stands for a read index.
    fn catch_up(&mut self, world: &mut World, state: &State) {
        let leader = world.host(self.host).running().and_then(|process| process.leader.as_ref());
        if self.awaited_index.is_some_and(|index| state.applied_index >= index)
            && leader.is_some_and(|leader| moves::reach(world, self.host, leader).is_some())
        {
            self.awaited_index = None;
            self.tell(world, SyncInput::CaughtUp);
        }
    }

    fn keep_wal_receiver(&mut self, world: &mut World, state: &State) {
        let engine = &world.host(self.host).engine;
        let Some(wal_receiver) = self.wal_receiver else {
            return self.start_wal_receiver(world, state);
        };
        let run = server_on(world, self.host).map(|server| server.files.run().id);
        if run != Some(wal_receiver.run)
            || check_agent(engine, wal_receiver.engine_start).is_err()
            || has_trouble(world, self.host, Trouble::NoAgent)
        {
            self.wal_receiver = None;
            self.check = None;
            if wal_receiver.starts_at.is_none() {
                self.relay = None;
            }
            self.tell(
                world,
                SyncInput::WalReceiverEnded(WalReceiverObstacle::NoWalReceiver(
                    "the WAL receiver has ended".into(),
                )),
            );
        } else if engine.mode == Mode::Up
            && wal_receiver.starts_at.is_some_and(|at| at <= world.now)
        {
            self.wal_receiver = Some(WalReceiver { starts_at: None, ..wal_receiver });
            self.tell(world, SyncInput::WalReceiverStarted);
        }
    }

    fn start_wal_receiver(&mut self, world: &mut World, state: &State) {
        let server = server_on(world, self.host);
        let Some(server) = server.filter(|server| state.instances.contains_key(&server.instance))
        else {
            let obstacle = match world.host(self.host).engine.mode {
                Mode::Up => WalReceiverObstacle::NoServer,
                Mode::Hung | Mode::Down => {
                    WalReceiverObstacle::NoWalReceiver("the engine does not answer".into())
                }
            };
            return self.tell(world, SyncInput::ServerGone(obstacle));
        };
        let run = server.files.run().id;
        self.tell(world, SyncInput::ServerFound(server.instance.clone()));
        // A temporary slot has ended with the last WAL receiver.
        with_server(world, run, |server| Ok(server.slot.take()));
        let engine_start = world.host(self.host).engine.started_at_ms;
        let starts_at = Some(world.now + world.random.below(WAL_RECEIVER_START_MAX));
        self.wal_receiver = Some(WalReceiver { run, engine_start, starts_at });
    }

    /// Returns `None` without a WAL receiver, and while the server is paused.
    pub(super) fn through_wal_receiver<T>(
        &self,
        world: &mut World,
        step: impl FnOnce(&mut Postgres) -> Result<T, Fault>,
    ) -> Option<T> {
        with_server(
            world,
            self.wal_receiver.filter(|wal_receiver| wal_receiver.starts_at.is_none())?.run,
            step,
        )
    }

    fn carry_out_order(&mut self, world: &mut World) {
        let Some((order, since)) = self.order.clone() else { return };
        let has_wal_receiver =
            self.wal_receiver.is_some_and(|wal_receiver| wal_receiver.starts_at.is_none());
        let result = match order {
            SyncEffect::Prove(_) if has_wal_receiver => {
                self.prove(world).map(|end| SyncInput::Proved(Ok(end)))
            }
            SyncEffect::Prove(_) => Some(SyncInput::Proved(Err(WalReceiverObstacle::NotReady))),
            SyncEffect::Release if has_wal_receiver => self
                .through_wal_receiver(world, Postgres::release)
                .map(|()| SyncInput::Released { is_done: true }),
            SyncEffect::Release | SyncEffect::ReleaseByExec => self
                .exec(world, since, Postgres::release)
                .map(|is_done| SyncInput::Released { is_done }),
            SyncEffect::TryExec => {
                self.exec(world, since, |_| Ok(())).map(|works| SyncInput::ExecTried { works })
            }
            SyncEffect::EndServer(instance) => {
                if let Some(facts) = world.host(self.host).engine.by_instance(&instance) {
                    world.end_process(self.host, facts.id.clone(), 137);
                }
                Some(SyncInput::Tick)
            }
            SyncEffect::Report(_) | SyncEffect::Acknowledge(_) | SyncEffect::RenewLease { .. } => {
                None
            }
        };
        let Some(result) = result else { return };
        if matches!(result, SyncInput::Released { is_done: true }) {
            world.host_mut(self.host).engine.notes.may_commits_wait = false;
        }
        self.order = None;
        self.tell(world, result);
    }

    fn prove(&self, world: &mut World) -> Option<u64> {
        world.host_mut(self.host).engine.notes.may_commits_wait = true;
        let now = world.now;
        let delay = world.random.below(CHECKPOINTER_DELAY_MAX);
        let end = self.through_wal_receiver(world, |server| server.prove(now, delay))??;
        Some(if world.plan.bug == Some(Bug::EarlyHeld) { 0 } else { end })
    }

    /// Runs a command in the server's replica. Returns whether it has worked, or `None` meanwhile.
    fn exec(
        &self,
        world: &mut World,
        since: Micros,
        command: fn(&mut Postgres) -> Result<(), Fault>,
    ) -> Option<bool> {
        match (world.host(self.host).engine.mode, server_on(world, self.host)) {
            (Mode::Hung, _) if world.now < since + EXEC_TIMEOUT => None,
            (Mode::Up, Some(server)) if !has_trouble(world, self.host, Trouble::NoExec) => {
                with_server(world, server.files.run().id, command).map(|()| true)
            }
            _ => Some(false),
        }
    }

    fn report(&mut self, world: &mut World, report: SyncReport) {
        if !self.sent_reports.contains(&report) {
            self.sent_reports.push(report.clone());
        } else if world.plan.bug == Some(Bug::ReleaseByTimeout)
            && matches!(report, SyncReport::Withdrawn { .. })
        {
            self.through_wal_receiver(world, Postgres::release);
        }
        propose_report(world, self.host, report);
    }

    /// A proposal that was given up may still become an entry, at any later time.
    fn repeat_some_report(&self, world: &mut World, state: &State) {
        let is_entering = state.sync_record(&database(world)).is_some_and(|record| !record.is_held);
        let rate = if is_entering { REPEAT_RATES.0 } else { REPEAT_RATES.1 };
        if world.phase == Phase::Chaos
            && world.sync.as_ref().is_some_and(|scenario| scenario.repeats_reports)
            && world.random.chance(rate)
            && let Some(report) = world.random.pick(&self.sent_reports)
        {
            propose_report(world, self.host, report);
        }
    }

    fn send_last_point(&mut self, world: &mut World, state: &State) {
        if !std::mem::replace(&mut self.has_requested_last_point, true) {
            request_point(world, self.host, &database(world));
        }
        let key = database(world);
        let feed = memory_mut(world, self.host).and_then(|memory| memory.feeds.get(&key));
        if feed.is_some_and(|feed| feed.request == PointRequest::Met)
            && let Some(record) = state.sync_record(&key)
            && !record.has_last_point
        {
            propose_report(world, self.host, SyncReport::LastPoint { number: record.number });
        }
    }
}

fn propose_report(world: &mut World, host: HostId, step: SyncReport) {
    let Some(node) = world.host(host).node.clone() else { return };
    let report = Box::new(DataReport::Sync { group: database(world), step });
    propose_once(world, host, Command::ReportData { node, report });
}
