//! Answers the agent of a standby's source. [`ScanScheduler`] decides, and gets the facts about
//! containers here, as well as the pause or the `tar` of a capture.

use super::sync::{BaseBackup, GroupSync};
use super::{Feed, lock, now};
use crate::agent::{Session, unexpected};
use crate::capture::{self, HeldWriters};
use crate::moves::mounted_directories::MountedDirectories;
use crate::parts::Found;
use crate::pauses::run_suspended_checks;
use crate::queried_server::QueriedServer;
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_agents::engine_fault;
use jaco_model::entity::Part;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_runtime::{AgentWeight, CommandOutput};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{NextScan, PausePurpose, ScanFacts, ScanScheduler, StreamState};
use jaco_wire::agent::{Answer, BackupEnd, BaseBackupWal, Request, ScanOrder, ScanReport, Source};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

/// The longest wait before the facts are gathered again.
const RECHECK: Duration = Duration::from_secs(1);

/// The daemon's side of one agent of a source. Dropping it releases the writers.
pub(super) struct Scans<'a> {
    volumes: &'a Volumes,
    /// The connection ends when its [`FeedTerms`](jaco_volumes_core::FeedTerms) change.
    group: DataGroup,
    parts: Vec<Found>,
    mounted: MountedDirectories,
    weight: AgentWeight,
    feed: Arc<Feed>,
    /// As in [`ScanScheduler::connect`].
    connection: u64,
    server: QueriedServer,
    open: Mutex<Open>,
}

/// The things that the running scan has begun.
#[derive(Default)]
struct Open {
    /// The callers that wait for its result.
    requests: Vec<oneshot::Sender<Result<(), Fault>>>,
    hold: Option<HeldWriters>,
    tar: Option<CommandOutput>,
    backup: Option<BaseBackup>,
}

