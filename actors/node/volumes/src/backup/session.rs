//! Answers the requests of a backup's agent: the pause, the commands, and the progress.

use super::base_backup::{self, BaseBackup, BaseBackupOf};
use super::{Results, Stored, empty_dump, hooks};
use crate::agent::{Agent, Session, unexpected};
use crate::capture::{HeldWriters, start_command, tar_service};
use crate::parts::Found;
use crate::queried_server::QueriedServer;
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_model::command::{DataReport, Maintenance};
use jaco_model::entity::{DataPhase, ForgottenBackup, GroupKey, Part};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_runtime::CommandOutput;
use jaco_state::DataGroup;
use jaco_targets::{Patience, Store};
use jaco_volumes_core::{LocalSubject, PausePurpose};
use jaco_wire::agent::{Answer, Outcome, Request, Source};
use std::sync::atomic::Ordering;
use tokio::sync::{Mutex, watch};
use tokio::time::sleep;

/// The backup that a session serves.
pub(super) struct SessionWork<'a> {
    /// The operation that must report its repository, because the state does not have that yet.
    pub(super) unopened: Option<u64>,
    pub(super) group: &'a DataGroup,
    pub(super) parts: &'a [Found],
    pub(super) purpose: PausePurpose,
    /// The answer to a request for a pause, if that has to wait for a healthcheck.
    pub(super) pause_refusal: Option<Fault>,
    pub(super) patience: &'a Patience,
    pub(super) results: &'a Results,
}

/// The daemon's side of one backup. Dropping it releases the service and kills the commands.
pub(super) struct BackupSession<'a> {
    volumes: &'a Volumes,
    work: SessionWork<'a>,
    phase: watch::Sender<DataPhase>,
    point: Mutex<Point>,
    dumps: Vec<Mutex<Option<CommandOutput>>>,
    tar: Mutex<Option<CommandOutput>>,
    base_backup: BaseBackup,
    server: QueriedServer,
    pauses_max: u32,
    /// For the WAL that PostgreSQL retains during a base backup.
    wal_bytes_max: u64,
    /// Set if each pause waits for this node's turn.
    turns: Option<LocalSubject>,
}

/// The instant that a backup shows.
struct Point {
    /// The start of the pause, the end of a base backup, or else the start of the backup.
    time: WallMs,
    /// `None` before the pause and after it.
    hold: Option<HeldWriters>,
    /// False if the pause found nothing to hold, as in a stopped service.
    had_writers: bool,
}

impl<'a> BackupSession<'a> {
    pub(super) fn new(
        volumes: &'a Volumes,
        work: SessionWork<'a>,
        now: WallMs,
    ) -> BackupSession<'a> {
        let dumps = work.group.dumps().iter().map(|_| Mutex::default()).collect();
        BackupSession {
            volumes,
            work,
            phase: watch::Sender::new(DataPhase::Capturing),
            point: Mutex::new(Point { time: now, hold: None, had_writers: false }),
            dumps,
            tar: Mutex::default(),
            base_backup: BaseBackup::default(),
            server: QueriedServer::default(),
            pauses_max: u32::MAX,
            wal_bytes_max: u64::MAX,
            turns: None,
        }
    }

    pub(super) fn limited(self, pauses_max: u32, wal_bytes_max: u64) -> BackupSession<'a> {
        BackupSession { pauses_max, wal_bytes_max, ..self }
    }

    pub(super) fn taking_turns(self, turns: Option<LocalSubject>) -> BackupSession<'a> {
        BackupSession { turns, ..self }
    }

    /// Answers the agent until its task ends.
    pub(super) async fn serve(&self, agent: Agent, store: &dyn Store) -> Result<Outcome, Fault> {
        let outcome = tokio::select! {
            outcome = agent.run(Some(store), self) => outcome,
            fault = self.base_backup.until_wal_is_too_long(self.wal_bytes_max) => return Err(fault),
        };
        outcome.map_err(|fault| base_backup::with_advice(fault, &self.work.group.capture))
    }

    /// Reports the phases beside the backup, which therefore goes on without a leader.
    pub(super) async fn report_phases(&self, operation: u64) -> ! {
        let mut phases = self.phase.subscribe();
        let mut reported = DataPhase::Capturing;
        while let Ok(phase) = phases.wait_for(move |new| *new > reported).await.map(|new| *new) {
            reported = phase;
            // The last report of the operation meets the same error.
            let _ = self.volumes.report(DataReport::Phase { operation, phase }).await;
        }
        std::future::pending().await
    }

    /// With `changed`, it spares the server as [`Request::PauseForFiles`] says.
    async fn pause(&self, changed: Option<&[Part]>) -> Result<WallMs, Fault> {
        if let Some(refusal) = &self.work.pause_refusal {
            return Err(refusal.clone());
        }
        let SessionWork { group, parts, purpose, results, .. } = self.work;
        if results.n_pauses.load(Ordering::Relaxed) >= self.pauses_max {
            return Err(Fault::new(ErrorCode::PauseTooLong, "the backup needs too many pauses"));
        }
        if let Some(turns) = &self.turns {
            sleep(turns.wait_before_pause(self.volumes.cluster.now()).std()).await;
        }
        let hold = match changed {
            Some(changed) => {
                let server = self.server.instance()?.id;
                HeldWriters::hold_beside(self.volumes, group, parts, purpose, &server, changed)
                    .await?
            }
            None => HeldWriters::hold(self.volumes, group, parts, purpose).await?,
        };
        results.n_pauses.fetch_add(1, Ordering::Relaxed);
        let now = self.volumes.cluster.now();
        let had_writers = hold.had_writers();
        *self.point.lock().await = Point { time: now, hold: Some(hold), had_writers };
        Ok(now)
    }

    async fn resume(&self) -> Result<Answer, Fault> {
        let hold = self.point.lock().await.hold.take();
        let Some(hold) = hold else { return Err(unexpected(&Request::Resume)) };
        let released = hold.release().await;
        let Point { time, had_writers, .. } = *self.point.lock().await;
        if !had_writers {
            return released.map(|_| Answer::Done);
        }
        // A pause that has failed has held the services too.
        let since_start = self.volumes.cluster.now().0.saturating_sub(time.0);
        let length = released.as_ref().map_or(since_start, |length| length.0);
        self.work.results.pause.lock().await.get_or_insert_default().0 += length;
        released.map(Answer::Held)
    }

    /// Returns the next bytes of a command's output, or none at its successful end. The first answer
    /// for an empty dump is [`Answer::Missing`].
    async fn read(&self, source: Source) -> Result<(Answer, Bytes), Fault> {
        let group = self.work.group;
        let (slot, service, command, user) = match (source, &group.capture) {
            (Source::Dump(position), _) if position < self.dumps.len() => {
                let (service, dump) = group.dumps()[position];
                (&self.dumps[position], service, &dump.command, dump.user.as_deref())
            }
            (Source::Tar, Capture::Tar { command, .. }) => {
                (&self.tar, tar_service(self.volumes, group), command, None)
            }
            _ => return Err(unexpected(&Request::Read(source))),
        };
        let of_member = |fault| hooks::of_member(group, service, fault);
        let mut slot = slot.lock().await;
        let is_first_read = slot.is_none();
        let output = match &mut *slot {
            Some(output) => output,
            None => slot.insert(self.start(service, command, user).await?),
        };
        if is_first_read && matches!(source, Source::Dump(_)) {
            return match empty_dump::first_bytes(output).await.map_err(of_member)? {
                Ok(start) => Ok((Answer::Done, start)),
                Err(emptiness) => self.go_on_without_dump(of_member(emptiness)),
            };
        }
        let piece = output.next().await.map_err(of_member)?;
        Ok((Answer::Done, piece.unwrap_or_default()))
    }

    /// Lets the agent store the files, if the backup has any.
    fn go_on_without_dump(&self, emptiness: Fault) -> Result<(Answer, Bytes), Fault> {
        if self.work.parts.is_empty() {
            return Err(emptiness);
        }
        self.work.results.empty_dump.get_or_init(|| emptiness);
        Ok((Answer::Missing, Bytes::new()))
    }

    async fn start(
        &self,
        service: &ServiceName,
        command: &[String],
        user: Option<&str>,
    ) -> Result<CommandOutput, Fault> {
        let key = &self.work.group.key;
        let Some(instance) = hooks::replica(self.volumes, key, service) else {
            return Err(not_running(key, service));
        };
        start_command(self.volumes, key, &instance, command, user).await
    }
}

