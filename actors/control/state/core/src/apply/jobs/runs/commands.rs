//! The commands of users: start and cancel a run, run and pause a schedule.

use super::{START_WITHIN, check_room, new_run, schedules, stop, store};
use crate::apply::Tx;
use crate::apply::cluster::node::{invalid, unknown_node};
use crate::apply::deploy::scale::unknown_service;
use crate::apply::deploy::schedule::not_found;
use jaco_model::command::{NewRun, Reply, RunChange};
use jaco_model::entity::{AuditType, RevisionRecord, Run, ScheduleKey, ScheduleRecord, Trigger};
use jaco_model::{ErrorCode, Fault, Millis, RunId, WallMs};
use std::collections::BTreeSet;

/// Time for which an attached run, and so a user at a terminal, waits for a node.
const ATTACHED_START_WITHIN: Millis = Millis::secs(30);

pub(in crate::apply) fn change(tx: &mut Tx<'_>, change: &RunChange) -> Result<Reply, Fault> {
    let run = match change {
        RunChange::Start(new) => start(tx, new)?,
        RunChange::RunSchedule { schedule } => schedules::run_now(tx, schedule)?,
        RunChange::Cancel { run } => return cancel(tx, run),
        RunChange::Pause { schedules, paused } => return pause(tx, schedules, *paused),
    };
    audit(tx, AuditType::Run, &run);
    let id = run.id.clone();
    store(tx, run);
    Ok(Reply::Run { run: id })
}

fn start(tx: &mut Tx<'_>, new: &NewRun) -> Result<Run, Fault> {
    let name = &new.deployment;
    tx.live_deployment(name)?;
    let record = tx.state.current(name).cloned().ok_or_else(|| tx.unknown_deployment(name))?;
    validate(tx, &record, new)?;
    let run = new_run(tx, &record, &new.service, Trigger::Command);
    let within = if new.options.attached { ATTACHED_START_WITHIN } else { START_WITHIN };
    Ok(Run {
        image: new.image.clone().unwrap_or(run.image),
        options: new.options.clone(),
        node: new.node.clone(),
        start_by: Some(WallMs(tx.now.0.saturating_add(within.0))),
        active_deadline: new.active_deadline.or(run.active_deadline),
        ..run
    })
}

fn validate(tx: &Tx<'_>, record: &RevisionRecord, new: &NewRun) -> Result<(), Fault> {
    let state = &*tx.state;
    let spec = &*record.spec;
    let name = &new.service;
    if record.number != new.revision {
        let message = format!("deployment \"{}\" has just been changed; try again", spec.name);
        return Err(
            Fault::new(ErrorCode::RevisionConflict, message).with("revision", record.number)
        );
    }
    let service = spec.runnable(name.as_str()).ok_or_else(|| unknown_service(Some(spec), name))?;
    let key = (spec.name.clone(), name.clone());
    match &new.image {
        Some(pin) => state.check_run_image(tx.rights(), &key, pin)?,
        None if record.images.contains_key(name) => {}
        None => {
            return Err(invalid(format!("service \"{name}\" has no image"), "image", "required"));
        }
    }
    // Even the service's own command can be a shell that reads the caller's input.
    if !tx.rights().privileged {
        state.check_unprivileged_session(spec, name, &BTreeSet::new())?;
    }
    if let Some(node) = new.node.as_ref().filter(|node| !state.nodes.contains_key(*node)) {
        return Err(unknown_node(node));
    }
    state.check_second_server(spec, service, &new.options, false)?;
    check_room(tx, &key)
}

fn cancel(tx: &mut Tx<'_>, id: &RunId) -> Result<Reply, Fault> {
    let run = tx.state.runs.get(id).cloned().ok_or_else(|| not_found("run", id))?;
    if !run.state.has_ended() {
        audit(tx, AuditType::RunCancel, &run);
        stop(tx, &run, Fault::new(ErrorCode::RunCanceled, format!("canceled by {}", tx.identity)));
    }
    Ok(Reply::Run { run: id.clone() })
}

fn pause(tx: &mut Tx<'_>, keys: &[ScheduleKey], paused: bool) -> Result<Reply, Fault> {
    if let Some(key) = keys.iter().find(|key| !tx.state.schedules.contains_key(*key)) {
        return Err(not_found("schedule", key));
    }
    for key in keys {
        let old = tx.state.schedules.get(key).filter(|schedule| schedule.paused != paused);
        let Some(old) = old.map(|schedule| ScheduleRecord::clone(schedule)) else { continue };
        let since = if paused { old.done_until } else { tx.now };
        schedules::advance(tx, ScheduleRecord { paused, ..old }, since);
        schedules::miss_suspended(tx, &key.deployment);
        let kind = if paused { AuditType::CronPause } else { AuditType::CronResume };
        tx.audit(
            kind,
            &[("deployment", key.deployment.to_string()), ("schedule", key.to_string())],
        );
    }
    Ok(Reply::Done)
}

/// The command and the environment are not recorded, because they may hold secrets.
fn audit(tx: &mut Tx<'_>, kind: AuditType, run: &Run) {
    let facts = [
        ("deployment", run.deployment.to_string()),
        ("service", run.service.to_string()),
        ("run", run.id.to_string()),
        ("image", run.image.reference.clone()),
    ];
    tx.audit(kind, &facts);
}
