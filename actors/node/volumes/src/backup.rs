//! Performs one backup: the checks, the hooks, and the task of its agent.

mod base_backup;
mod empty_dump;
pub(crate) mod frequent;
mod hooks;
pub(crate) mod inherited_hooks;
pub(crate) mod local;
mod places;
mod session;

pub(crate) use hooks::{pay_owed_hooks, replica};
pub(crate) use places::may_write;

use crate::agent::{Agent, Mounts, unexpected};
use crate::parts::{self, Found};
use crate::pauses::refusal_of_backup;
use crate::purpose::Purpose;
use crate::volumes::{Volumes, id_shift};
use jaco_model::catalog::{Member, Members, shrinkage};
use jaco_model::command::{DataReport, Maintenance};
use jaco_model::entity::{
    Backup, Contents, Coverage, DataOperation, DataPhase, ForgottenBackup, GroupKey, GroupRecord,
};
use jaco_model::spec::{BackupSpec, Capture, IdShift, Retention};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, ServiceName, WallMs};
use jaco_queries::{accepted_backup, lacks_backup_container};
use jaco_state::{DataGroup, State};
use jaco_targets::{Patience, Store};
use jaco_volumes_core::PausePurpose;
use jaco_wire::agent::{BackUpTask, Outcome, Place, Repository, Task};
use session::{BackupSession, SessionWork};
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock};
use tokio::sync::Mutex;

/// The time from the end of a repository's check to the next. With a full week, a weekly backup would
/// begin just too early, and the packs of every second week would never be read back.
const CHECK_EVERY: Millis = Millis::secs(7 * 86_400 - 12 * 3_600);

/// The search for damage before a backup may take this fraction of its timeout.
const SEARCH_SHARE: u64 = 4;

/// A backup that exists, and the work after it.
#[derive(Debug, PartialEq)]
struct Stored {
    backup: Backup,
    maintenance: Maintenance,
}

/// The results so far. They outlast the session, which a timeout drops.
#[derive(Default)]
struct Results {
    published: OnceLock<Stored>,
    /// Takes the place of `published` in a frequent backup.
    coverage: Mutex<Option<Coverage>>,
    /// The time for which services were held, in all pauses.
    pause: Mutex<Option<Millis>>,
    n_pauses: AtomicU32,
    forgotten: Mutex<Vec<ForgottenBackup>>,
    /// The error of the `after` hook. The files are captured by then, so the backup goes on.
    failed_hook: OnceLock<Fault>,
    /// The error of the first empty dump. The backup fails with it once the files are stored.
    empty_dump: OnceLock<Fault>,
}

/// Returns the report of a whole backup. `stop` ends it early, with its fault.
pub(crate) async fn run(
    volumes: &Volumes,
    operation: &DataOperation,
    patience: &Patience,
    stop: impl Future<Output = Fault>,
) -> Result<DataReport, Fault> {
    let Some(mut group) = volumes.state().group(&operation.group) else {
        return Err(changed_meanwhile(&operation.group));
    };
    let Some(spec) = group.backup.clone() else {
        return Err(changed_meanwhile(&operation.group));
    };
    for service in services_at_rest(&volumes.state(), operation, &group) {
        omit_commands(&mut group, &service);
    }
    let record = volumes.state().data_groups.get(&group.key).cloned();
    let results = Results::default();
    // Dropping the backup ends its agent, its hold and its commands.
    let result = tokio::select! {
        biased;
        result = back_up(volumes, operation, &group, &spec, patience, &results) => result,
        fault = stop => Err(fault),
        fault = time_out(spec.timeout, patience) => Err(fault),
    };
    let result = match result {
        Ok(stored) => Ok(stored),
        Err(fault) => cut_short(results.published.into_inner(), fault),
    };
    let late_hook = hooks::after_all(volumes, &group).await.err();
    let failed_hook = results.failed_hook.into_inner().or(late_hook);
    let Stored { backup, mut maintenance } = with_hook(result, failed_hook)?;
    if let Some(mut fault) = results.empty_dump.into_inner() {
        if let Some(other) = &maintenance.fault {
            fault = fault.with("after", &other.message);
        }
        return Err(empty_dump::beside_files(fault, &backup));
    }

    let state = volumes.state();
    let is_accepted = accepted_backup(&state, &group.key, &spec.to).is_some();
    maintenance.shrank_from =
        size_in_doubt(maintenance.shrank_from, is_accepted, record.as_deref(), backup.size);
    maintenance.forgotten = results.forgotten.into_inner();
    Ok(DataReport::BackedUp { operation: operation.id, backup, maintenance })
}

