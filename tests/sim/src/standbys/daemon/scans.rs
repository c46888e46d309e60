//! Answers a source's agent with the real `ScanScheduler`, and with simulated containers.

use super::feed::Feed;
use super::since_boot;
use super::sync::with_supervisor;
use crate::backups;
use crate::engine::Mode;
use crate::parts::PartSet;
use crate::phase::Phase;
use crate::standbys::{Milestone, Site, count, data};
use crate::sync::{server_on, with_server};
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_runtime_core::HoldNotice;
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{
    NextScan, PausePurpose, ScanFacts, StreamState, SyncInput, has_wal_of_backup, may_spare_server,
};
use jaco_wire::agent::{
    Answer, BaseBackupWal, Finding, Request, ScanReport, ServerRun, WalConfirmation,
};

const PURPOSE: PausePurpose = PausePurpose::Standby;

/// Per mille of the streamed scans that demand a base backup. No simulated WAL grows long enough.
const BACKUP_RATE: u64 = 100;

/// The daemon's side of one agent.
#[derive(Debug)]
pub(super) struct Scans {
    group: DataGroup,
    source: PartSet,
    copy: Site,
    /// The id of the hold of a capture, and the time of its last step.
    pub(super) hold: Option<(u64, Mono)>,
    /// The run and the start of a base backup, and its end once `pg_backup_stop` has returned.
    backup: Option<(ServerRun, u64, Option<u64>)>,
    /// A caller waits for the running scan.
    is_requested: bool,
}

/// `None` while the agent has to wait.
type Answered = Result<Option<Answer>, Fault>;

impl Scans {
    pub(super) fn new(group: DataGroup, source: PartSet, copy: Site) -> Scans {
        Scans { group, source, copy, hold: None, backup: None, is_requested: false }
    }

    pub(super) fn answer(
        &mut self,
        world: &mut World,
        state: &State,
        feed: &mut Feed,
        request: &Request,
    ) -> Answered {
        let host = self.source.host;
        let facts = ScanFacts {
            state,
            group: &self.group,
            stream: self
                .flow(world)
                .map_or(StreamState::Awaited, |(run, wal)| StreamState::Flowing(run, wal)),
            is_requested: feed.request.is_due(since_boot(world)),
            has_observed_checks: false,
            now: since_boot(world),
        };
        match request {
            Request::NextScan => {
                let key = &self.group.key;
                let next = feed.scheduler.next(&facts, backups::pauses_of(world, host, key));
                let next = next.or_else(|| {
                    backups::run_suspended_checks(world, host, state, &self.group)?;
                    let facts = ScanFacts { has_observed_checks: true, ..facts };
                    feed.scheduler.next(&facts, backups::pauses_of(world, host, key))
                });
                let Some(kind @ (NextScan::Scan | NextScan::Capture { .. })) = next else {
                    return Ok(None);
                };
                self.is_requested = facts.is_requested;
                let order = feed.scheduler.begin(kind, &facts, WallMs(world.true_time()), false);
                Ok(Some(Answer::Scan(Box::new(order))))
            }
            Request::Wal(wal) => {
                let mut wal = wal.clone();
                wal.is_point_due |= facts.stream != StreamState::Awaited
                    && world.phase == Phase::Chaos
                    && world.random.chance(BACKUP_RATE);
                feed.scheduler.wal_changed(wal, facts.now);
                Ok(Some(Answer::Done))
            }
            Request::Scanned(report) => {
                self.end_scan(world, feed, report);
                Ok(Some(Answer::Done))
            }
            Request::PlainPoint(parts) => {
                let is_running = !parts.is_empty() && server_on(world, host).is_some();
                let give_up_point = || {
                    with_supervisor(world, host, |_, sync| sync.core.give_up_point())
                        .unwrap_or(true)
                };
                let is_allowed =
                    feed.scheduler.streamed.allows_plain_point(&facts, is_running, give_up_point);
                Ok(Some(if is_allowed { Answer::Done } else { Answer::Missing }))
            }
            Request::Pause => self.pause(world, state, feed, &self.group.clone()),
            Request::PauseForFiles(changed) => {
                let writers = self.writers_of_files(world, state, changed)?;
                self.pause(world, state, feed, &writers)
            }
            Request::Resume => Ok(self.resume(world, feed)),
            Request::BeginBaseBackup => self.begin_backup(world, feed),
            Request::EndBaseBackup => self.end_backup(world, feed),
            other => panic!("no agent of a source sends {other:?}"),
        }
    }

    pub(super) fn release(&mut self, world: &mut World) {
        if let Some((hold, _)) = self.hold.take() {
            backups::release_hold(world, self.source.host, hold);
        }
    }

    fn end_scan(&mut self, world: &mut World, feed: &mut Feed, report: &ScanReport) {
        self.release(world);
        let host = self.source.host;
        world.trace.note(world.now, &[25, host.number()], || {
            format!("{host}   standbys: a scan of {} finds {:?}", self.group.key, report.finding)
        });
        match &report.finding {
            Finding::Quiescent => count(world, Milestone::QuiescentPoint),
            Finding::Captured { .. } => count(world, Milestone::PausedPoint),
            Finding::Failed(fault) if fault.code == ErrorCode::Internal => {
                world.violate(format!("a scan of {} has a defect: {fault}", self.group.key));
            }
            _ => {}
        }
        let is_current = feed.scheduler.end(report.clone(), since_boot(world)).is_ok();
        if self.is_requested {
            feed.request = feed.request.after_scan(is_current, since_boot(world));
        }
        if is_current && world.leader().is_none() {
            count(world, Milestone::RefreshWithoutLeader);
        }
    }

