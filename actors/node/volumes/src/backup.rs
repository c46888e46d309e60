//! Performs one backup: the checks, the hooks, and the task of its agent.

mod hooks;
mod parts;
mod session;

pub(crate) use hooks::pay_owed_hooks;
pub(crate) use parts::subpath_of;

use crate::agent::{Agent, Mounts, unexpected};
use crate::volumes::{Volumes, id_shift};
use jaco_model::catalog::shrinkage;
use jaco_model::command::{DataReport, Maintenance};
use jaco_model::entity::{
    Backup, Contents, DataOperation, DataPhase, ForgottenBackup, GroupRecord, Part,
};
use jaco_model::spec::{BackupSpec, Capture, IdShift, Retention};
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use jaco_state::{DataGroup, State};
use jaco_wire::agent::{BackUpTask, Outcome, Task};
use session::BackupSession;
use std::sync::OnceLock;
use tokio::sync::Mutex;

/// The time from the end of a repository's check to the next. With a full week, a weekly backup would
/// begin just too early, and the packs of every second week would never be read back.
const CHECK_EVERY: Millis = Millis::secs(7 * 86_400 - 12 * 3_600);

/// The search for damage before a backup may take this fraction of its timeout.
const SEARCH_SHARE: u64 = 4;

/// A backup that exists, and the work after it.
type Stored = (Backup, Maintenance);

/// The results so far. They outlast the session, which a timeout drops.
#[derive(Default)]
struct Results {
    published: OnceLock<Stored>,
    forgotten: Mutex<Vec<ForgottenBackup>>,
    /// The error of the `after` hook. The files are captured by then, so the backup goes on.
    failed_hook: OnceLock<Fault>,
}

/// Returns the report of a whole backup. `stop` ends it early, with its fault.
pub(crate) async fn run(
    volumes: &Volumes,
    operation: &DataOperation,
    stop: impl Future<Output = Fault>,
) -> Result<DataReport, Fault> {
    let group = volumes.state().group(&operation.group);
    let Some((mut spec, mut group)) = group.and_then(|it| Some((it.backup.clone()?, it))) else {
        let message = format!("{} was changed or removed meanwhile", operation.group);
        return Err(Fault::new(ErrorCode::BackupFailed, message));
    };
    if volumes.state().is_requested(operation) && volumes.state().lacks_backup_container(&group) {
        omit_commands(&mut group, &mut spec);
    }
    let (record, results) =
        (volumes.state().data_groups.get(&group.key).cloned(), Results::default());
    // Dropping the backup ends its agent, its hold and its commands.
    let result = tokio::select! {
        biased;
        result = back_up(volumes, operation, &group, &spec, &results) => result,
        fault = stop => Err(fault),
        () = tokio::time::sleep(spec.timeout.std()) => Err(too_slow(spec.timeout)),
    };
    let result = result.or_else(|fault| cut_short(results.published.into_inner(), fault));
    let late_hook = hooks::after(volumes, &group.key).await.err();
    let (backup, mut maintenance) =
        with_hook(result, results.failed_hook.into_inner().or(late_hook))?;
    let state = volumes.state();
    let doubt = record.as_ref().and_then(|record| record.shrank_from);
    if maintenance.shrank_from == doubt && state.accepted_backup(&group.key, &spec.to).is_some() {
        // The agent has handed on a shrinking that a user has accepted meanwhile.
        maintenance.shrank_from = None;
    }
    maintenance.shrank_from =
        maintenance.shrank_from.max(shrank_from(record.as_deref(), backup.size));
    maintenance.forgotten = results.forgotten.into_inner();
    if state.feature_level() < level::BACKUP_FINDINGS {
        maintenance.forgotten.clear();
    }
    Ok(DataReport::BackedUp { operation: operation.id, backup, maintenance })
}

/// Leaves a backup only its files, which are at rest while the service does not run.
fn omit_commands(group: &mut DataGroup, spec: &mut BackupSpec) {
    (spec.dump, spec.before, spec.after) = (None, None, None);
    if matches!(group.capture, Capture::Tar { .. }) {
        group.capture = Capture::default();
    }
}

/// Blames the maintenance for a fault after the backup was published. A check that outlasts the
/// timeout or the agent's memory stays due, and would otherwise fail every later backup.
fn cut_short(published: Option<Stored>, fault: Fault) -> Result<Stored, Fault> {
    let Some((backup, maintenance)) = published else { return Err(fault) };
    Ok((backup, Maintenance { fault: Some(fault), ..maintenance }))
}

/// Adds the error of the `after` hook, which never discards a backup.
fn with_hook(result: Result<Stored, Fault>, hook: Option<Fault>) -> Result<Stored, Fault> {
    let Some(mut hook) = hook else { return result };
    let (backup, maintenance) = result.map_err(|fault| fault.with("after", &hook.message))?;
    if let Some(other) = &maintenance.fault {
        hook.message = format!("{}; so has the prune or check: {}", hook.message, other.message);
    }
    Ok((backup, Maintenance { fault: Some(hook), ..maintenance }))
}