impl<'a> Scans<'a> {
    pub(super) fn new(
        volumes: &'a Volumes,
        group: DataGroup,
        parts: Vec<Found>,
        mounted: MountedDirectories,
        weight: AgentWeight,
    ) -> Scans<'a> {
        let feed = volumes.standbys.feed(&group.key);
        let connection = lock(&feed.scheduler).connect(&volumes.state(), &group, now());
        let server = QueriedServer::default();
        let open = Mutex::default();
        Scans { volumes, group, parts, mounted, weight, feed, connection, server, open }
    }

    /// Waits until a scan is due.
    async fn next_scan(&self) -> Result<ScanOrder, Fault> {
        let Scans { volumes, group, parts, .. } = self;
        let mut has_observed_checks = false;
        let (kind, requests) = loop {
            let requests = std::mem::take(&mut *lock(&self.feed.requests));
            let state = self.volumes.state();
            let facts = ScanFacts {
                is_requested: !requests.is_empty(),
                has_observed_checks: std::mem::take(&mut has_observed_checks),
                ..self.facts(&state)
            };
            let next = {
                let mut scheduler = self.scheduler();
                volumes.pauses.with(&group.key, |pauses| scheduler.next(&facts, pauses))
            };
            match next {
                None => {
                    run_suspended_checks(volumes, group, parts).await?;
                    has_observed_checks = true;
                }
                Some(NextScan::Wait(until)) => {
                    let delay = until.since(now()).min(RECHECK);
                    // Either news or the time leads to the next decision.
                    let _ = timeout(delay, self.feed.has_news.notified()).await;
                }
                Some(kind) => break (kind, requests),
            }
        };
        self.open.lock().await.requests = requests;
        self.mounted.check().await?;
        let time = self.volumes.cluster.now();
        let must_stop_writers = self.must_stop_writers().await?;
        let state = self.volumes.state();
        let facts = self.facts(&state);
        Ok(self.scheduler().begin(kind, &facts, time, must_stop_writers))
    }

    /// Asks the engine, because without a leader the state shows no start.
    async fn must_stop_writers(&self) -> Result<bool, Fault> {
        if !matches!(self.group.capture, Capture::Stop { .. }) {
            return Ok(false);
        }
        let engine = self.volumes.engine().await?;
        for writer in capture::writers(self.volumes, &self.group, &self.parts) {
            let status = engine.container_state(&writer.id.to_string()).await;
            let status = status.map_err(engine_fault)?;
            if !matches!(status.as_deref(), None | Some("created" | "exited" | "dead")) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn end_scan(&self, report: ScanReport) {
        self.abandon_capture().await;
        let open = std::mem::take(&mut *self.open.lock().await);
        let mut scheduler = self.scheduler();
        let earlier_fault = scheduler.fault.clone();
        let outcome = scheduler.end(report, now());
        if let Some(fault) = &scheduler.fault
            && scheduler.fault != earlier_fault
        {
            let group = &self.group.key;
            tracing::warn!(%group, %fault, "cannot make a recovery point for a standby");
        }
        for request in open.requests {
            // The caller may have given up.
            let _ = request.send(outcome.clone());
        }
    }

    /// Ends a hold or a `tar` that the agent has left open.
    pub(super) async fn abandon_capture(&self) {
        self.open.lock().await.tar = None;
        // It fails if nothing is held, and otherwise the recovery point is void in any case.
        let _ = self.resume().await;
    }

    async fn pause(
        &self,
        hold: impl Future<Output = Result<HeldWriters, Fault>>,
    ) -> Result<WallMs, Fault> {
        self.weight.raise().await;
        self.scheduler().capturing(now());
        let held = hold.await;
        if held.is_err() {
            self.weight.lower().await;
        }
        self.open.lock().await.hold = Some(held?);
        Ok(self.volumes.cluster.now())
    }

    /// Holds the writers of the files beside a streamed server.
    async fn hold_for_files(&self, changed: &[Part]) -> Result<HeldWriters, Fault> {
        let Scans { volumes, group, parts, .. } = self;
        let server =
            self.sync().and_then(|sync| sync.streamed_server()).ok_or_else(stream_ended)?;
        HeldWriters::hold_beside(volumes, group, parts, PausePurpose::Standby, &server, changed)
            .await
    }

    async fn resume(&self) -> Result<Millis, Fault> {
        let held =
            self.open.lock().await.hold.take().ok_or_else(|| unexpected(&Request::Resume))?;
        let released = held.release().await;
        match released {
            Ok(length) => self.scheduler().captured(length, now()),
            Err(_) => self.scheduler().capturing(now()),
        }
        self.weight.lower().await;
        self.mounted.check().await?;
        released
    }

    /// Returns the next bytes of the `tar`, or none at its successful end.
    async fn read_tar(&self) -> Result<Bytes, Fault> {
        let Scans { volumes, group, .. } = self;
        let Capture::Tar { command, .. } = &group.capture else {
            return Err(unexpected(&Request::Read(Source::Tar)));
        };
        self.scheduler().capturing(now());
        let mut open = self.open.lock().await;
        let output = match &mut open.tar {
            Some(output) => output,
            None => {
                let replica = capture::tar_replica(volumes, group).ok_or_else(not_running)?;
                let started = capture::start_command(volumes, &group.key, &replica, command, None);
                open.tar.insert(started.await?)
            }
        };
        Ok(output.next().await?.unwrap_or_default())
    }

    async fn allows_plain_point(&self, parts_of_server: &[Part]) -> Result<bool, Fault> {
        let state = self.volumes.state();
        let recorded = state.sync_record(&self.group.key).map(|record| &record.server);
        let found = self.parts.iter().filter(|found| parts_of_server.contains(&found.part));
        let sources = Vec::from_iter(found.map(|found| found.source.clone()));
        let is_server_running = capture::has_writer(self.volumes, &sources, recorded).await?;
        let facts = self.facts(&state);
        let give_up_point = || self.sync().is_none_or(|sync| sync.core().give_up_point());
        Ok(self.scheduler().streamed.allows_plain_point(&facts, is_server_running, give_up_point))
    }

    async fn begin_base_backup(&self) -> Result<(), Fault> {
        let run = self.scheduler().streamed.begin_backup(now());
        let backup = self.sync().ok_or_else(stream_ended)?.begin_base_backup().await?;
        if Some(backup.run.id) != run {
            return Err(stream_ended());
        }
        self.open.lock().await.backup = Some(backup);
        Ok(())
    }

    async fn end_base_backup(&self) -> Result<BaseBackupWal, Fault> {
        let backup = self.open.lock().await.backup.take();
        let backup = backup.ok_or_else(|| unexpected(&Request::EndBaseBackup))?;
        let BaseBackup { run, start, .. } = backup;
        let BackupEnd { end, label } = backup.finish().await?;
        self.scheduler().streamed.end_backup(end);
        Ok(BaseBackupWal { run, start, end, label })
    }

    fn facts<'f>(&'f self, state: &'f State) -> ScanFacts<'f> {
        ScanFacts {
            state,
            group: &self.group,
            stream: self.sync().map_or(StreamState::Awaited, |sync| sync.stream_state()),
            is_requested: false,
            has_observed_checks: false,
            now: now(),
        }
    }

    fn scheduler(&self) -> MutexGuard<'_, ScanScheduler> {
        lock(&self.feed.scheduler)
    }

    fn sync(&self) -> Option<Arc<GroupSync>> {
        self.volumes.standbys.sync.group(&self.group.key)
    }
}

