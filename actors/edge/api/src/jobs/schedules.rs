//! Handlers that list, run, pause and resume schedules.

use crate::jobs::runs::{self, check_query, command, is_selected, replied};
use crate::jobs::sessions::check_run_privilege;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, not_found, rfc3339};
use jaco_endpoints::view::{RunView, ScheduleRequest, ScheduleView};
use jaco_endpoints::{ListSchedules, PauseSchedules, ResumeSchedules, RunSchedule, RunsQuery};
use jaco_model::command::RunChange;
use jaco_model::entity::ScheduleKey;
use jaco_model::spec::{DeploymentSpec, Schedule};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_reports::{last_run, schedule_problem};
use jaco_state::State;
use std::sync::Arc;

/// The number of coming times that are shown.
const TIMES_SHOWN: usize = 3;

impl Handle for ListSchedules {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ScheduleView>> {
        let (state, _) = api.shown(api.state()?);
        check_query(&state, &self.query)?;
        Ok(views(&state, &self.query, api.backend.cluster_time()))
    }
}

impl Handle for RunSchedule {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RunView> {
        let request = request.with_body(&self.body);
        let prepare = async {
            let state = api.state()?;
            let keys = select(&state, &self.name, &self.body)?;
            let [schedule] = &keys[..] else {
                let names = Vec::from_iter(keys.iter().map(ToString::to_string)).join(", ");
                let message = format!("name one schedule: {names}");
                return Err(invalid_field("name", "ambiguous", message).into());
            };
            if let Some(record) = state.current(&schedule.deployment) {
                let rights = &request.caller.rights;
                check_run_privilege(&api, rights, &record.spec, &schedule.service).await?;
            }
            Ok((command(RunChange::RunSchedule { schedule: schedule.clone() }), ()))
        };
        let (reply, ()) = api.write(&request, prepare).await?;
        replied(&api, reply)
    }
}

impl Handle for PauseSchedules {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<ScheduleView>> {
        pause(&api, request, self.name, self.body, true).await
    }
}

impl Handle for ResumeSchedules {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<ScheduleView>> {
        pause(&api, request, self.name, self.body, false).await
    }
}

async fn pause(
    api: &Api,
    request: RequestContext,
    name: String,
    body: ScheduleRequest,
    paused: bool,
) -> ApiResult<Vec<ScheduleView>> {
    let prepare = async {
        let schedules = select(&*api.state()?, &name, &body)?;
        Ok((command(RunChange::Pause { schedules, paused }), ()))
    };
    api.write(&request.with_body(&body), prepare).await?;
    let state = api.state()?;
    let now = api.backend.cluster_time();
    let query = RunsQuery { deployment: Some(name), service: body.service };
    let named = current(&state, &query).filter(|(key, _)| has_name(key, body.name.as_deref()));
    Ok(named.map(|(key, schedule)| view(&state, &key, schedule, now)).collect())
}

/// Returns the schedules that a request means, which are at least one.
fn select(
    state: &State,
    deployment: &str,
    wanted: &ScheduleRequest,
) -> Result<Vec<ScheduleKey>, Fault> {
    let service = wanted.service.clone();
    let query = RunsQuery { deployment: Some(deployment.to_owned()), service };
    check_query(state, &query)?;
    let (named, others): (Vec<_>, Vec<_>) = current(state, &query)
        .map(|(key, _)| key)
        .partition(|key| has_name(key, wanted.name.as_deref()));
    if !named.is_empty() {
        return Ok(named);
    }
    let owner =
        query.service.map_or(deployment.to_owned(), |service| format!("{deployment}/{service}"));
    Err(match &wanted.name {
        Some(name) => {
            not_found("schedule", name, format!("{owner} has no schedule named \"{name}\""))
                .suggesting(
                    name,
                    others.iter().map(|key| &*key.name).filter(|other| !other.is_empty()),
                )
        }
        None => not_found("schedule", &owner, format!("{owner} has no schedule"))
            .with("hint", "`x-jaco.schedule` or `x-jaco.cron` gives a service one"),
    })
}

fn has_name(key: &ScheduleKey, name: Option<&str>) -> bool {
    name.is_none_or(|name| name == key.name)
}

/// Describes the selected schedules of the current revisions.
pub(crate) fn views(state: &State, query: &RunsQuery, now: WallMs) -> Vec<ScheduleView> {
    current(state, query).map(|(key, schedule)| view(state, &key, schedule, now)).collect()
}

/// Describes the schedules of `spec` as an apply would leave them, which starts stopped services.
pub(crate) fn planned(state: &State, spec: &DeploymentSpec, now: WallMs) -> Vec<ScheduleView> {
    let views = of_spec(spec).map(|(key, schedule)| {
        let next = if is_paused(state, &key) { Vec::new() } else { times_after(schedule, now) };
        ScheduleView { next, ..view(state, &key, schedule, now) }
    });
    views.collect()
}

/// Warns of each schedule that an apply of `spec` removes, because no replica changes with it.
pub(crate) fn removals(state: &State, spec: &DeploymentSpec) -> Vec<Fault> {
    let before = state.current(&spec.name).into_iter().flat_map(|record| of_spec(&record.spec));
    let gone = before.filter(|(key, _)| of_spec(spec).all(|(kept, _)| kept != *key));
    let warning = |(key, _)| {
        Fault::new(ErrorCode::ValidationFailed, format!("the schedule {key} is removed"))
    };
    gone.map(warning).collect()
}

fn current<'a>(
    state: &'a State,
    query: &'a RunsQuery,
) -> impl Iterator<Item = (ScheduleKey, &'a Schedule)> {
    let records = state.deployments.keys().filter_map(|name| state.current(name));
    let all = records.flat_map(|record| of_spec(&record.spec));
    all.filter(|(key, _)| is_selected(query, &key.deployment, &key.service))
}

fn of_spec(spec: &DeploymentSpec) -> impl Iterator<Item = (ScheduleKey, &Schedule)> {
    spec.services.values().flat_map(move |service| {
        service.schedules.iter().map(move |schedule| {
            let deployment = spec.name.clone();
            let service = service.name.clone();
            (ScheduleKey { deployment, service, name: schedule.name.clone() }, schedule)
        })
    })
}

fn view(state: &State, key: &ScheduleKey, schedule: &Schedule, now: WallMs) -> ScheduleView {
    let next = next_times(state, key, schedule, now);
    ScheduleView {
        schedule: key.to_string(),
        deployment: key.deployment.to_string(),
        service: key.service.to_string(),
        expression: schedule.expression.clone(),
        timezone: schedule.timezone.clone(),
        paused: is_paused(state, key),
        last: last_run(state, key).map(|run| runs::view(state, run, next.first().cloned())),
        next,
        problem: schedule_problem(state, key),
    }
}

/// Returns the coming times, of which a paused or stopped schedule has none.
pub(crate) fn next_times(
    state: &State,
    key: &ScheduleKey,
    schedule: &Schedule,
    now: WallMs,
) -> Vec<String> {
    if is_paused(state, key) || state.is_stopped(&key.deployment, &key.service) {
        Vec::new()
    } else {
        times_after(schedule, now)
    }
}

fn times_after(schedule: &Schedule, now: WallMs) -> Vec<String> {
    let Some(timetable) = schedule.timetable() else { return Vec::new() };
    let times =
        std::iter::successors(timetable.next_after(now), |time| timetable.next_after(*time));
    times.take(TIMES_SHOWN).map(rfc3339).collect()
}

fn is_paused(state: &State, key: &ScheduleKey) -> bool {
    state.schedules.get(key).is_some_and(|record| record.paused)
}
