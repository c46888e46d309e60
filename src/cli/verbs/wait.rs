//! `jaco wait`: blocks until a deployment reaches a condition.

use crate::client::Client;
use crate::output::{print, show};
use crate::progress::{follow, parse_timeout, wait_for};
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_model::ErrorCode;
use jaco_model::view::WaitFor;
use serde::Serialize;

/// wait until a deployment or service reaches a condition
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "wait")]
pub(crate) struct Wait {
    /// deployment or service (default: this directory's project)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
    /// active, running, healthy, completed, deleted or revision=N (default: active)
    #[argh(option, long = "for", default = "String::from(\"active\")")]
    condition: String,
    /// time to wait; 0 waits forever (default: 10m)
    #[argh(option, default = "String::from(\"10m\")")]
    timeout: String,
}

/// JSON output of `wait`. `status` is the older name of `state`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct WaitReport {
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
    let (goal, revision) = condition(&verb.condition)?;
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
    let mut ended = follow(globals, client, &wanted)?;
    // A rollout ends without the replicas that wait for a down node, but the deployment is not
    // active without them.
    let is_short = ended.services.iter().any(|service| service.running < service.wanted);
    if goal == WaitFor::Active && revision.is_none() && ended.error.is_none() && is_short {
        let left = limit.0.saturating_sub(clock.mono().0).max(1);
        wanted.query.timeout_ms = if limit.0 == 0 { 0 } else { left };
        wanted.query.goal = WaitFor::Healthy;
        ended = follow(globals, client, &wanted)?;
    }
    let response = WaitReport {
        target: target.clone(),
        condition: verb.condition.clone(),
        reached: ended.error.is_none(),
        state: ended.status.clone(),
        status: ended.status.clone(),
        code: ended.error.as_ref().map(|fault| fault.code),
        message: ended.error.as_ref().map(|fault| fault.message.clone()),
    };
    let code = ended.code();
    match (globals.output, ended.error) {
        (Format::Table, Some(error)) => return Err(error.into()),
        (Format::Table, None) => print(&format!("{target}: {}\n", ended.status)),
        (Format::Json | Format::Yaml, _) => show(globals, &response, String::new),
    }
    if code == 0 { Ok(()) } else { Err(Failure::Silent(code)) }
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