impl Session for Scans<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let Scans { volumes, group, parts, .. } = self;
        let mut answer = Answer::Done;
        let mut payload = Bytes::new();
        match request {
            Request::NextScan => answer = Answer::Scan(Box::new(self.next_scan().await?)),
            Request::Scanned(report) => self.end_scan(report).await,
            Request::RaiseWeight => self.weight.raise().await,
            Request::LowerWeight => self.weight.lower().await,
            Request::Pause => {
                let hold = HeldWriters::hold(volumes, group, parts, PausePurpose::Standby);
                answer = Answer::Time(self.pause(hold).await?);
            }
            Request::PauseForFiles(changed) => {
                answer = Answer::Time(self.pause(self.hold_for_files(&changed)).await?);
            }
            Request::Resume => answer = Answer::Held(self.resume().await?),
            Request::Read(Source::Tar) => payload = self.read_tar().await?,
            Request::PlainPoint(parts_of_server) => {
                if !self.allows_plain_point(&parts_of_server).await? {
                    answer = Answer::Missing;
                }
            }
            Request::BeginBaseBackup => self.begin_base_backup().await?,
            Request::EndBaseBackup => answer = Answer::BaseBackup(self.end_base_backup().await?),
            Request::Wal(wal) => {
                self.scheduler().wal_changed(wal, now());
                self.feed.has_news.notify_one();
            }
            Request::ControlData(query) => {
                payload = self.server.control_data(volumes, group, parts, &query).await?;
            }
            Request::ServerStart => payload = self.server.start(volumes).await?,
            other => return Err(unexpected(&other)),
        }
        Ok((answer, payload))
    }

    fn tells_refusal(request: &Request) -> bool {
        matches!(
            request,
            Request::Pause
                | Request::PauseForFiles(_)
                | Request::BeginBaseBackup
                | Request::EndBaseBackup
                | Request::Resume
                | Request::Read(_)
                | Request::ControlData(_)
                | Request::ServerStart
        )
    }
}

impl Drop for Scans<'_> {
    fn drop(&mut self) {
        self.scheduler().disconnect(self.connection, now());
    }
}

fn stream_ended() -> Fault {
    Fault::new(ErrorCode::Conflict, "the stream of PostgreSQL's WAL has ended during a refresh")
}

fn not_running() -> Fault {
    Fault::new(ErrorCode::Conflict, "the service does not run, and `capture.tar` needs it")
}