    /// Returns the group without its server, if that may go on.
    fn writers_of_files(
        &self,
        world: &World,
        state: &State,
        changed: &[Part],
    ) -> Result<DataGroup, Fault> {
        let server = server_on(world, self.source.host).ok_or_else(stream_ended)?;
        let service = &state.instances.get(&server.instance).ok_or_else(stream_ended)?.service;
        let parts = self.group.parts.iter().map(|(part, _)| part.clone());
        let parts_of_server = Vec::from_iter(parts.filter(|part| part.service == *service));
        let mut writers = self.group.clone();
        if may_spare_server(&parts_of_server, changed) {
            writers.services.retain(|name| name != service);
            writers.parts.retain(|(part, _)| part.service != *service);
        }
        Ok(writers)
    }

    fn pause(
        &mut self,
        world: &mut World,
        state: &State,
        feed: &mut Feed,
        writers: &DataGroup,
    ) -> Answered {
        let host = self.source.host;
        let now = since_boot(world);
        let Some((hold, asked_at)) = self.hold else {
            self.check_pause(world, state);
            feed.scheduler.capturing(now);
            let hold = backups::new_hold_id(world);
            self.hold = Some((hold, now));
            backups::reserve_hold(world, host, state, hold, writers);
            return Ok(None);
        };
        match backups::take_hold_notice(world, host, hold) {
            Some(HoldNotice::Reserved(members)) if world.host(host).engine.mode == Mode::Up => {
                backups::begin_hold(world, host, hold, writers, &members, PURPOSE);
                self.hold = Some((hold, now));
                Ok(Some(Answer::Time(WallMs(world.true_time()))))
            }
            None if now.since(asked_at) < backups::RESERVE_MAX => Ok(None),
            _ => {
                self.release(world);
                Err(Fault::new(ErrorCode::PauseTooLong, "the hold was broken"))
            }
        }
    }

    /// Invariant 257: a pause is needed, and keeps no health check from running.
    fn check_pause(&self, world: &mut World, state: &State) {
        // The WAL of the other scenarios needs its recovery point even of files that have not changed.
        if world.standbys.is_some() && state.whole_standby(&self.group.key).is_some() {
            data::check_pause_is_needed(world, &self.source.first(), &self.copy);
        }
        if !self.is_requested {
            backups::check_no_starved_check(world, self.source.host, state, &self.group, PURPOSE);
        }
    }

    fn resume(&mut self, world: &mut World, feed: &mut Feed) -> Option<Answer> {
        let (_, paused_at) = self.hold?;
        let length = since_boot(world).since(paused_at);
        // The simulated engine keeps the order of two events only if they are apart.
        if length.is_zero() {
            return None;
        }
        self.release(world);
        feed.scheduler.captured(length.into(), since_boot(world));
        Some(Answer::Held(length.into()))
    }

    fn begin_backup(&mut self, world: &mut World, feed: &mut Feed) -> Answered {
        let run =
            feed.scheduler.streamed.begin_backup(since_boot(world)).ok_or_else(stream_ended)?;
        self.flow(world).ok_or_else(stream_ended)?;
        let begun = with_server(world, run, |server| {
            server.files.checkpoint()?;
            Ok((server.files.run(), server.files.written(), None))
        });
        self.backup = Some(begun.ok_or_else(stream_ended)?);
        Ok(Some(Answer::Done))
    }

    fn end_backup(&mut self, world: &mut World, feed: &mut Feed) -> Answered {
        let (run, start, end) = self.backup.ok_or_else(stream_ended)?;
        let stop = || {
            with_server(world, run.id, |server| {
                let end = server.files.written();
                server.files.switch().map(|()| end)
            })
        };
        let end = end.or_else(stop).ok_or_else(stream_ended)?;
        self.backup = Some((run, start, Some(end)));
        let confirmed = self.flow(world).ok_or_else(stream_ended)?;
        if !has_wal_of_backup(run, start, end, Some(confirmed)).map_err(|_| stream_ended())? {
            return Ok(None);
        }
        with_supervisor(world, self.source.host, |world, supervisor| {
            supervisor.tell(world, SyncInput::PointSealed { start });
        });
        feed.scheduler.streamed.end_backup(end);
        count(world, Milestone::BaseBackup);
        Ok(Some(Answer::BaseBackup(BaseBackupWal { run, start, end, label: "label".to_owned() })))
    }

    fn flow(&self, world: &World) -> Option<(ServerRun, WalConfirmation)> {
        world.host(self.source.host).running()?.volumes.standbys.supervisor.as_ref()?.flow()
    }
}

fn stream_ended() -> Fault {
    Fault::new(ErrorCode::Conflict, "the stream has ended")
}
