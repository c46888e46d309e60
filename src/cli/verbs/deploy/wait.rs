//! `jaco wait`: blocks until a deployment, service or run reaches a condition.

use crate::connect::client::Client;
use crate::output::{print, show};
use crate::wait::progress::{parse_timeout, wait_for, watch};
use crate::wait::runs;
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::GetRun;
use jaco_endpoints::view::{DeploymentState, WaitFor};
use jaco_model::{ErrorCode, Fault};
use serde::Serialize;

/// wait until a deployment, service or job is ready
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "wait")]
pub(crate) struct Wait {
    /// a deployment, a service, or job/RUN for the run with that id (default: this directory's
    /// project)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
    /// the condition: active, running, healthy, completed, deleted or revision=N (default: active)
    #[argh(option, arg_name = "CONDITION", long = "for")]
    condition: Option<String>,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// JSON output of `wait`. `status` is the older name of `state`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct WaitReport {
    target: String,
    condition: String,
    reached: bool,
    state: String,
    status: String,
    code: Option<ErrorCode>,
    /// The reason why the condition was not reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Wait) -> Outcome {
    if let Some(id) = verb.target.as_deref().and_then(run_id) {
        return wait_for_run(globals, client, verb, id);
    }
    let awaited = verb.condition.as_deref().unwrap_or("active");
    let (goal, revision) = condition(awaited)?;
    let target = match goal {
        // The name of a deployment that is already gone must not turn into that of a service.
        WaitFor::Deleted => project::deployment(globals, verb.target.as_deref())?,
        _ => project::target(globals, client, verb.target.as_deref())?,
    };
    let (deployment, service) = match target.split_once('/') {
        Some((deployment, service)) => (deployment, Some(service.to_owned())),
        None => (target.as_str(), None),
    };
    let limit = parse_timeout(&verb.timeout)?;
    let mut wanted = wait_for(deployment, goal, revision, limit);
    wanted.query.service = service;
    let clock = jaco_kit::Clock::new();
    let mut ended = watch(globals, client, &wanted)?;
    // A rollout ends without the replicas that wait for a down node or are in a crash loop, but the
    // deployment is not active without them.
    let is_active = ended.status == DeploymentState::Active;
    if goal == WaitFor::Active && revision.is_none() && ended.error.is_none() && !is_active {
        let left = limit.0.saturating_sub(clock.mono().0).max(1);
        wanted.query.timeout_ms = if limit.0 == 0 { 0 } else { left };
        wanted.query.goal = WaitFor::Healthy;
        ended = watch(globals, client, &wanted)?;
    }
    report(globals, &target, awaited, ended.status.as_str(), ended.error)
}

/// Returns the run that a target names. Other targets after `job/` are services of a deployment.
fn run_id(target: &str) -> Option<&str> {
    Some(target.strip_prefix("job/").unwrap_or(target)).filter(|id| runs::is_id(id))
}

fn wait_for_run(globals: &Globals, client: &Client, verb: &Wait, id: &str) -> Outcome {
    if let Some(other) = verb.condition.as_ref().filter(|condition| *condition != "completed") {
        return Err(Failure::usage(format!("--for: a run can only be completed, not {other}")));
    }
    let limit = parse_timeout(&verb.timeout)?;
    let mut run = client.call(GetRun { id: id.to_owned() })?;
    let error = runs::await_success(globals, client, &mut run, limit)?;
    report(globals, &format!("job/{id}"), "completed", run.state.as_str(), error)
}

fn report(
    globals: &Globals,
    target: &str,
    condition: &str,
    state: &str,
    error: Option<Fault>,
) -> Outcome {
    let response = WaitReport {
        target: target.to_owned(),
        condition: condition.to_owned(),
        reached: error.is_none(),
        status: state.to_owned(),
        state: state.to_owned(),
        code: error.as_ref().map(|fault| fault.code),
        message: error.as_ref().map(|fault| fault.message.clone()),
    };
    match (globals.output, error) {
        (Format::Table, Some(error)) => return Err(error.into()),
        (Format::Table, None) => print(&reached(target, condition, state)),
        (Format::Json | Format::Yaml, _) => show(globals, &response, String::new),
    }
    response.code.map_or(Ok(()), |code| Err(Failure::Silent(code.exit_code())))
}

/// Returns the line for a reached condition. For a service, `state` is that of its deployment, which
/// other services may spoil.
fn reached(target: &str, condition: &str, state: &str) -> String {
    let is_service = target.contains('/') && run_id(target).is_none();
    if is_service && DeploymentState::from(state) != DeploymentState::Active {
        return format!("{target}: {condition}; its deployment is {state}\n");
    }
    format!("{target}: {state}\n")
}

/// Parses `--for`.
fn condition(text: &str) -> Result<(WaitFor, Option<u64>), Failure> {
    if let Some(Ok(revision)) = text.strip_prefix("revision=").map(str::parse) {
        return Ok((WaitFor::Active, Some(revision)));
    }
    match text {
        "active" => Ok((WaitFor::Active, None)),
        "running" => Ok((WaitFor::Running, None)),
        "healthy" => Ok((WaitFor::Healthy, None)),
        "completed" => Ok((WaitFor::Completed, None)),
        "deleted" => Ok((WaitFor::Deleted, None)),
        _ => Err(Failure::usage(format!(
            "--for: {text} is not active, running, healthy, completed, deleted or revision=N"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_may_be_named_job() {
        assert_eq!(run_id("job/shop-web.run7"), Some("shop-web.run7"));
        assert_eq!(run_id("shop-web.run7"), Some("shop-web.run7"));
        assert_eq!((run_id("job/web"), run_id("job")), (None, None));
    }

    #[test]
    fn a_service_is_not_given_the_state_of_its_deployment() {
        let wanted = "shop/web: healthy; its deployment is degraded\n";
        assert_eq!(reached("shop/web", "healthy", "degraded"), wanted);
        assert_eq!(reached("shop", "running", "degraded"), "shop: degraded\n");
        assert_eq!(reached("job/a-b.run7", "completed", "succeeded"), "job/a-b.run7: succeeded\n");
    }
}
