//! Saves a log before its container is removed. A failure becomes a gap, and never an error.

use super::LogStore;
use super::directory::run_named_by;
use super::source::{Lines, Source};
use crate::driver::DriverHandle;
use crate::engine::Engine;
use crate::observe::logs::{LogQuery, parse_time_ns};
use bollard::models::ContainerInspectResponse;
use jaco_kit::{Clock, task};
use jaco_model::entity::{Instance, Run};
use jaco_model::{InstanceId, RunId, WallMs};
use jaco_runtime_core::kept_logs::{GapCause, KeptLog, KeptRun, Span};
use jaco_runtime_core::{Label, LogSettings};
use jaco_state::State;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// The longest waits of a removal: for the log to open, and for the copy of files or of a stream.
/// The copy then goes on, and only the daemon's end can cut it.
const OPEN_WAIT: Duration = Duration::from_secs(2);
const FILES_WAIT: Duration = Duration::from_secs(1);
const STREAM_WAIT: Duration = Duration::from_millis(100);
/// Few logs shrink by more when they are packed, so a larger copy would be dropped anyway.
const BEST_RATIO: u64 = 32;
/// A copy takes at most this share of the free space, so that the next container can start.
const DISK_SHARE: u64 = 8;

/// Keeps the log of a stopped container. `found` is empty if the engine has not described it.
pub(crate) async fn keep_container_log(
    store: &LogStore,
    engine: &Engine,
    container: &str,
    found: &ContainerInspectResponse,
) {
    let Some(log) = describe(&store.state(), container, found) else { return };
    let opened = timeout(OPEN_WAIT, Source::open(engine, container, found)).await;
    let source = opened.unwrap_or_else(|_| Err(GapCause::lost("the Docker Engine did not answer")));
    save_in_background(store, log, source).await;
}

impl DriverHandle {
    /// Keeps the recorded output of a command that has run in a replica, beyond the run's history.
    pub async fn keep_command_log(&self, run: &Run, instance: InstanceId) {
        let recorded = self.saved_logs().read(&instance.to_string(), &LogQuery::default()).await;
        let Some((lines, is_rotated)) = recorded else { return };
        let state = self.log_store().state();
        let log = KeptLog {
            container: run.exec_id.clone().unwrap_or_default(),
            run: Some(KeptRun::of(&state, run)),
            position: state.position(),
            ..KeptLog::new(&run.deployment, &run.service, instance, run.created_at, now())
        };
        let source = Source { lines: Lines::Stream(lines), is_rotated };
        save_in_background(self.log_store(), log, Ok(source)).await;
    }
}

/// Returns the record of a container's log, or `None` if the container is of no instance.
pub(super) fn describe(
    state: &State,
    container: &str,
    found: &ContainerInspectResponse,
) -> Option<KeptLog> {
    let container = found.id.as_deref().unwrap_or(container);
    let mut instances = state.instances.values();
    let owner = instances.find(|owner| owner.status.container_id.as_deref() == Some(container));
    let mut log = match owner {
        Some(instance) => of_instance(state, instance),
        None => of_labels(state, found)?,
    };
    log.container = container.to_owned();
    if log.run.is_none() {
        log.run = run_named_by(&log.instance).map(KeptRun::unknown);
    }
    let finished = found.state.as_ref().and_then(|state| state.finished_at.as_deref());
    if let Some(created_ns) = found.created.as_deref().and_then(parse_time_ns) {
        let finished_ns = finished.and_then(parse_time_ns).unwrap_or(created_ns);
        log.life = Span::at(created_ns).union(Span::at(finished_ns));
    }
    let names = [log.deployment.as_str(), log.service.as_str(), log.instance.replica.as_str()];
    let is_file_name = |name: &&str| !name.contains('/') && !matches!(*name, "" | "." | "..");
    names.iter().all(is_file_name).then_some(log)
}

fn of_instance(state: &State, instance: &Instance) -> KeptLog {
    let Instance { id, deployment, service, created_at, .. } = instance;
    KeptLog {
        run: state.run_of(instance).map(|run| KeptRun::of(state, run)),
        position: state.position(),
        ..KeptLog::new(deployment, service, id.clone(), *created_at, now())
    }
}