/// Returns the size from which the backups have shrunk, by the agent's finding or by the group's
/// `record` from before this backup, which has `size`.
fn size_in_doubt(
    found: Option<u64>,
    is_accepted: bool,
    record: Option<&GroupRecord>,
    size: u64,
) -> Option<u64> {
    let by_record = shrank_from(record, size);
    if is_accepted && found == record.and_then(|record| record.shrank_from) {
        // The agent has handed on a shrinking that a user has accepted meanwhile.
        return by_record;
    }
    found.max(by_record)
}

/// Returns the services that do not run, and whose commands the backup does without.
fn services_at_rest(
    state: &State,
    operation: &DataOperation,
    group: &DataGroup,
) -> Vec<ServiceName> {
    let is_requested = jaco_queries::is_requested(state, operation);
    let skips_stopped = group.key.is_project() && !state.awaits_start(group);
    let is_at_rest = |service: &&ServiceName| {
        (is_requested && lacks_backup_container(state, group, service))
            || (skips_stopped && state.is_stopped(&group.key.deployment, service))
    };
    group.services.iter().filter(is_at_rest).cloned().collect()
}

/// Leaves a backup only the files of a service.
fn omit_commands(group: &mut DataGroup, service: &ServiceName) {
    for spec in group.backup.iter_mut().chain(group.member_backups.get_mut(service)) {
        spec.dump = None;
        spec.before = None;
        spec.after = None;
    }
    if matches!(group.capture, Capture::Tar { .. }) {
        group.capture = Capture::default();
    }
}

/// Blames the maintenance for a fault after the backup was published. A check that outlasts the
/// timeout or the agent's memory stays due, and would otherwise fail every later backup.
fn cut_short(published: Option<Stored>, fault: Fault) -> Result<Stored, Fault> {
    let Some(mut stored) = published else { return Err(fault) };
    stored.maintenance.fault = Some(fault);
    Ok(stored)
}

/// Adds the error of the `after` hook, which never discards a backup.
fn with_hook(result: Result<Stored, Fault>, hook: Option<Fault>) -> Result<Stored, Fault> {
    let Some(mut hook) = hook else { return result };
    let mut stored = result.map_err(|fault| fault.with("after", &hook.message))?;
    if let Some(other) = &stored.maintenance.fault {
        hook.message = format!("{}; so has the prune or check: {}", hook.message, other.message);
    }
    stored.maintenance.fault = Some(hook);
    Ok(stored)
}

async fn back_up(
    volumes: &Volumes,
    operation: &DataOperation,
    group: &DataGroup,
    spec: &BackupSpec,
    patience: &Patience,
    results: &Results,
) -> Result<Stored, Fault> {
    let id = operation.id;
    volumes.report(DataReport::Phase { operation: id, phase: DataPhase::Capturing }).await?;
    let Prepared { store, parts, mounts, task } =
        prepare(volumes, &operation.node, group, spec, patience).await?;
    let state = volumes.state();
    let purpose = PausePurpose::of_backup(&state, operation);
    let pause_refusal = refusal_of_backup(volumes, group, &parts, purpose).await?;
    hooks::before_all(volumes, group).await?;
    // Between its two hooks a service may be locked. The session ends the hurry.
    let commands = group.backup_commands();
    patience
        .set_hurried(commands.iter().any(|(_, own)| own.before.is_some() && own.after.is_some()));

    let now = volumes.cluster.now();
    let record = state.data_groups.get(&group.key).map(AsRef::as_ref);
    let unopened = if task.repository.must_exist { None } else { Some(id) };
    let work =
        SessionWork { unopened, group, parts: &parts, purpose, pause_refusal, patience, results };
    let session = BackupSession::new(volumes, work, now);
    let task = BackUpTask {
        now,
        keep: retention(spec.keep, state.find_target(&operation.target)?.prune, record),
        is_requested: purpose == PausePurpose::RequestedBackup,
        accepted: accepted_backup(&state, &group.key, &operation.target).map(str::to_owned),
        is_check_due: record.is_some_and(|record| is_check_due(record, now)),
        ..task
    };
    let agent = Agent::start(volumes, mounts, Task::BackUp(task)).await?;
    let outcome = tokio::select! {
        outcome = session.serve(agent, &*store) => outcome?,
        never = session.report_phases(id) => match never {},
    };
    match outcome {
        Outcome::BackedUp(backup, maintenance) => Ok(Stored { backup, maintenance }),
        other => Err(unexpected(&other)),
    }
}

