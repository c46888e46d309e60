//! Answers the agent of a standby's source: the time of each look, and the hold or `tar` of a capture.

use super::live_points::LivePoints;
use super::wal::Server;
use super::{Feed, held_back, lock, now};
use crate::agent::{Session, unexpected};
use crate::capture::{self, HeldWriters};
use crate::moves::mounted_directories::MountedDirectories;
use crate::parts::{Found, subpath_of};
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_agents::engine_fault;
use jaco_kit_core::Mono;
use jaco_model::entity::DataPhase;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_queries::last_job_success;
use jaco_runtime::{AgentWeight, CommandOutput};
use jaco_state::DataGroup;
use jaco_volumes_core::{Circumstances, Round};
use jaco_wire::agent::{Answer, Finding, LogState, Look, Looked, Request, Source};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The longest wait before the circumstances of a capture are examined again.
const RECHECK: Duration = Duration::from_secs(1);

/// The daemon's side of one agent of a source. Dropping it releases the writers.
pub(super) struct Looks<'a> {
    volumes: &'a Volumes,
    /// The stream ends when its [`FeedTerms`](jaco_volumes_core::FeedTerms) change.
    group: DataGroup,
    parts: Vec<Found>,
    mounted: MountedDirectories,
    weight: AgentWeight,
    feed: Arc<Feed>,
    running: Mutex<Option<RunningLook>>,
    /// The end of the latest job for which a point was demanded.
    last_job: Mutex<Option<WallMs>>,
    /// True after a pause that has not waited for a health check, until all checks have decided.
    has_skipped_check: AtomicBool,
    /// As in the last [`LogState`].
    is_point_due: AtomicBool,
    /// Set by news of the log between two looks, which ends the rest.
    is_woken: AtomicBool,
    hold: tokio::sync::Mutex<Option<HeldWriters>>,
    tar: tokio::sync::Mutex<Option<CommandOutput>>,
    server: Server,
    live: LivePoints<'a>,
}

/// A look between its order and its result.
struct RunningLook {
    round: Round,
    began: Mono,
    /// The start of its hold or its `tar`.
    capture_began: Option<Mono>,
    /// The callers that wait for it.
    requests: Vec<oneshot::Sender<Result<(), Fault>>>,
}

