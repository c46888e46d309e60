//! Decodes `job`, derives the attempts of a job, and refuses settings that a job cannot have.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use crate::compile::deploy::deploy_section::default_restart;
use crate::compile::deploy::service::Draft;
use jaco_model::Millis;
use jaco_model::spec::{JobSpec, RestartCondition, RestartPolicy};
use std::ops::RangeInclusive;

const JOB: Schema = closed(&[
    honoured("active_deadline"),
    honoured("history"),
    honoured("max_attempts"),
    honoured("max_concurrent"),
    honoured("on_node_loss"),
    honoured("on_rollback"),
    honoured("run"),
]);

/// The default number of attempts in a job mode.
const MODE_ATTEMPTS: u32 = 3;

pub(crate) const DEADLINES: RangeInclusive<Millis> = Millis::secs(1)..=Millis::secs(365 * 86_400);

/// The content of `job`.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    spec: JobSpec,
    max_attempts: Option<u32>,
    /// The keys that concern only the runs which an apply starts.
    apply_keys: Vec<Location>,
}

/// Decodes `job`.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Spanned<Job>> {
    let item = service.get("job")?;
    let fields = item.map(cx, &JOB);
    let mut flag = |key, no, yes| fields.choice(cx, key, &[(no, false), (yes, true)]);
    let spec = JobSpec {
        always: flag("run", "changed", "always") == Some(true),
        runs_on_rollback: flag("on_rollback", "skip", "run"),
        retries_on_node_loss: flag("on_node_loss", "wait", "retry") == Some(true),
        max_concurrent: fields.count(cx, "max_concurrent", 1),
        active_deadline: fields
            .get("active_deadline")
            .and_then(|deadline| deadline.duration_in(cx, DEADLINES)),
        history: fields.count(cx, "history", 1).unwrap_or(JobSpec::default().history),
    };
    let apply_keys = ["max_concurrent", "on_rollback", "run"].into_iter();
    let apply_keys = apply_keys.filter_map(|key| Some(fields.get(key)?.location)).collect();
    Some(item.spanned(Job { spec, max_attempts: fields.count(cx, "max_attempts", 1), apply_keys }))
}

impl Draft {
    /// Returns the place of the job mode, `schedule` or `job` that declares the service as a job.
    pub(crate) fn job_at(&self) -> Option<&Location> {
        let mode = if self.deploy.is_job() { self.deploy.mode.as_ref() } else { None };
        let schedule = self.options.schedules.own.as_ref().map(|schedule| &schedule.location);
        let job = self.options.job.as_ref().map(|job| &job.location);
        schedule.or(mode.map(|mode| &mode.location)).or(job)
    }

    pub(crate) fn is_scheduled(&self) -> bool {
        self.options.schedules.own.is_some()
    }
}

/// Returns the settings of a service that is declared as a job.
pub(crate) fn spec(draft: &Draft) -> Option<JobSpec> {
    let written = draft.options.job.as_ref().map(|job| job.value.spec);
    draft.job_at().map(|_| written.unwrap_or_default())
}

/// Returns the restart policy of a job, which never repeats a run that has succeeded.
pub(crate) fn restart(draft: &Draft, written: Option<RestartPolicy>) -> RestartPolicy {
    // `UnlessCompleted` is only ever a default.
    let written = written.filter(|policy| policy.condition != RestartCondition::UnlessCompleted);
    let default = if draft.deploy.is_job() && !draft.is_scheduled() { MODE_ATTEMPTS } else { 1 };
    let has_limit = draft.deploy.is_job() || draft.is_scheduled();
    let attempts = draft.options.job.as_ref().and_then(|job| job.value.max_attempts);
    // `None` means unlimited.
    let restarts = match (attempts, &written) {
        (Some(attempts), _) => Some(attempts - 1),
        (None, None) => Some(default - 1),
        (None, Some(policy)) if policy.condition == RestartCondition::None => Some(0),
        (None, Some(policy)) => policy.max_attempts.or(has_limit.then_some(default - 1)),
    };
    let condition =
        if restarts == Some(0) { RestartCondition::None } else { RestartCondition::OnFailure };
    let policy = written.unwrap_or_else(|| default_restart(condition));
    RestartPolicy { condition, max_attempts: restarts.filter(|restarts| *restarts > 0), ..policy }
}

/// Reports the settings that contradict a declared job.
pub(crate) fn check(cx: &mut Context, draft: &Draft) {
    let Some(location) = draft.job_at() else { return };
    let name = &draft.name;
    if let Some(port) = draft.ports.iter().find(|port| port.value.published.is_some()) {
        let message = format!("{name} is a job, so it cannot publish a port");
        cx.fail(&port.location, Reason::Conflict, message);
    }
    if draft.options.probe.is_some() {
        cx.warn(location, "the probe is ignored: a job is judged by its exit code");
    }
    if draft.restart.as_ref().is_some_and(|policy| policy.condition == RestartCondition::Any) {
        cx.warn(location, "restart counts as on-failure: a job that has succeeded stays ended");
    }
    let job = if draft.is_scheduled() { draft.options.job.as_ref() } else { None };
    for location in job.iter().flat_map(|job| &job.value.apply_keys) {
        let message = "cannot be combined with schedule, because no apply runs a scheduled job";
        cx.fail(location, Reason::Conflict, message);
    }
}
