//! The endpoints for logs: the lines of many replicas, merged as they arrive.
//!
//! A request with `history` first gets the earlier lines from all nodes, merged by time (ADR 0104).

mod grep;
mod kept;
mod merge;
mod roster;
mod run_logs;
mod sources;

pub(crate) use sources::may_have_kept_logs;

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, not_found};
use crate::server::stream::LineStream;
use crate::server::target::Target;
use futures_util::StreamExt;
use grep::Grep;
use jaco_endpoints::view::{ErrorBody, LogItem};
use jaco_endpoints::{GetLogs, LogEvent, LogsQuery, LogsRequest, StreamLogs};
use jaco_inspect::LineFilter;
use jaco_model::access::Rights;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use roster::Roster;
use std::future::ready;
use std::sync::Arc;

impl Handle for StreamLogs {
    async fn handle(
        self,
        api: Arc<Api>,
        context: RequestContext,
    ) -> ApiResult<LineStream<LogEvent>> {
        open(api, context.caller.rights, self.body).await
    }
}

impl Handle for GetLogs {
    async fn handle(
        self,
        api: Arc<Api>,
        context: RequestContext,
    ) -> ApiResult<LineStream<LogItem>> {
        let LogsQuery { target, follow, since, until, tail, previous } = self.query;
        let targets = vec![target];
        let request =
            LogsRequest { targets, follow, since, until, tail, previous, ..LogsRequest::default() };
        let events = open(api, context.caller.rights, request).await?;
        let items = events.filter_map(move |event| ready(item(event, follow)));
        // A followed stream of this endpoint ends at the limit of streams.
        let items = futures_util::stream::unfold(Some(items), move |items| async move {
            let mut items = items?;
            let item = items.next().await?;
            let is_refused = match &item {
                LogItem::Failed(failure) => failure.error.code == ErrorCode::TooManyRequests,
                _ => false,
            };
            Some((item, (!(follow && is_refused)).then_some(items)))
        });
        Ok(items.boxed_local())
    }
}

/// Reduces an event to the two kinds of items that `GetLogs` has.
fn item(event: LogEvent, is_followed: bool) -> Option<LogItem> {
    // Clients stop reading at an error, so they would lose the kept lines of a container.
    if !is_followed && matches!(event, LogEvent::Gap(_)) {
        return None;
    }
    match event {
        LogEvent::Line { line, .. } => Some(LogItem::Log(line)),
        LogEvent::HistoryLine(found) => Some(LogItem::Log(found.line)),
        LogEvent::Gap(error) | LogEvent::Interrupted(error) | LogEvent::Failed(error) => {
            Some(LogItem::Failed(ErrorBody { error, errors: Vec::new() }))
        }
        LogEvent::Positions(_)
        | LogEvent::Resumed(_)
        | LogEvent::Stale(_)
        | LogEvent::HistoryEnd {}
        | LogEvent::End => None,
    }
}

async fn open(
    api: Arc<Api>,
    rights: Rights,
    mut request: LogsRequest,
) -> ApiResult<LineStream<LogEvent>> {
    if request.previous && request.follow {
        let message = "previous cannot be combined with follow";
        return Err(invalid_field("previous", "conflict", message).into());
    }
    if request.resume.is_some() && !request.follow {
        return Err(invalid_field("resume", "conflict", "resume needs follow").into());
    }
    if request.context.is_some() && request.grep.is_none() {
        return Err(invalid_field("context", "conflict", "context needs grep").into());
    }
    let filter = request.grep.as_deref().map(LineFilter::new).transpose();
    let filter =
        filter.map_err(|reason| invalid_field("grep", "format", format!("grep: {reason}")))?;
    // The node that has served the client before may be ahead of this one.
    let is_current = request.resume.is_none() || merge::catch_up(&api).await;
    let state = api.state()?;
    let targets = match targets(&state, &request) {
        Ok(targets) => targets,
        Err(fault) => {
            return Err(hint_at_history(&api, &state, &rights, &request, fault).await.into());
        }
    };
    targets.iter().try_for_each(|target| run_logs::check_named(&state, &rights, target))?;
    let mut roster = match request.resume.take() {
        Some(positions) => Roster::resumed(targets, rights.clone(), positions),
        None if request.previous => Roster::of_previous_runs(targets, rights.clone(), &state),
        None => Roster::new(targets, rights.clone(), &state),
    };
    let has_container = check_container(&state, &request, &roster);
    let mut history = None;
    if reads_history(&request) {
        if request.follow && !roster.is_resumed {
            roster.keep_only_present(&state);
        }
        history = Some(sources::gather(&api, &state, &rights, &request, &roster).await?);
    }
    if history.as_ref().is_none_or(|sources| sources.logs.is_empty() && sources.unlisted.is_empty())
    {
        has_container?;
    }
    // The context of a followed match may lie across a reconnect, which only the client spans.
    let grep = if request.context.is_some() { None } else { filter.map(Grep::new) };
    let events = merge::merge(api, request, roster, history, is_current);
    let Some(mut grep) = grep else { return Ok(events) };
    Ok(events.filter_map(move |event| ready(grep.pass(event))).boxed_local())
}

/// Adds the way to the kept logs to the error for a target that is gone.
async fn hint_at_history(
    api: &Api,
    state: &State,
    rights: &Rights,
    request: &LogsRequest,
    fault: Fault,
) -> Fault {
    let gone = request.targets.iter().find(|name| Target::parse(state, name).is_err());
    let Some(name) = gone else { return fault };
    if !sources::has_kept_logs(api, state, name, |deployment| rights.reads(deployment)).await {
        return fault;
    }
    fault.with(
        "hint",
        format!("its logs are kept; `jaco logs {name} --since 24h` or `--tail all` reads them"),
    )
}

fn reads_history(request: &LogsRequest) -> bool {
    request.history.as_ref().is_some_and(|history| !history.ended)
}

/// Refuses a request that has no log to read or to wait for.
fn check_container(state: &State, request: &LogsRequest, roster: &Roster) -> Result<(), Fault> {
    let may_wait = request.follow && (roster.is_resumed || !roster.is_exhausted());
    if may_wait || roster.has_container(state) {
        return Ok(());
    }
    let what = if request.previous {
        "no ended container"
    } else if roster.has_only_ended_runs(state) {
        "no log, because it was never started"
    } else {
        "no container yet"
    };
    let name = request.targets.join(", ");
    Err(not_found("container", &name, format!("{name} has {what}")))
}

/// Parses the targets. A resumed stream goes on as long as one of them still exists.
fn targets(state: &State, request: &LogsRequest) -> Result<Vec<Target>, Fault> {
    if request.targets.is_empty() {
        return Err(invalid_field("targets", "required", "name at least one target"));
    }
    let parsed = request.targets.iter().map(|target| Target::parse(state, target));
    let known: Vec<Target> = parsed.clone().flatten().collect();
    if reads_history(request) && !request.previous {
        // The others are checked against the kept logs.
        return Ok(known);
    }
    if request.resume.is_some() && !known.is_empty() { Ok(known) } else { parsed.collect() }
}