async fn back_up(
    volumes: &Volumes,
    operation: &DataOperation,
    group: &DataGroup,
    spec: &BackupSpec,
    results: &Results,
) -> Result<Stored, Fault> {
    let (id, name) = (operation.id, group.key.to_string());
    volumes.report(DataReport::Phase { operation: id, phase: DataPhase::Capturing }).await?;
    let (store, repository) = volumes.open_repository(&operation.target, &name, true).await?;
    let (engine, state) = (volumes.engine().await?, volumes.state());
    let parts = match spec.files {
        true => parts::find(&engine, &state, group, &operation.node).await?,
        false => Vec::new(),
    };
    let mut mounts = Mounts::default();
    let places = parts::mount(&engine, &state, &group.key, &parts, &mut mounts).await?;
    let shift = id_shift(&engine, &state, &group.key).await?;
    hooks::before(volumes, &group.key, spec).await?;

    let (now, record) =
        (volumes.cluster.now(), state.data_groups.get(&group.key).map(AsRef::as_ref));
    let session =
        BackupSession::new(volumes, id, group, &parts, repository.must_exist, now, results);
    let task = BackUpTask {
        repository,
        group: name,
        places,
        capture: group.capture.clone(),
        exclude: spec.exclude.clone(),
        contents: contents(
            &state,
            group,
            spec,
            parts.iter().map(|it| it.part.clone()).collect(),
            shift,
        ),
        now,
        timezone: spec.timezone.clone(),
        keep: retention(spec.keep, state.find_target(&operation.target)?.prune, record),
        is_requested: state.is_requested(operation),
        accepted: state.accepted_backup(&group.key, &operation.target).map(str::to_owned),
        search_limit: Millis(spec.timeout.0 / SEARCH_SHARE),
        is_check_due: record.is_some_and(|it| is_check_due(it, now)),
    };
    let agent = Agent::start(volumes, mounts, Task::BackUp(task)).await?;
    let outcome = tokio::select! {
        outcome = agent.run(Some(&*store), &session) => outcome?,
        never = session.report_phases() => match never {},
    };
    match outcome {
        Outcome::BackedUp(backup, maintenance) => Ok((backup, maintenance)),
        other => Err(unexpected(&other)),
    }
}

fn contents(
    state: &State,
    group: &DataGroup,
    spec: &BackupSpec,
    parts: Vec<Part>,
    id_shift: IdShift,
) -> Contents {
    let revision = state.current(&group.key.deployment);
    let pin =
        revision.and_then(|it| it.images.get(&group.key.service)).cloned().unwrap_or_default();
    Contents {
        capture: if spec.files { group.capture.as_str() } else { "dump" }.to_owned(),
        revision: revision.map_or(0, |it| it.number.0),
        image: pin.reference,
        image_digest: pin.digest,
        parts,
        dump: spec.dump.as_ref().map(|it| it.name.clone()),
        id_shift,
    }
}

/// Returns the backups to keep, or `None` if none may be forgotten.
///
/// A failed attempt may have stored a backup without a report, so the next one forgets nothing.
fn retention(keep: Retention, may_delete: bool, record: Option<&GroupRecord>) -> Option<Retention> {
    let is_sound = record.is_some_and(|it| it.shrank_from.is_none() && it.failures.is_none());
    (may_delete && is_sound).then_some(keep)
}

/// Returns the size of the last recorded backup if `size` is less than half of it.
fn shrank_from(record: Option<&GroupRecord>, size: u64) -> Option<u64> {
    shrinkage(record?.last_backup.as_ref()?.size, size)
}

fn is_check_due(record: &GroupRecord, now: WallMs) -> bool {
    now.0.saturating_sub(record.maintained_at.unwrap_or(record.since).0) >= CHECK_EVERY.0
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
        }
    }

    #[test]
    fn nothing_is_forgotten_while_the_size_is_in_doubt() {
        let forgets =
            |may_delete, it| retention(Retention::default(), may_delete, Some(&it)).is_some();
        let failures = Some(Failures { count: 1, at: WallMs(0), fault: too_slow(Millis(1)) });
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
        let due =
            |it: &GroupRecord| [6, 7, 13, 14].map(|days| is_check_due(it, WallMs(days * day)));
        assert_eq!(due(&record()), [false, true, true, true]);
        assert_eq!(due(&checked), [false, false, false, true]);
    }

    #[test]
    fn a_failed_after_hook_is_reported_and_keeps_the_backup() {
        let (hook, slow) = (Fault::new(ErrorCode::HookFailed, "exit 1"), too_slow(Millis(1)));
        let stored = |fault| Ok((samples::backup(1), Maintenance { fault, ..Default::default() }));
        assert_eq!(with_hook(stored(None), Some(hook.clone())), stored(Some(hook.clone())));
        let both = with_hook(stored(Some(slow.clone())), Some(hook.clone())).unwrap().1.fault;
        assert!(both.unwrap().message.ends_with(&slow.message));
        assert_eq!(with_hook(Err(slow.clone()), Some(hook)), Err(slow.with("after", "exit 1")));
    }

    #[test]
    fn a_fault_after_the_snapshot_fails_only_the_maintenance() {
        let (backup, fault) = (samples::backup(1), too_slow(Millis(1)));
        let shrunk = Maintenance { shrank_from: Some(9), ..Maintenance::default() };
        let expected =
            (backup.clone(), Maintenance { fault: Some(fault.clone()), ..shrunk.clone() });
        assert_eq!(cut_short(Some((backup, shrunk)), fault.clone()), Ok(expected));
        assert_eq!(cut_short(None, fault.clone()), Err(fault));
    }
}
