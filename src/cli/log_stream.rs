//! Reads the logs of replicas. A followed stream that breaks is resumed, on any server.

use crate::client::{Client, Lines};
use crate::output::eprint_line;
use crate::time::now;
use crate::transfer::is_unknown_endpoint;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::{GetLogs, LogEvent, LogPosition, LogsQuery, LogsRequest, StreamLogs};
use jaco_model::view::{LogItem, LogLine};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A daemon sends an event every 2 s. A longer `--request-timeout` raises this limit.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The time for which a lost daemon is tried again, which allows for a reboot.
const OUTAGE_MAX: Duration = Duration::from_secs(300);
const RETRY_EVERY: Duration = Duration::from_millis(500);

/// Passes each line to `show`, and reports on standard error what cannot be read.
pub(crate) async fn read(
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
    let silence = globals.request_timeout.max(SILENCE_MAX);
    let untried = client.server_count() - 1;
    let mut stream = Stream { client, request, silence, untried, has_failed: false };
    loop {
        let fault = match stream.consume(events, &show).await {
            Ok(()) => return finish(stream.has_failed),
            Err(Failure::Fault(body)) if stream.request.follow && is_passing(&body.error) => {
                body.error
            }
            Err(failure) => return Err(failure),
        };
        warn(&format!("logs interrupted at {}: {}; reconnecting", WallMs(now()), fault.message));
        events = stream.reconnect().await?;
        warn(&format!("logs resumed at {} through {}", WallMs(now()), client.server()));
    }
}

/// A stream of logs, across its connections.
struct Stream<'a> {
    client: &'a Client,
    /// The request that continues the stream.
    request: LogsRequest,
    silence: Duration,
    /// The number of other servers that may have a leader.
    untried: usize,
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
            let Ok(event) = timeout(self.silence, events.next()).await else {
                let (server, seconds) = (self.client.server(), self.silence.as_secs());
                let failure = unreachable(format!("{server} has sent nothing for {seconds} s"));
                self.client.prefer_next_server();
                return Err(failure);
            };
            let Some(event) = event? else {
                return Err(unreachable(format!("{} has ended the stream", self.client.server())));
            };
            match event {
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
                LogEvent::Stale(fault) if self.untried > 0 => {
                    self.untried -= 1;
                    self.client.prefer_next_server();
                    return Err(fault.into());
                }
                LogEvent::Stale(fault) => {
                    self.untried = self.client.server_count() - 1;
                    warn(&format!("new replicas may be missing for now: {}", fault.message));
                }
                LogEvent::End => return Ok(()),
            }
        }
    }

    async fn reconnect(&self) -> Result<Lines<'a, LogEvent>, Failure> {
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            sleep(RETRY_EVERY).await;
            let failure = match self.client.lines(StreamLogs { body: self.request.clone() }).await {
                Ok(events) => return Ok(events),
                Err(failure) => failure,
            };
            let (failure, may_pass) = if is_unknown_endpoint(&failure) {
                let failure = too_old(self.client, "resume logs");
                self.client.prefer_next_server();
                (failure, self.client.server_count() > 1)
            } else {
                let may_pass = failure.fault().is_some_and(is_passing);
                (failure, may_pass)
            };
            if !may_pass || Instant::now() >= deadline {
                return Err(failure);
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

/// Returns the failure for a daemon that lacks an endpoint.
pub(crate) fn too_old(client: &Client, action: &str) -> Failure {
    let message = format!("the daemon at {} is too old to {action}", client.server());
    Fault::new(ErrorCode::VersionSkew, message).with("hint", "upgrade that node").into()
}

/// Returns true for the errors of a daemon that is away, starting or without a leader.
fn is_passing(fault: &Fault) -> bool {
    fault.code.is_retryable()
}

fn unreachable(message: String) -> Failure {
    Fault::new(ErrorCode::Unreachable, message).into()
}

/// Also with `--quiet`, because the output would look complete without it.
fn warn(message: &str) {
    eprint_line(&format!("warning: {message}"));
}
