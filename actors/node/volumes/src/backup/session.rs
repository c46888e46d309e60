//! Answers the requests of a backup's agent: the pause, the commands, and the progress.

use super::parts::{Found, may_write};
use super::{Results, hooks};
use crate::agent::{Session, unexpected};
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_model::command::{DataReport, Maintenance};
use jaco_model::entity::DataPhase;
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis, ServiceName, WallMs};
use jaco_runtime::{CommandOutput, Hold, HoldKind};
use jaco_state::DataGroup;
use jaco_wire::agent::{Answer, Request, Source};
use std::convert::Infallible;
use tokio::sync::{Mutex, watch};

/// The daemon's side of one backup. Dropping it releases the service and kills the commands.
pub(super) struct BackupSession<'a> {
    volumes: &'a Volumes,
    operation: u64,
    group: &'a DataGroup,
    parts: &'a [Found],
    is_repository_recorded: bool,
    phase: watch::Sender<DataPhase>,
    /// The time of the point, and its hold while that lasts.
    point: Mutex<(WallMs, Option<Hold>)>,
    dump: Mutex<Option<CommandOutput>>,
    tar: Mutex<Option<CommandOutput>>,
    results: &'a Results,
}

impl<'a> BackupSession<'a> {
    pub(super) fn new(
        volumes: &'a Volumes,
        operation: u64,
        group: &'a DataGroup,
        parts: &'a [Found],
        is_repository_recorded: bool,
        now: WallMs,
        results: &'a Results,
    ) -> BackupSession<'a> {
        BackupSession {
            volumes,
            operation,
            group,
            parts,
            is_repository_recorded,
            phase: watch::Sender::new(DataPhase::Capturing),
            point: Mutex::new((now, None)),
            dump: Mutex::default(),
            tar: Mutex::default(),
            results,
        }
    }

    /// Reports the phases beside the backup, which therefore goes on without a leader.
    pub(super) async fn report_phases(&self) -> Infallible {
        let (mut phases, mut reported) = (self.phase.subscribe(), DataPhase::Capturing);
        while let Ok(phase) = phases.wait_for(move |it| *it > reported).await.map(|it| *it) {
            reported = phase;
            // The last report of the operation meets the same error.
            let _ =
                self.volumes.report(DataReport::Phase { operation: self.operation, phase }).await;
        }
        std::future::pending().await
    }

    async fn pause(&self) -> Result<WallMs, Fault> {
        let (kind, limit) = match self.group.capture {
            Capture::Pause { max_pause } => (HoldKind::Pause, max_pause),
            Capture::Stop { max_pause } => (HoldKind::Stop, max_pause),
            Capture::Live | Capture::Tar { .. } => return Err(unexpected(&Request::Pause)),
        };
        let (state, me) = (self.volumes.state(), self.volumes.cluster.me());
        let mut instances = state.group_instances(self.group);
        instances.retain(|it| {
            Some(&it.node) == me.as_ref()
                && state.spec_of(it).is_none_or(|it| may_write(it, self.parts))
        });
        let sources = Vec::from_iter(self.parts.iter().map(|it| it.source.clone()));
        let instances = Vec::from_iter(instances.into_iter().cloned());
        let hold = self.volumes.driver()?.hold(&instances, &sources, kind, limit.std()).await?;
        let now = self.volumes.cluster.now();
        *self.point.lock().await = (now, Some(hold));
        Ok(now)
    }

    async fn resume(&self) -> Result<Millis, Fault> {
        let hold = self.point.lock().await.1.take();
        let held = hold.ok_or_else(|| unexpected(&Request::Resume))?.release().await?;
        Ok(held.into())
    }

    /// Returns the next bytes of a command's output, or none at its successful end.
    async fn read(&self, source: Source) -> Result<Bytes, Fault> {
        let mut slot = if source == Source::Dump { &self.dump } else { &self.tar }.lock().await;
        let output = match &mut *slot {
            Some(output) => output,
            None => slot.insert(self.start(source).await?),
        };
        Ok(output.next().await?.unwrap_or_default())
    }

    async fn start(&self, source: Source) -> Result<CommandOutput, Fault> {
        let DataGroup { key, services, capture, backup, .. } = self.group;
        let (service, command, user) = match (source, capture, backup.as_ref().map(|it| &it.dump)) {
            (Source::Dump, _, Some(Some(dump))) => {
                (&key.service, &dump.command, dump.user.as_deref())
            }
            (Source::Tar, Capture::Tar { command, .. }, _) => {
                let revision = self.volumes.state().current(&key.deployment).cloned();
                let spec_of = |name: &ServiceName| revision.as_ref()?.spec.services.get(name);
                let own =
                    services.iter().find(|it| spec_of(it).is_some_and(|it| it.capture.is_some()));
                (own.unwrap_or(&key.service), command, None)
            }
            _ => return Err(unexpected(&Request::Read(source))),
        };
        let instance = hooks::replica(self.volumes, key, service).ok_or_else(|| {
            let name = format!("{}/{service}", key.deployment);
            let message = format!("{name} does not run, and its backup needs a command in it");
            let hint = format!(
                "see `jaco why {name}`; unless `backup.files` is false, `jaco volume backup` \
                 stores the files of a service that does not run"
            );
            Fault::new(ErrorCode::BackupFailed, message).with("hint", hint)
        })?;
        self.volumes.driver()?.run_for_output(&instance, command, user).await
    }
}

impl Session for BackupSession<'_> {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        let done = |()| Answer::Done;
        let answer = match request {
            Request::Read(source) => return Ok((Answer::Done, self.read(source).await?)),
            Request::Opened if self.is_repository_recorded => Answer::Done,
            Request::Opened => {
                let report = DataReport::Opened { operation: self.operation };
                self.volumes.report(report).await.map(done)?
            }
            Request::Phase(phase) => {
                self.phase.send_replace(phase);
                Answer::Done
            }
            Request::Pause => Answer::Time(self.pause().await?),
            Request::Resume => Answer::Held(self.resume().await?),
            Request::Captured => {
                if let Err(fault) = hooks::after(self.volumes, &self.group.key).await {
                    self.results.failed_hook.get_or_init(|| fault);
                }
                Answer::Time(self.point.lock().await.0)
            }
            Request::Published { backup, shrank_from } => {
                let maintenance = Maintenance { shrank_from, ..Maintenance::default() };
                self.results.published.get_or_init(|| (*backup, maintenance));
                Answer::Done
            }
            Request::Forgot(backup) => {
                let (group, id, time) = (&self.group.key, &backup.id, backup.time);
                tracing::info!(%group, id, %time, "a backup was forgotten");
                self.results.forgotten.lock().await.push(backup);
                Answer::Done
            }
            other => return Err(unexpected(&other)),
        };
        Ok((answer, Bytes::new()))
    }
}
