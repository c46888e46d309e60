//! The progress of schedules: each time gets one record, and is started at most once.
//!
//! Only the leader computes times. Nothing here reads an expression or a time zone.

use super::{START_WITHIN, check_room, end, history, new_run, stop, store};
use crate::apply::deploy::schedule::{not_found, stale};
use crate::apply::{Tx, replay};
use crate::injected_bugs::{InjectedBug, is_injected};
use jaco_model::entity::{RevisionRecord, Run, RunState, ScheduleKey, ScheduleRecord, Trigger};
use jaco_model::spec::{Concurrency, RunOptions, Schedule};
use jaco_model::{DeploymentName, ErrorCode, Fault, WallMs};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Number of started times that a schedule keeps on each side of `done_until`.
const STARTS_KEPT: usize = 100;

/// Makes the records of a deployment's schedules match its current revision and stopped services.
/// A schedule that is new, changed or started again begins now.
pub(in crate::apply) fn sync_schedules(tx: &mut Tx<'_>, name: &DeploymentName) {
    let before = tx.state.clone();
    let Some((deployment, current)) = before.deployments.get(name).zip(before.current(name)) else {
        return;
    };
    for gone in
        before.schedules_of(name).filter(|schedule| before.schedule_spec(&schedule.key).is_none())
    {
        tx.state.take::<ScheduleRecord>(&gone.key);
    }
    let previous = deployment.previous.and_then(|number| before.revision(name, number));
    for (service, spec) in &current.spec.services {
        let stopped = deployment.stopped.contains(service);
        for schedule in &spec.schedules {
            let deployment = name.clone();
            let service = service.clone();
            let key = ScheduleKey { deployment, service, name: schedule.name.clone() };
            let is_unchanged =
                previous.and_then(|record| declared(record, &key)).is_some_and(|earlier| {
                    (&earlier.expression, &earlier.timezone)
                        == (&schedule.expression, &schedule.timezone)
                });
            let old = match before.schedules.get(&key) {
                Some(record) => ScheduleRecord::clone(record),
                None => ScheduleRecord {
                    key,
                    paused: false,
                    stopped,
                    done_until: tx.now,
                    started: BTreeSet::new(),
                },
            };
            let since = if old.stopped && !stopped {
                tx.now
            } else if is_unchanged {
                old.done_until
            } else {
                current.applied_at
            };
            advance(tx, ScheduleRecord { stopped, ..old }, since);
        }
    }
    miss_suspended(tx, name);
    on_revision(tx, current);
    for run in tx.state.clone().active_runs_of(name) {
        let was_started = run.schedule().and_then(|key| before.schedules.get(&key));
        if was_started.is_some_and(|schedule| !schedule.stopped)
            && deployment.stopped.contains(&run.service)
        {
            stop(tx, run, Fault::canceled_by_stop());
        }
    }
    history::prune_former(tx, name);
}

/// Ends the runs that wait for a node although their schedule is paused, stopped or removed.
pub(super) fn miss_suspended(tx: &mut Tx<'_>, name: &DeploymentName) {
    let before = tx.state.clone();
    for run in before.active_runs_of(name).filter(|run| run.instance.is_none()) {
        let schedule = run.schedule().and_then(|key| before.schedules.get(&key));
        let is_suspended = schedule.is_none_or(|schedule| schedule.paused || schedule.stopped);
        if is_suspended && matches!(run.trigger, Trigger::Schedule { time: Some(_), .. }) {
            let message = "its schedule was paused, stopped or removed before it could start";
            stop(tx, run, Fault::new(ErrorCode::RunMissed, message));
        }
    }
}

/// Gives the current revision to the scheduled runs that still wait. After a rollback, they would
/// otherwise start the code that has just been taken back.
fn on_revision(tx: &mut Tx<'_>, current: &RevisionRecord) {
    if tx.state.predates(replay::UPDATED_WAITING_RUNS) {
        return;
    }
    let before = tx.state.clone();
    for run in before.active_runs_of(&current.spec.name) {
        if run.instance.is_some() || run.revision == current.number {
            continue;
        }
        let Some(schedule) = run.schedule().and_then(|key| declared(current, &key)) else {
            continue;
        };
        let job = current.spec.services.get(&run.service).and_then(|service| service.job);
        let mut run = Run {
            revision: current.number,
            image: current.images.get(&run.service).cloned().unwrap_or_default(),
            active_deadline: job.and_then(|job| job.active_deadline),
            ..Run::clone(run)
        };
        take_settings(&mut run, schedule);
        store(tx, run);
    }
}

fn take_settings(run: &mut Run, schedule: &Schedule) {
    let Schedule { command, user, in_replica, active_deadline, .. } = schedule.clone();
    run.active_deadline = active_deadline.or(run.active_deadline);
    run.options = RunOptions { command, user, ..RunOptions::default() };
    run.in_replica = in_replica;
}

fn declared<'a>(record: &'a RevisionRecord, key: &ScheduleKey) -> Option<&'a Schedule> {
    record.spec.services.get(&key.service)?.schedule(&key.name)
}

/// Stores a schedule whose times up to `time` are done.
pub(super) fn advance(tx: &mut Tx<'_>, mut record: ScheduleRecord, time: WallMs) {
    record.done_until = record.done_until.max(time);
    let done = record.started.range(..=record.done_until).rev().take(STARTS_KEPT);
    let later = record.started.iter().filter(|time| **time > record.done_until).take(STARTS_KEPT);
    record.started = done.chain(later).copied().collect();
    let deployment = record.key.deployment.clone();
    if tx.state.put(record) {
        tx.mark_changed(&deployment);
    }
}

