//! Reads the logs of replicas. A followed stream that breaks is resumed, on any server.

use crate::connect::client::{Client, Lines};
use crate::connect::reconnect::{Reconnector, too_old, warn};
use crate::connect::transfer::is_unknown_endpoint;
use crate::output::eprint_line;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{LogItem, LogLine};
use jaco_endpoints::{GetLogs, LogEvent, LogPosition, LogsQuery, LogsRequest, StreamLogs};

/// Passes each line to `show`, and reports on standard error what cannot be read.
pub async fn read(
    globals: &Globals,
    client: &Client,
    request: LogsRequest,
    show: impl Fn(LogLine),
) -> Outcome {
    let mut events = match client.lines(StreamLogs { body: request.clone() }).await {
        Err(failure) if is_unknown_endpoint(&failure) => {
            return read_once(client, request, &show).await;
        }
        opened => opened?,
    };
    let connection = Reconnector::new(globals, client, "logs");
    let mut stream = Stream { connection, request, has_failed: false };
    loop {
        let cause = match stream.consume(events, &show).await {
            Ok(()) => return finish(stream.has_failed),
            Err(cause) if stream.request.follow => cause,
            Err(failure) => return Err(failure),
        };
        events =
            stream.connection.reopen(cause, StreamLogs { body: stream.request.clone() }).await?;
    }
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
        show: impl Fn(LogLine),
    ) -> Outcome {
        loop {
            match self.connection.next(&mut events).await? {
                LogEvent::Line { line, instance, cursor } => {
                    let positions = self.request.resume.get_or_insert_default();
                    positions.insert(instance, LogPosition::After(cursor));
                    show(line);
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
async fn read_once(client: &Client, request: LogsRequest, show: impl Fn(LogLine)) -> Outcome {
    let LogsRequest { targets, follow, since, until, tail, previous, .. } = request;
    let [target] = targets.try_into().map_err(|_| too_old(client, "take several targets"))?;
    let query = LogsQuery { target, follow, since, until, tail, previous };
    let mut items = client.lines(GetLogs { query }).await?;
    if follow {
        warn(&format!("{} is too old to follow logs through restarts", client.server()));
    }
    let mut has_failed = false;
    while let Some(item) = items.next().await? {
        match item {
            LogItem::Log(line) => show(line),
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