fn not_running(group: &GroupKey, service: &ServiceName) -> Fault {
    let name = format!("{}/{service}", group.deployment);
    let message = format!("{name} does not run, and its backup needs a command in it");
    let hint = format!(
        "see `jaco why {name}`; unless `backup.files` is false, `jaco volume backup` stores the \
         files of a service that does not run"
    );
    Fault::new(ErrorCode::BackupFailed, message).with("hint", hint)
}

impl Session for BackupSession<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let SessionWork { group, parts, .. } = self.work;
        let answer = match request {
            Request::ControlData(query) => {
                let output = self.server.control_data(self.volumes, group, parts, &query).await?;
                return Ok((Answer::Done, output));
            }
            Request::ServerStart => {
                return Ok((Answer::Done, self.server.start(self.volumes).await?));
            }
            Request::Read(source) => return self.read(source).await,
            Request::Opened => {
                if let Some(operation) = self.work.unopened {
                    self.volumes.report(DataReport::Opened { operation }).await?;
                }
                Answer::Done
            }
            Request::Phase(phase) => {
                self.phase.send_replace(phase);
                Answer::Done
            }
            Request::Now => Answer::Time(self.volumes.cluster.now()),
            Request::Pause => Answer::Time(self.pause(None).await?),
            Request::PauseForFiles(changed) => Answer::Time(self.pause(Some(&changed)).await?),
            Request::Resume => self.resume().await?,
            Request::BeginBaseBackup => {
                self.base_backup.begin(self.volumes, group, BaseBackupOf::Group).await?
            }
            Request::BeginBaseBackupOfServer => {
                self.base_backup.begin(self.volumes, group, BaseBackupOf::Server).await?
            }
            Request::EndBaseBackup => {
                self.point.lock().await.time = self.volumes.cluster.now();
                Answer::BaseBackup(self.base_backup.end().await?)
            }
            Request::Captured => {
                self.base_backup.release_wal().await;
                if let Err(fault) = hooks::after_all(self.volumes, group).await {
                    self.work.results.failed_hook.get_or_init(|| fault);
                }
                self.work.patience.set_hurried(false);
                Answer::Time(self.point.lock().await.time)
            }
            Request::Published { backup, shrank_from } => {
                let maintenance = Maintenance { shrank_from, ..Maintenance::default() };
                self.work.results.published.get_or_init(|| Stored { backup: *backup, maintenance });
                Answer::Done
            }
            Request::Covered(coverage) => {
                *self.work.results.coverage.lock().await = Some(*coverage);
                Answer::Done
            }
            Request::Forgot(backup) => {
                let group = &group.key;
                let ForgottenBackup { id, time } = &backup;
                tracing::info!(%group, id, %time, "a backup was forgotten");
                self.work.results.forgotten.lock().await.push(backup);
                Answer::Done
            }
            other => return Err(unexpected(&other)),
        };
        Ok((answer, Bytes::new()))
    }
}
