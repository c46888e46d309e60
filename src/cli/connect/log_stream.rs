//! Reads the logs of replicas. A followed stream that breaks is resumed, on any server.

use crate::connect::client::{Client, Lines};
use crate::connect::reconnect::{Reconnector, warn};
use crate::output::eprint_line;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::LogLine;
use jaco_endpoints::{HistoryLine, LogEvent, LogHistory, LogPosition, LogsRequest, StreamLogs};
use jaco_model::ErrorCode;

/// Passes each line to `show`, with a name for its log, and reports on standard error what cannot be read.
pub async fn read(
    globals: &Globals,
    client: &Client,
    mut request: LogsRequest,
    mut show: impl FnMut(&str, LogLine),
) -> Outcome {
    let opened = client.lines(StreamLogs { body: request.clone() }).await;
    let mut events = or_without_pattern(client, &mut request, opened).await?;
    let connection = Reconnector::new(globals, client, "logs");
    let mut stream = Stream { connection, request, has_failed: false };
    loop {
        let cause = match stream.consume(events, &mut show).await {
            Ok(()) if stream.has_failed => return Err(Failure::Silent(1)),
            Ok(()) => return Ok(()),
            Err(cause) if stream.request.follow => cause,
            Err(failure) => return Err(failure),
        };
        let opened =
            stream.connection.reopen(cause, StreamLogs { body: stream.request.clone() }).await;
        events = or_without_pattern(client, &mut stream.request, opened).await?;
    }
}

/// Repeats a request without a pattern that is beyond the daemon's limits. The lines are then not
/// filtered by `grep`.
async fn or_without_pattern<'a>(
    client: &'a Client,
    request: &mut LogsRequest,
    opened: Result<Lines<'a, LogEvent>, Failure>,
) -> Result<Lines<'a, LogEvent>, Failure> {
    let is_invalid = opened.as_ref().is_err_and(|failure| failure.is(ErrorCode::ValidationFailed));
    if !is_invalid || request.grep.is_none() {
        return opened;
    }
    // If another field was at fault, the same error returns.
    request.grep = None;
    request.context = None;
    client.lines(StreamLogs { body: request.clone() }).await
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