impl<'a> Looks<'a> {
    pub(super) fn new(
        volumes: &'a Volumes,
        group: DataGroup,
        parts: Vec<Found>,
        mounted: MountedDirectories,
        weight: AgentWeight,
    ) -> Looks<'a> {
        let feed = volumes.standbys.feed(&group.key);
        lock(&feed.cadence).connected();
        lock(&feed.status).log_obstacle = None;
        lock(&feed.status).held_back = None;
        let looks = Looks {
            live: LivePoints::new(volumes, &group, feed.clone()),
            volumes,
            group,
            parts,
            mounted,
            weight,
            feed,
            running: Mutex::default(),
            last_job: Mutex::default(),
            has_skipped_check: AtomicBool::new(false),
            is_point_due: AtomicBool::new(false),
            is_woken: AtomicBool::new(false),
            hold: tokio::sync::Mutex::default(),
            tar: tokio::sync::Mutex::default(),
            server: Server::default(),
        };
        *lock(&looks.last_job) = looks.last_completed_job();
        looks
    }

    /// Waits until a look is due.
    async fn next_look(&self) -> Result<Look, Fault> {
        let (round, requests) = loop {
            let requests = std::mem::take(&mut *lock(&self.feed.requests));
            if !requests.is_empty() {
                break (Round::Capture { is_forced: false }, requests);
            }
            let is_woken = self.is_woken.swap(false, Ordering::Relaxed);
            match self.next_round().await? {
                Round::Wait(_) if is_woken || self.live.has_come_due() => {
                    break (Round::Look, requests);
                }
                Round::Wait(until) => {
                    let rest = until.since(now()).min(RECHECK);
                    // Either a request or the time leads to the next decision.
                    let _ = timeout(rest, self.feed.is_requested.notified()).await;
                }
                round => break (round, requests),
            }
        };
        self.mounted.check().await?;
        let is_capture = matches!(round, Round::Capture { .. });
        let began = now();
        let look = Look {
            now: self.volumes.cluster.now(),
            is_quiet_allowed: self.is_quiet_allowed().await?,
            capture: is_capture.then(|| self.group.capture.clone()),
            is_forced: round == Round::Capture { is_forced: true },
            stream: self.live.begin_look(),
        };
        *lock(&self.running) = Some(RunningLook { round, began, capture_began: None, requests });
        Ok(look)
    }

    async fn next_round(&self) -> Result<Round, Fault> {
        self.demand_point_after_job();
        let is_whole = self.volumes.state().whole_standby(&self.group.key).is_some();
        let every = self.group.standby.as_ref().and_then(|spec| spec.every).map(Millis::std);
        let is_pause = matches!(self.group.capture, Capture::Pause { .. });
        let around =
            Circumstances { every, is_whole, is_pause, may_capture: self.live.may_capture() };
        let round = lock(&self.feed.cadence).next(around, now());
        // Only a capture that is due is worth the requests to the engine.
        if !matches!(round, Round::Capture { .. }) || self.may_capture(round).await? {
            return Ok(round);
        }
        Ok(lock(&self.feed.cadence).next(Circumstances { may_capture: false, ..around }, now()))
    }

    fn demand_point_after_job(&self) {
        let latest = self.last_completed_job();
        let mut last_job = lock(&self.last_job);
        if latest > *last_job {
            *last_job = latest;
            lock(&self.feed.cadence).demand_point(now());
        }
    }

    fn last_completed_job(&self) -> Option<WallMs> {
        last_job_success(&self.volumes.state(), &self.group)
    }

    async fn may_capture(&self, round: Round) -> Result<bool, Fault> {
        match self.group.capture {
            Capture::Pause { .. } | Capture::Postgres => self.may_pause(round).await,
            // A stop would cut the dump of a backup short.
            Capture::Stop { .. } => {
                let state = self.volumes.state();
                let operation = state.open_operation(&self.group.key);
                Ok(operation.is_none_or(|operation| operation.phase != DataPhase::Capturing))
            }
            Capture::Live | Capture::Tar { .. } => Ok(true),
        }
    }

    /// No commit reaches the standby before the point that a new log needs. So that pause waits for
    /// no health check, unless the one before it has not waited either.
    async fn may_pause(&self, round: Round) -> Result<bool, Fault> {
        if !self.awaits_health_check().await? {
            self.has_skipped_check.store(false, Ordering::Relaxed);
            return Ok(true);
        }
        let lacks_log = lock(&self.feed.status).log_obstacle.is_some();
        if !lacks_log || round != (Round::Capture { is_forced: true }) {
            return Ok(false);
        }
        Ok(!self.has_skipped_check.swap(true, Ordering::Relaxed))
    }

    /// Each pause restarts the timer of Docker's health check, so frequent ones would switch it off.
    async fn awaits_health_check(&self) -> Result<bool, Fault> {
        let engine = self.volumes.engine().await?;
        for writer in capture::writers(self.volumes, &self.group, &self.parts) {
            if engine.awaits_health_check(&writer.id.to_string()).await.map_err(engine_fault)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks the engine, because without a leader the state shows no start.
    async fn is_quiet_allowed(&self) -> Result<bool, Fault> {
        if !matches!(self.group.capture, Capture::Stop { .. }) {
            return Ok(true);
        }
        let engine = self.volumes.engine().await?;
        for writer in capture::writers(self.volumes, &self.group, &self.parts) {
            let status = engine.container_state(&writer.id.to_string()).await;
            let status = status.map_err(engine_fault)?;
            if !matches!(status.as_deref(), None | Some("created" | "exited" | "dead")) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn looked(&self, looked: Looked) {
        self.abandon_capture().await;
        let Some(RunningLook { round, began, requests, .. }) = lock(&self.running).take() else {
            return;
        };
        // A capture that was never tried must not delay the next one.
        let round = if self.live.end_look() { Round::Look } else { round };
        lock(&self.feed.cadence).looked(round, &looked, began, now());
        let held_back = looked.held_back_by.as_ref().map(|file| {
            let state = self.volumes.state();
            let subpath = subpath_of(&state, &self.group.key, &file.part);
            held_back::by_file(file, &subpath, state.is_divisible(&self.group))
        });
        // The files that have disturbed the point for a log are covered by that log from now on.
        let has_begun_log = round == (Round::Capture { is_forced: true })
            && matches!(looked.finding, Finding::Captured { .. });
        lock(&self.feed.status).held_back = if has_begun_log { None } else { held_back };
        let outcome = match looked.finding {
            Finding::Unchanged | Finding::Quiet | Finding::Captured { .. } => {
                lock(&self.feed.status).fault = None;
                Ok(())
            }
            Finding::Failed(fault) => {
                let earlier = lock(&self.feed.status).fault.replace(fault.clone());
                if earlier.as_ref() != Some(&fault) {
                    let group = &self.group.key;
                    tracing::warn!(%group, %fault, "cannot make a point for a standby");
                }
                Err(fault)
            }
            // The files have rested after all, so the pause that has failed is not needed.
            Finding::Logged if !self.is_point_due.load(Ordering::Relaxed) => {
                lock(&self.feed.status).fault = None;
                Err(no_point())
            }
            Finding::Logged | Finding::Busy | Finding::Filled => Err(no_point()),
        };
        for request in requests {
            // The caller may have given up.
            let _ = request.send(outcome.clone());
        }
    }

    fn note_log(&self, log: LogState) {
        lock(&self.feed.status).log_obstacle = log.obstacle;
        self.is_point_due.store(log.is_point_due, Ordering::Relaxed);
        if !self.live.take_demand(log.is_point_due) && log.is_point_due {
            lock(&self.feed.cadence).force_point(now());
        }
        if lock(&self.running).is_none() {
            self.is_woken.store(true, Ordering::Relaxed);
            self.feed.is_requested.notify_one();
        }
    }

    /// Ends a hold or a `tar` that the agent has left open.
    pub(super) async fn abandon_capture(&self) {
        drop(self.tar.lock().await.take());
        let is_held = self.hold.lock().await.is_some();
        if is_held {
            // Its point is void in any case.
            let _ = self.resume().await;
        }
    }

    async fn pause(
        &self,
        hold: impl Future<Output = Result<HeldWriters, Fault>>,
    ) -> Result<WallMs, Fault> {
        self.weight.raise().await;
        self.note_capture();
        let held = hold.await;
        if held.is_err() {
            self.weight.lower().await;
        }
        *self.hold.lock().await = Some(held?);
        Ok(self.volumes.cluster.now())
    }

    async fn resume(&self) -> Result<Millis, Fault> {
        let held = self.hold.lock().await.take().ok_or_else(|| unexpected(&Request::Resume))?;
        let released = held.release().await;
        match &released {
            Ok(length) => lock(&self.feed.cadence).capturing(length.std(), now()),
            Err(_) => self.note_capture(),
        }
        self.weight.lower().await;
        self.mounted.check().await?;
        released
    }

    /// Counts the time since the start of the capture, until the agent tells the exact length. The
    /// rehearsals before it do not count, because the default `every` is a multiple of that time.
    fn note_capture(&self) {
        let began = lock(&self.running)
            .as_mut()
            .map_or_else(now, |running| *running.capture_began.get_or_insert_with(now));
        lock(&self.feed.cadence).capturing(now().since(began), now());
    }

    /// Returns the next bytes of the `tar`, or none at its successful end.
    async fn read_tar(&self) -> Result<Bytes, Fault> {
        let Capture::Tar { command, .. } = &self.group.capture else {
            return Err(unexpected(&Request::Read(Source::Tar)));
        };
        self.note_capture();
        let mut slot = self.tar.lock().await;
        let output = match &mut *slot {
            Some(output) => output,
            None => {
                let key = &self.group.key;
                let replica = capture::tar_replica(self.volumes, &self.group);
                let replica = replica.ok_or_else(not_running)?;
                slot.insert(
                    capture::start_command(self.volumes, key, &replica, command, None).await?,
                )
            }
        };
        Ok(output.next().await?.unwrap_or_default())
    }
}

impl Session for Looks<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let answer = match request {
            Request::NextLook => Answer::Look(Box::new(self.next_look().await?)),
            Request::Looked(looked) => {
                self.looked(looked).await;
                Answer::Done
            }
            Request::RaiseWeight => {
                self.weight.raise().await;
                Answer::Done
            }
            Request::LowerWeight => {
                self.weight.lower().await;
                Answer::Done
            }
            Request::Pause => {
                let hold = HeldWriters::hold(self.volumes, &self.group, &self.parts);
                Answer::Time(self.pause(hold).await?)
            }
            Request::PauseForFiles(changed) => {
                Answer::Time(self.pause(self.live.hold(&self.group, &self.parts, &changed)).await?)
            }
            Request::PlainPoint(of_server) => {
                let is_allowed = self.live.allows_plain(&self.parts, &of_server).await?;
                if is_allowed { Answer::Done } else { Answer::Missing }
            }
            Request::BeginLivePoint => {
                self.live.begin().await?;
                Answer::Done
            }
            Request::EndLivePoint => Answer::LivePoint(self.live.end().await?),
            Request::Resume => Answer::Held(self.resume().await?),
            Request::Read(Source::Tar) => return Ok((Answer::Done, self.read_tar().await?)),
            Request::Log(log) => {
                self.note_log(log);
                Answer::Done
            }
            Request::ControlData(query) => {
                let output =
                    self.server.control_data(self.volumes, &self.group, &self.parts, &query);
                return Ok((Answer::Done, output.await?));
            }
            Request::ServerStart => {
                return Ok((Answer::Done, self.server.start(self.volumes).await?));
            }
            other => return Err(unexpected(&other)),
        };
        Ok((answer, Bytes::new()))
    }

    fn tells_refusal(request: &Request) -> bool {
        matches!(
            request,
            Request::Pause
                | Request::PauseForFiles(_)
                | Request::BeginLivePoint
                | Request::EndLivePoint
                | Request::Resume
                | Request::Read(_)
                | Request::ControlData(_)
                | Request::ServerStart
        )
    }
}

fn no_point() -> Fault {
    Fault::new(ErrorCode::Conflict, "the files were still changing, so the standby lacks writes")
}

fn not_running() -> Fault {
    Fault::new(ErrorCode::Conflict, "the service does not run, and `capture.tar` needs it")
}
