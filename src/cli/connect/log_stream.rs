//! Reads the logs of replicas. A followed stream that breaks is resumed, on any server.

use crate::connect::client::{Client, Lines};
use crate::connect::reconnect::{Reconnector, too_old, warn};
use crate::connect::transfer::is_unknown_endpoint;
use crate::output::eprint_line;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{LogItem, LogLine};
use jaco_endpoints::{
    GetLogs, HistoryLine, LogEvent, LogHistory, LogPosition, LogsQuery, LogsRequest, StreamLogs,
};
use jaco_model::ErrorCode;

/// Passes each line to `show`, with a name for its log, and reports on standard error what cannot be read.
pub async fn read(
    globals: &Globals,
    client: &Client,
    mut request: LogsRequest,
    mut show: impl FnMut(&str, LogLine),
) -> Outcome {
    let opened = client.lines(StreamLogs { body: request.clone() }).await;
    let mut events = match or_without_refused(client, &mut request, opened).await {
        Err(failure) if is_unknown_endpoint(&failure) => {
            return read_once(client, request, &mut show).await;
        }
        opened => opened?,
    };
    let connection = Reconnector::new(globals, client, "logs");
    let mut stream = Stream { connection, request, has_failed: false };
    loop {
        let cause = match stream.consume(events, &mut show).await {
            Ok(()) => return finish(stream.has_failed),
            Err(cause) if stream.request.follow => cause,
            Err(failure) => return Err(failure),
        };
        let opened =
            stream.connection.reopen(cause, StreamLogs { body: stream.request.clone() }).await;
        events = or_without_refused(client, &mut stream.request, opened).await?;
    }
}

/// Repeats a request without what the daemon has refused: a pattern beyond its limits, or the fields
/// that are unknown before 0.9 or 0.8. The lines are then not filtered by `grep`.
async fn or_without_refused<'a>(
    client: &'a Client,
    request: &mut LogsRequest,
    mut opened: Result<Lines<'a, LogEvent>, Failure>,
) -> Result<Lines<'a, LogEvent>, Failure> {
    let is_too_old = |failure: &Failure| failure.is(ErrorCode::VersionSkew);
    if opened.as_ref().is_err_and(is_too_old) && request.context.is_some() {
        // Unlike none, an empty pattern still makes this a search, which reads more logs.
        request.grep = Some(String::new());
        request.context = None;
        opened = client.lines(StreamLogs { body: request.clone() }).await;
    }
    let is_invalid = opened.as_ref().is_err_and(|failure| failure.is(ErrorCode::ValidationFailed));
    if is_invalid && request.grep.is_some() {
        // If another field was at fault, the same error returns.
        request.grep = None;
        request.context = None;
        return client.lines(StreamLogs { body: request.clone() }).await;
    }
    if !opened.as_ref().is_err_and(is_too_old) || request.history.is_none() {
        return opened;
    }
    request.history = None;
    request.grep = None;
    let events = client.lines(StreamLogs { body: request.clone() }).await?;
    warn_of_missing_history(client);
    Ok(events)
}

fn warn_of_missing_history(client: &Client) {
    let server = client.server();
    warn(&format!(
        "lines of removed containers may be missing: the daemon at {server} is too old to read them; upgrade it"
    ));
}

/// A stream of logs, across its connections.
struct Stream<'a> {
    connection: Reconnector<'a>,
    /// The request that continues the stream.
    request: LogsRequest,
    has_failed: bool,
}

impl<'a> Stream<'a> {
    /// Reads one connection. Returns `Ok` at the end of the logs.
    async fn consume(
        &mut self,
        mut events: Lines<'a, LogEvent>,
        mut show: impl FnMut(&str, LogLine),
    ) -> Outcome {
        loop {
            match self.connection.next(&mut events).await? {
                LogEvent::Line { line, instance, cursor } => {
                    show(&instance, line);
                    let positions = self.request.resume.get_or_insert_default();
                    positions.insert(instance, LogPosition::After(cursor));
                }
                LogEvent::HistoryLine(HistoryLine { line, instance, series, position }) => {
                    // A deployment that is deleted and applied again repeats its instances.
                    show(&format!("{instance} {}", position.placed_at), line);
                    self.request.history.get_or_insert_default().positions.insert(series, position);
                }
                LogEvent::HistoryEnd {} => {
                    self.request.history =
                        Some(LogHistory { ended: true, ..LogHistory::default() });
                }
                LogEvent::Positions(new) => self.request.resume.get_or_insert_default().extend(new),
                LogEvent::Gap(fault) | LogEvent::Interrupted(fault) => warn(&fault.message),
                LogEvent::Resumed(message) => warn(&message),
                LogEvent::Failed(fault) => {
                    self.has_failed = true;
                    eprint_line(&format!("Error: {fault}"));
                }
                LogEvent::Stale(fault) if self.connection.try_another_server() => {
                    return Err(fault.into());
                }
                LogEvent::Stale(fault) => {
                    warn(&format!("new replicas may be missing for now: {}", fault.message));
                }
                LogEvent::End => return Ok(()),
            }
        }
    }
}

/// Reads from a daemon before 0.6, which takes one target and cannot resume.
async fn read_once(
    client: &Client,
    request: LogsRequest,
    mut show: impl FnMut(&str, LogLine),
) -> Outcome {
    let LogsRequest { targets, follow, since, until, tail, previous, history, .. } = request;
    let [target] = targets.try_into().map_err(|_| too_old(client, "take several targets"))?;
    let query = LogsQuery { target, follow, since, until, tail, previous };
    let mut items = client.lines(GetLogs { query }).await?;
    if history.is_some() {
        warn_of_missing_history(client);
    }
    if follow {
        warn(&format!("{} is too old to follow logs through restarts", client.server()));
    }
    let mut has_failed = false;
    while let Some(item) = items.next().await? {
        match item {
            LogItem::Log(line) => show(&line.replica.clone(), line),
            LogItem::Failed(body) => {
                has_failed = true;
                eprint_line(&format!("Error: {}", body.error));
            }
        }
    }
    finish(has_failed)
}

fn finish(has_failed: bool) -> Outcome {
    if has_failed { Err(Failure::Silent(1)) } else { Ok(()) }
}