/// Describes a container that has left the state, as on a node that was down.
fn of_labels(state: &State, found: &ContainerInspectResponse) -> Option<KeptLog> {
    let labels = found.config.as_ref()?.labels.as_ref()?;
    let label = |label: Label| labels.get(label.key()).map(String::as_str);
    let instance = format!("{}.g{}", label(Label::ReplicaId)?, label(Label::Generation)?);
    let instance: InstanceId = instance.parse().ok()?;
    let mut past = state.replicas.get(&instance.replica).into_iter().flat_map(|slot| &slot.past);
    let known = state.instances.get(&instance).map(AsRef::as_ref);
    let placed_at = match known.or_else(|| past.find(|past| past.id == instance)) {
        Some(known) => known.created_at,
        None => found.created.as_deref().and_then(WallMs::parse_rfc3339).unwrap_or_else(now),
    };
    let deployment = label(Label::Deployment)?.into();
    let service = label(Label::Service)?.into();
    let run = label(Label::Run).and_then(|id| state.runs.get(&RunId::new(id)));
    let index = label(Label::RaftIndex)?.parse::<u64>().ok()?;
    Some(KeptLog {
        run: run.map(|run| KeptRun::of(state, run)),
        position: state.position_at(index),
        ..KeptLog::new(&deployment, &service, instance, placed_at, now())
    })
}

pub(super) fn now() -> WallMs {
    WallMs(Clock::wall_nanos() / 1_000_000)
}

pub(super) async fn save_in_background(
    store: &LogStore,
    log: KeptLog,
    source: Result<Source, GapCause>,
) {
    let is_stream = matches!(source, Ok(Source { lines: Lines::Stream(_), .. }));
    let store = store.clone();
    let saving = async move { save(&store, log, source).await };
    let saved = tokio::spawn(task::isolated("keep-log", saving));
    let _ = timeout(if is_stream { STREAM_WAIT } else { FILES_WAIT }, saved).await;
}

/// Saves a log once, however often the removal of its container is tried.
pub(super) async fn save(store: &LogStore, mut log: KeptLog, source: Result<Source, GapCause>) {
    let records = store.records().await;
    if let Some(earlier) = records.into_iter().find(|kept| kept.container == log.container) {
        let has_loss = earlier.gaps.iter().any(|gap| matches!(gap.cause, GapCause::Lost { .. }));
        if source.is_err() || (earlier.life == log.life && !has_loss) {
            return;
        }
        store.remove(&earlier).await;
    }
    if source.as_ref().is_ok_and(|source| source.is_rotated) {
        log.add_gap(log.life, GapCause::Rotated);
    }
    // This record stays if the daemon ends during the copy.
    let mut interrupted = log.clone();
    interrupted.add_gap(log.life, GapCause::lost("the daemon ended while it saved the log"));
    let _lock = store.insert(interrupted.clone()).await;
    let missing = match source {
        Ok(source) => copy(store, &interrupted, source.lines).await.unwrap_or_else(|error| {
            tracing::warn!(%error, instance = %log.instance, "cannot keep a log");
            Some(GapCause::lost(error))
        }),
        Err(cause) => Some(cause),
    };
    if let Some(cause) = missing {
        log.add_gap(log.life, cause);
    }
    // Packing writes the record again, and reports a failure.
    let _ = write_record(store, &log).await;
    store.publish(log);
}

/// Returns the reason for which the first lines were left out, if they were.
async fn copy(store: &LogStore, log: &KeptLog, lines: Lines) -> io::Result<Option<GapCause>> {
    let settings = LogSettings::of(&store.state());
    let available_bytes = store.disk().await.map_or(u64::MAX, |(_, available)| available);
    let by_size = (settings.max_bytes.saturating_mul(BEST_RATIO), GapCause::OverSize);
    let by_disk = (available_bytes / DISK_SHARE, GapCause::DiskShort);
    let (room_bytes, cause) =
        if settings.max_age.0 == 0 { (0, GapCause::Expired) } else { by_size.min(by_disk) };
    write_record(store, log).await?;
    let is_cut = lines.copy_to(&store.directory(log).raw(), room_bytes).await?;
    Ok(is_cut.then_some(cause))
}

async fn write_record(store: &LogStore, log: &KeptLog) -> io::Result<()> {
    let directory = store.directory(log);
    let log = log.clone();
    task::blocking(move || directory.write_record(&log)).await
}
