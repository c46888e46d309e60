//! `jaco why` for work that ends: a run, a failed job, and the schedules of a service.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::fixes::memory_remedy;
use jaco_model::entity::{Replica, Run, RunState, ScheduleKey, Trigger};
use jaco_model::spec::{Schedule, ServiceSpec};
use jaco_model::{DeploymentName, RunId, ServiceName};
use jaco_reports::{schedule_problem, shown_run, waiver_of};
use jaco_state::Verdict;
use jaco_views::{SubjectKind, WhyView};

/// Explains a service that has runs instead of replicas: a scheduled or a disabled one.
pub(crate) fn explain_service(
    cx: Context<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Service, format!("{deployment}/{service}"));
    let Some(record) = cx.state.current(deployment) else { return chain.end("") };
    let applied = format!("revision {} by {}", record.number, record.identity);
    chain.add_since("manifest", "state", Some(record.applied_at), Ok(applied));
    let Some(spec) = record.spec.services.get(service) else {
        return chain.end("its profile is disabled, so only `jaco run` starts it");
    };
    schedule_links(cx, &mut chain, deployment, spec);
    let runs = cx.state.runs_of(&(deployment.clone(), service.clone()));
    for run in runs.filter(|run| !run.state.has_ended()) {
        chain.add("run", "state", run_link(cx, run));
    }
    chain.end("it has no replicas, and runs on its schedule")
}

pub(crate) fn explain_run(cx: Context<'_>, id: &RunId) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Run, id.to_string());
    let Some(run) = cx.state.runs.get(id) else { return chain.end("") };
    let cause = match &run.trigger {
        Trigger::Revision => "an apply, rollback or restart",
        Trigger::Command => "`jaco run`",
        Trigger::Schedule { time: Some(_), .. } => "its schedule",
        Trigger::Schedule { time: None, .. } => "`jaco cron run`",
    };
    let Run { deployment, service, revision, .. } = run.as_ref();
    let origin = format!("service {service} of {deployment}, revision {revision}, for {cause}");
    chain.add_since("manifest", "state", Some(run.created_at), Ok(origin));
    chain.add_since("run", "state", run.finished_at.or(run.started_at), run_link(cx, run));
    chain.end(describe(cx, run))
}

/// Adds one link for each schedule of a service.
pub(crate) fn schedule_links(
    cx: Context<'_>,
    chain: &mut Chain,
    deployment: &DeploymentName,
    service: &ServiceSpec,
) {
    for schedule in &service.schedules {
        let deployment = deployment.clone();
        let name = schedule.name.clone();
        let key = ScheduleKey { deployment, service: service.name.clone(), name };
        chain.add("schedule", "state", schedule_link(cx, &key, schedule));
    }
}

pub(crate) fn schedule_link(cx: Context<'_>, key: &ScheduleKey, schedule: &Schedule) -> Link {
    let times = format!("{key} ({}, {})", schedule.expression, schedule.timezone);
    let rest = if cx.state.schedules.get(key).is_some_and(|record| record.paused) {
        format!("; paused until `jaco cron resume {key}`")
    } else if cx.state.is_stopped(&key.deployment, &key.service) {
        "; stopped until `jaco start`".to_owned()
    } else {
        String::new()
    };
    if let Some(fault) = schedule_problem(cx.state, key) {
        let fix = match fault.run().and_then(|id| cx.state.runs.get(id)) {
            Some(run) => fix_for(cx, run),
            None => format!("`jaco cron ls {}` shows the schedules", key.deployment),
        };
        return Err(BrokenLink::of(&fault, format!("{}{rest}", fault.message), fix));
    }
    Ok(match jaco_reports::last_run(cx.state, key) {
        Some(run) => format!("{times}: {}{rest}", describe(cx, run)),
        None => format!("{times} has not run yet{rest}"),
    })
}

/// Returns the link for the slot of a job that a rollback has waived, or that has failed for good.
pub(crate) fn settled(cx: Context<'_>, replica: &Replica, verdict: &Verdict) -> Option<Link> {
    let waiver = waiver_of(cx.state, &replica.deployment, &replica.service);
    let (Some(waiver), Verdict::Finished) = (waiver, verdict) else {
        return failure(cx, replica, verdict).map(Err);
    };
    let last = last_run(cx, replica).map(|run| format!("; {}", describe(cx, run)));
    Some(Ok(format!("{}{}", waiver.activity(), last.unwrap_or_default())))
}

/// Returns the link for the slot of a job that has failed for good.
pub(crate) fn failure(cx: Context<'_>, replica: &Replica, verdict: &Verdict) -> Option<BrokenLink> {
    let Verdict::Failed(_) = verdict else { return None };
    let run = last_run(cx, replica).filter(|run| run.state == RunState::Failed)?;
    let mut link = run_link(cx, run).err()?;
    let rollout = cx.state.rollouts.get(&(replica.deployment.clone(), replica.service.clone()));
    if let Some(hint) = rollout.and_then(|rollout| rollout.reason.as_ref()?.detail("hint")) {
        link.fix = format!("{}; {hint}", link.fix);
    }
    Some(link)
}

fn last_run<'a>(cx: Context<'a>, replica: &Replica) -> Option<&'a Run> {
    let is_own = |run: &Run| {
        run.trigger == Trigger::Revision
            && run.instance.as_ref().is_some_and(|id| id.replica == replica.id)
    };
    let mut runs = cx.state.runs_of(&(replica.deployment.clone(), replica.service.clone()));
    runs.rfind(|run| is_own(run)).map(AsRef::as_ref)
}

fn run_link(cx: Context<'_>, run: &Run) -> Link {
    let detail = describe(cx, run);
    let fix = fix_for(cx, run);
    match shown_run(cx.state, run) {
        (RunState::Succeeded | RunState::Running, _) => Ok(detail),
        (_, Some(fault)) => broken(fault.code, format!("{detail}: {}", fault.message), fix),
        (shown, None) => broken(shown.as_str(), detail, fix),
    }
}

fn fix_for(cx: Context<'_>, run: &Run) -> String {
    let Run { id, deployment, service, .. } = run;
    if let Some(remedy) = run.fault.as_ref().and_then(memory_remedy) {
        return remedy.to_owned();
    }
    match shown_run(cx.state, run).0 {
        RunState::Pending | RunState::Running => {
            format!("run `jaco wait job/{id}`, or `jaco job cancel {id}`")
        }
        RunState::Succeeded | RunState::Failed => format!("`jaco job logs {id}` shows its output"),
        RunState::Unknown if !run.state.has_ended() => {
            format!("bring its node back, or give it up with `jaco job cancel {id}`")
        }
        RunState::Unknown | RunState::Skipped | RunState::Missed => {
            format!("`jaco get jobs {deployment}/{service}` lists the other runs")
        }
    }
}

/// Describes a run, as in `shop-backup.run7 failed on n1 with exit code 2`.
fn describe(cx: Context<'_>, run: &Run) -> String {
    let (shown, _) = shown_run(cx.state, run);
    let verb = match shown {
        RunState::Succeeded | RunState::Failed => "",
        RunState::Skipped | RunState::Missed => "was ",
        RunState::Pending | RunState::Running | RunState::Unknown => "is ",
    };
    let host = run.host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    let code = match run.exit_code {
        Some(code) if shown == RunState::Failed => format!(" with exit code {code}"),
        _ => String::new(),
    };
    format!("{} {verb}{}{host}{code}", run.id, shown.as_str())
}
