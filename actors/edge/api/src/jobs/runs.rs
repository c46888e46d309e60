//! Handlers that list, show and cancel runs. Starting one is in `runs/start.rs`.

mod request;
mod start;

use crate::jobs::schedules::next_times;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, not_found, rfc3339, unexpected_reply};
use crate::server::target::{find_deployment, find_service};
use jaco_endpoints::view::{RunTrigger, RunView};
use jaco_endpoints::{CancelRun, GetRun, ListRuns, RunsQuery};
use jaco_model::command::{Command, Reply, RunChange};
use jaco_model::entity::{Run, Trigger};
use jaco_model::{DeploymentName, Fault, Generation, InstanceId, RunId, ServiceName, WallMs};
use jaco_reports::shown_run;
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for ListRuns {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<RunView>> {
        let (state, _) = api.shown(api.state()?);
        check_query(&state, &self.query)?;
        let runs = state.runs.values();
        let runs = runs.filter(|run| is_selected(&self.query, &run.deployment, &run.service));
        let mut runs = Vec::from_iter(runs);
        runs.sort_by_key(|run| run.number);
        let now = api.backend.cluster_time();
        let mut next = BTreeMap::new();
        let views = runs.into_iter().map(|run| {
            let next_at = next.entry(run.schedule()).or_insert_with(|| next_time(&state, run, now));
            view(&state, run, next_at.clone())
        });
        Ok(views.collect())
    }
}

impl Handle for GetRun {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<RunView> {
        show(&api, &self.id)
    }
}

impl Handle for CancelRun {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RunView> {
        let prepare = async {
            let run = find_run(&*api.state()?, &self.id)?.id.clone();
            Ok((command(RunChange::Cancel { run }), ()))
        };
        let (reply, ()) = api.write(&request, prepare).await?;
        replied(&api, reply)
    }
}

pub(crate) fn command(change: RunChange) -> Command {
    Command::ChangeRuns { change: Box::new(change) }
}

/// Describes the run that a command has created or changed.
pub(crate) fn replied(api: &Api, reply: Reply) -> ApiResult<RunView> {
    let Reply::Run { run } = reply else { return Err(unexpected_reply()) };
    show(api, run.as_str())
}

fn show(api: &Api, id: &str) -> ApiResult<RunView> {
    let (state, _) = api.shown(api.state()?);
    let run = find_run(&state, id)?;
    Ok(view(&state, run, next_time(&state, run, api.backend.cluster_time())))
}

pub(crate) fn find_run<'s>(state: &'s State, id: &str) -> Result<&'s Arc<Run>, Fault> {
    state.runs.get(id).ok_or_else(|| unknown_run(state, id))
}

pub(crate) fn unknown_run(state: &State, id: &str) -> Fault {
    not_found("run", id, format!("there is no run named \"{id}\""))
        .suggesting(id, state.runs.keys().map(RunId::as_str))
        .with("hint", "`jaco get jobs` lists the runs that the history keeps")
}

/// Returns the id under which a node keeps the log of a run, also before it is placed.
pub(crate) fn log_id(run: &Run) -> InstanceId {
    let own = if run.in_replica { None } else { run.instance.clone() };
    own.unwrap_or_else(|| InstanceId { replica: run.id.as_str().into(), generation: Generation(1) })
}

/// Rejects a query with a name that does not exist.
pub(crate) fn check_query(state: &State, query: &RunsQuery) -> Result<(), Fault> {
    let Some(name) = &query.deployment else {
        let lone = |_| invalid_field("deployment", "required", "a service needs its deployment");
        return query.service.as_ref().map(lone).map_or(Ok(()), Err);
    };
    let name = find_deployment(state, name)?;
    let Some(service) = &query.service else { return Ok(()) };
    // A service that the files no longer have may still have runs.
    match state.runs_of(&(name.clone(), ServiceName::new(service))).next() {
        Some(_) => Ok(()),
        None => find_service(state, &name, service).map(drop).or_else(|unknown| {
            state
                .current(&name)
                .and_then(|record| record.spec.runnable(service))
                .map(drop)
                .ok_or(unknown)
        }),
    }
}

pub(crate) fn is_selected(
    query: &RunsQuery,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> bool {
    query.deployment.as_deref().is_none_or(|wanted| wanted == deployment.as_str())
        && query.service.as_deref().is_none_or(|wanted| wanted == service.as_str())
}

fn next_time(state: &State, run: &Run, now: WallMs) -> Option<String> {
    let key = run.schedule()?;
    next_times(state, &key, state.schedule_spec(&key)?, now).into_iter().next()
}

/// Leaves out the command and the environment, which a `read` token may not see.
pub(crate) fn view(state: &State, run: &Run, next_at: Option<String>) -> RunView {
    let (shown, fault) = shown_run(state, run);
    let time = match run.trigger {
        Trigger::Revision | Trigger::Command => None,
        Trigger::Schedule { time, .. } => time,
    };
    RunView {
        run: run.id.to_string(),
        deployment: run.deployment.to_string(),
        service: run.service.to_string(),
        state: shown.into(),
        ended: run.state.has_ended(),
        trigger: RunTrigger::from(&run.trigger),
        schedule: run.schedule().map(|key| key.to_string()),
        scheduled_at: time.map(rfc3339),
        next_at,
        revision: run.revision.0,
        image: run.image.reference.clone(),
        replica: run.instance.as_ref().map(|id| id.replica.to_string()),
        instance: run.instance.as_ref().map(ToString::to_string),
        host: run.host.as_ref().map(ToString::to_string),
        created_at: rfc3339(run.created_at),
        started_at: run.started_at.map(rfc3339),
        finished_at: run.finished_at.map(rfc3339),
        exit_code: run.exit_code,
        attempts: run.attempts,
        code: fault.as_ref().map(|fault| fault.code.to_string()),
        message: fault.map(|fault| fault.message),
        remedy: jaco_queries::run_blocker(state, run)
            .and_then(|mut blocker| blocker.details.remove("hint")),
        warnings: Vec::new(),
    }
}