/// All that the agent of a backup needs. The task forgets and checks nothing.
struct Prepared {
    store: Arc<dyn Store>,
    parts: Vec<Found>,
    mounts: Mounts,
    task: BackUpTask,
}

async fn prepare(
    volumes: &Volumes,
    me: &NodeId,
    group: &DataGroup,
    spec: &BackupSpec,
    patience: &Patience,
) -> Result<Prepared, Fault> {
    let name = group.key.to_string();
    let (store, repository) = volumes.open_repository(&spec.to, &name, true, patience).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let parts = if spec.files {
        parts::find(&engine, &state, group, me, Purpose::Backup).await?
    } else {
        Vec::new()
    };
    let mut mounts = Mounts::default();
    let places = places::mount(&engine, &state, &group.key, &name, &parts, &mut mounts).await?;
    let shift = id_shift(&engine, &state, &group.key).await?;
    let task = BackUpTask {
        exclude: spec.exclude.clone(),
        timezone: spec.timezone.clone(),
        search_limit: Millis(spec.timeout.0 / SEARCH_SHARE),
        has_frequent: spec.every.is_some(),
        ..plain_task(&state, group, repository, places, shift, volumes.cluster.now())
    };
    Ok(Prepared { store, parts, mounts, task })
}

/// Returns a task without the settings of the group's `backup`. It forgets and checks nothing.
fn plain_task(
    state: &State,
    group: &DataGroup,
    repository: Repository,
    places: Vec<Place>,
    id_shift: IdShift,
    now: WallMs,
) -> BackUpTask {
    let members = group.member_backups.iter();
    BackUpTask {
        repository,
        group: group.key.to_string(),
        contents: contents(state, group, &places, id_shift),
        places,
        capture: group.capture.clone(),
        exclude: Vec::new(),
        member_excludes: members.map(|(name, own)| (name.clone(), own.exclude.clone())).collect(),
        now,
        timezone: "UTC".to_owned(),
        keep: None,
        is_requested: false,
        accepted: None,
        search_limit: Millis(0),
        is_check_due: false,
        has_frequent: false,
        local_limits: None,
    }
}

fn contents(state: &State, group: &DataGroup, places: &[Place], id_shift: IdShift) -> Contents {
    let has_files = group.backup.as_ref().is_none_or(|spec| spec.files);
    let revision = state.current(&group.key.deployment);
    let pin = revision.and_then(|revision| revision.images.get(&group.key.service));
    let pin = pin.cloned().unwrap_or_default();
    Contents {
        capture: if has_files { group.capture.as_str() } else { "dump" }.to_owned(),
        revision: revision.map_or(0, |revision| revision.number.0),
        image: pin.reference,
        image_digest: pin.digest,
        parts: places.iter().map(|place| place.part.clone()).collect(),
        dump: group.backup.as_ref().and_then(dump_name),
        id_shift,
        members: members(state, group),
    }
}

fn members(state: &State, group: &DataGroup) -> Members {
    let revision = state.current(&group.key.deployment);
    let describe = |service: &ServiceName| {
        let pin = revision.and_then(|revision| revision.images.get(service));
        let pin = pin.cloned().unwrap_or_default();
        let mut linked = state.subgroup(group, service).services;
        linked.retain(|other| other != service);
        let dump = group.member_backups.get(service).and_then(dump_name);
        Member { image: pin.reference, image_digest: pin.digest, dump, linked }
    };
    group.members().iter().map(|service| (service.clone(), describe(service))).collect()
}

fn dump_name(spec: &BackupSpec) -> Option<String> {
    spec.dump.as_ref().map(|dump| dump.name.clone())
}

/// Returns the backups to keep, or `None` if none may be forgotten.
///
/// A failed attempt may have stored a backup without a report, so the next one forgets nothing.
fn retention(keep: Retention, may_delete: bool, record: Option<&GroupRecord>) -> Option<Retention> {
    let is_sound =
        record.is_some_and(|record| record.shrank_from.is_none() && record.failures.is_none());
    if may_delete && is_sound { Some(keep) } else { None }
}