/// Records one time of a schedule.
pub(super) fn record(
    tx: &mut Tx<'_>,
    key: &ScheduleKey,
    time: WallMs,
    start_by: WallMs,
) -> Result<(), Fault> {
    let progress =
        tx.state.schedules.get(key).cloned().ok_or_else(|| not_found("schedule", key))?;
    let is_suspended = progress.paused || progress.stopped || tx.state.is_paused();
    let is_done = time <= progress.done_until || progress.started.contains(&time);
    if is_suspended || is_done || time > tx.now {
        return Err(stale(format!("{key} is not due at {time}")));
    }
    let revision = revision_of(tx, key)?;
    let refusal = if tx.now > start_by {
        let message = format!("its time {time} was noticed after the starting deadline");
        Some((RunState::Missed, Fault::new(ErrorCode::RunMissed, message)))
    } else {
        admit(tx, key).err().map(|fault| (RunState::Skipped, fault))
    };
    let mut progress = ScheduleRecord::clone(&progress);
    progress.started.extend(refusal.is_none().then_some(time));
    advance(tx, progress, time);
    let run = scheduled_run(tx, &revision, key, Some(time), start_by);
    match refusal {
        Some((result, fault)) => end(tx, run, result, Some(fault)),
        None => store(tx, run),
    }
    Ok(())
}

/// Builds the run of `jaco cron run`, which also works while the schedule is paused.
pub(super) fn run_now(tx: &mut Tx<'_>, key: &ScheduleKey) -> Result<Run, Fault> {
    let revision = revision_of(tx, key)?;
    admit(tx, key)?;
    let start_by = WallMs(tx.now.0.saturating_add(START_WITHIN.0));
    Ok(scheduled_run(tx, &revision, key, None, start_by))
}

/// Returns the current revision, if it has the schedule.
fn revision_of(tx: &Tx<'_>, key: &ScheduleKey) -> Result<Arc<RevisionRecord>, Fault> {
    tx.live_deployment(&key.deployment)?;
    let current =
        tx.state.current(&key.deployment).filter(|record| declared(record, key).is_some());
    current.cloned().ok_or_else(|| not_found("schedule", key))
}

/// Applies the schedule's `concurrency` to a new run. Fails, without a change, if it is skipped.
fn admit(tx: &mut Tx<'_>, key: &ScheduleKey) -> Result<(), Fault> {
    let active = tx.state.runs_of_schedule(key).filter(|run| !run.state.has_ended());
    let active: Vec<Arc<Run>> = active.cloned().collect();
    let concurrency =
        tx.state.schedule_spec(key).map(|schedule| schedule.concurrency).unwrap_or_default();
    let replaced = replaced_runs(concurrency, &active)?;
    check_room(tx, &(key.deployment.clone(), key.service.clone()))?;
    for run in replaced {
        let cause = Fault::new(ErrorCode::RunCanceled, "replaced by the next run");
        stop(tx, run, cause.replaced_by_next_run());
    }
    Ok(())
}

/// Returns those of a schedule's active runs that a new one replaces, or the reason to skip it.
fn replaced_runs(concurrency: Concurrency, active: &[Arc<Run>]) -> Result<&[Arc<Run>], Fault> {
    match (concurrency, active.first()) {
        (Concurrency::Forbid, Some(earlier)) => {
            let id = &earlier.id;
            let hint = format!("wait for it, or stop it with `jaco job cancel {id}`");
            let fault = Fault::new(ErrorCode::RunSkipped, format!("{id} has not ended"));
            Err(fault.with_user(id).with("hint", hint))
        }
        (Concurrency::Replace, _) => Ok(active),
        (Concurrency::Forbid | Concurrency::Allow, _) => Ok(&[]),
    }
}

fn scheduled_run(
    tx: &mut Tx<'_>,
    revision: &RevisionRecord,
    key: &ScheduleKey,
    time: Option<WallMs>,
    start_by: WallMs,
) -> Run {
    let mut run =
        new_run(tx, revision, &key.service, Trigger::Schedule { name: key.name.clone(), time });
    run.start_by = Some(start_by);
    if let Some(schedule) = declared(revision, key) {
        take_settings(&mut run, schedule);
    }
    run
}

/// Gives up the times and the waiting runs before a rescue or restore, because the lost part of the
/// log may have started them.
pub(in crate::apply) fn forget_due(tx: &mut Tx<'_>) {
    skip_to_now(tx);
    for run in tx.state.clone().active_runs().filter(|run| run.instance.is_none()) {
        let fault =
            Fault::new(ErrorCode::RunMissed, "it was waiting when the cluster was recovered");
        end(tx, Run::clone(run), RunState::Missed, Some(fault));
    }
}

/// Lets all schedules begin now.
pub(in crate::apply) fn skip_to_now(tx: &mut Tx<'_>) {
    for record in tx.state.schedules.clone().values() {
        advance(tx, ScheduleRecord::clone(record), tx.now);
    }
}

/// Makes the times after `to` due again, except those that were started.
pub(in crate::apply) fn set_back(tx: &mut Tx<'_>, to: WallMs) {
    let before = tx.state.clone();
    for record in before.schedules.values().filter(|record| record.done_until > to) {
        let mut record = ScheduleRecord { done_until: to, ..ScheduleRecord::clone(record) };
        for run in before.runs_of_schedule(&record.key) {
            if let Trigger::Schedule { time: Some(time), .. } = run.trigger
                && time > to
                && run.instance.is_none()
            {
                record.started.remove(&time);
                tx.state.take::<Run>(&run.id);
            }
        }
        record.started.retain(|_| !is_injected(InjectedBug::ForgottenStarts));
        advance(tx, record, to);
    }
}