/// Returns the size of the last recorded backup if `size` is less than half of it.
fn shrank_from(record: Option<&GroupRecord>, size: u64) -> Option<u64> {
    shrinkage(record?.last_backup.as_ref()?.size, size)
}

fn is_check_due(record: &GroupRecord, now: WallMs) -> bool {
    let last_check = record.maintained_at.unwrap_or(record.since);
    now.0.saturating_sub(last_check.0) >= CHECK_EVERY.0
}

fn changed_meanwhile(group: &GroupKey) -> Fault {
    Fault::new(ErrorCode::BackupFailed, format!("{group} was changed or removed meanwhile"))
}

/// Waits for the end of `timeout`, and names the target if the backup waits for it then.
async fn time_out(timeout: Millis, patience: &Patience) -> Fault {
    tokio::time::sleep(timeout.std()).await;
    let mut fault = too_slow(timeout);
    if let Some(cause) = patience.cause() {
        fault.message = format!("{}, and was waiting for {}", fault.message, cause.message);
    }
    fault
}

fn too_slow(timeout: Millis) -> Fault {
    Fault::new(ErrorCode::BackupFailed, format!("the backup has taken longer than {timeout}"))
        .with("hint", "check the target and the hooks, or raise `backup.timeout`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use jaco_model::entity::Failures;

    fn record() -> GroupRecord {
        GroupRecord {
            key: samples::group("db"),
            epoch: 0,
            since: WallMs(1_000),
            done_until: WallMs(0),
            last_backup: Some(samples::backup(100)),
            failures: None,
            shrank_from: None,
            maintained_at: None,
            maintenance_fault: None,
            forgotten: Vec::new(),
            frequent: None,
        }
    }

    #[test]
    fn nothing_is_forgotten_while_the_size_is_in_doubt() {
        let forgets = |may_delete, record| {
            retention(Retention::default(), may_delete, Some(&record)).is_some()
        };
        let fault = too_slow(Millis(1));
        let failures = Some(Failures { count: 1, at: WallMs(0), fault, remedied_at: None });
        assert!(forgets(true, record()));
        assert!(!forgets(false, record()));
        assert!(!forgets(true, GroupRecord { shrank_from: Some(300), ..record() }));
        assert!(!forgets(true, GroupRecord { failures, ..record() }));
        assert_eq!([49, 50].map(|size| shrank_from(Some(&record()), size)), [Some(100), None]);
    }

    #[test]
    fn each_weekly_backup_checks_the_repository_and_each_seventh_nightly_one() {
        let day = 86_400_000;
        let checked = GroupRecord { maintained_at: Some(WallMs(7 * day + 60_000)), ..record() };
        let due = |record: &GroupRecord| {
            [6, 7, 13, 14].map(|days| is_check_due(record, WallMs(days * day)))
        };
        assert_eq!(due(&record()), [false, true, true, true]);
        assert_eq!(due(&checked), [false, false, false, true]);
    }

    #[test]
    fn a_failed_after_hook_is_reported_and_keeps_the_backup() {
        let hook = Fault::new(ErrorCode::HookFailed, "exit 1");
        let slow = too_slow(Millis(1));
        let stored = |fault| {
            let maintenance = Maintenance { fault, ..Default::default() };
            Ok(Stored { backup: samples::backup(1), maintenance })
        };
        assert_eq!(with_hook(stored(None), Some(hook.clone())), stored(Some(hook.clone())));
        let both = with_hook(stored(Some(slow.clone())), Some(hook.clone())).unwrap();
        assert!(both.maintenance.fault.unwrap().message.ends_with(&slow.message));
        assert_eq!(with_hook(Err(slow.clone()), Some(hook)), Err(slow.with("after", "exit 1")));
    }

    #[test]
    fn a_fault_after_the_snapshot_fails_only_the_maintenance() {
        let fault = too_slow(Millis(1));
        let shrunk = |fault| {
            let maintenance = Maintenance { shrank_from: Some(9), fault, ..Maintenance::default() };
            Stored { backup: samples::backup(1), maintenance }
        };
        assert_eq!(cut_short(Some(shrunk(None)), fault.clone()), Ok(shrunk(Some(fault.clone()))));
        assert_eq!(cut_short(None, fault.clone()), Err(fault));
    }
}
