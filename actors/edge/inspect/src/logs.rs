//! Streams the logs of a container from the engine of its node.

mod continuity;
mod cursor;
mod reader;

pub use reader::{LogReader, LogSubject, OpenLog, Reach, gap};

use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use jaco_endpoints::view::{LogLine, OutputStream};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, ReplicaId, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, Rpc, StreamCall};
use jaco_runtime::{DriverHandle, LogError, LogQuery, LogSource};
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// Selects lines of an instance's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub query: LogQuery,
    /// Only the container's last run that has ended.
    pub is_ended_run: bool,
}

impl Selection {
    fn tail(tail: Option<u64>) -> Selection {
        Selection { query: LogQuery { tail, ..LogQuery::default() }, is_ended_run: false }
    }
}

/// A line as its node sends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    #[serde(flatten)]
    line: LogLine,
    /// This is the first line that the node still has, and there may have been earlier ones.
    #[serde(default, skip_serializing_if = "Not::not")]
    is_cut: bool,
}

/// The lines of one read.
pub type LogEntries = Items<LogEntry>;

/// Asks the node of an instance for its log lines.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReadLogs {
    instance: Instance,
    host: String,
    follow: bool,
    since: Option<WallMs>,
    until: Option<WallMs>,
    tail: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ended_run: Option<EndedRun>,
}

/// Asks for the last ended run. Its bound replaces that of the request, which is an estimate for
/// nodes before 0.6.
#[derive(Debug, Serialize, Deserialize)]
struct EndedRun {
    until: Option<WallMs>,
}

impl StreamCall for ReadLogs {
    const METHOD: Method = Method::Logs;
    type Input = Empty;
    type Output = LogEntry;
}

/// Streams the logs of an instance on any node. If they cannot be opened, yields a single error.
pub fn logs(rpc: &Rpc, instance: &Instance, host: &str, selection: Selection) -> LogEntries {
    let request = ReadLogs::new(instance, host, selection);
    let host = host.to_owned();
    let explain = move |fault: Fault| {
        if fault.code != ErrorCode::TooManyRequests {
            return fault;
        }
        let message = format!(
            "this node already reads too many logs from {host}; \
             end other `jaco logs --follow` commands, or run this one on {host}"
        );
        Fault::new(fault.code, message)
    };
    rpc.stream(&instance.node, request).map_err(explain).boxed()
}

impl ReadLogs {
    fn new(instance: &Instance, host: &str, selection: Selection) -> ReadLogs {
        let LogQuery { follow, since, until, tail } = selection.query;
        let ended_run = selection.is_ended_run.then_some(EndedRun { until });
        let status = &instance.status;
        let has_restarted = ended_run.is_some() && status.state.has_process();
        let restart = if has_restarted { status.started_at } else { None };
        let until = until.into_iter().chain(restart).min();
        let instance = instance.clone();
        let host = host.to_owned();
        ReadLogs { instance, host, follow, since, until, tail, ended_run }
    }

    /// Reads the lines from this node's engine.
    pub fn serve(self, driver: DriverHandle) -> LogEntries {
        let ReadLogs { instance, host, follow, since, until, tail, ended_run } = self;
        let mut query = LogQuery { follow, since, until, tail };
        let opened = async move {
            let Instance { id, status, .. } = instance;
            let container = status.container_id.unwrap_or_else(|| id.to_string());
            let engine = driver.connected_engine().await.ok_or_else(|| {
                Fault::new(ErrorCode::DockerError, "the Docker Engine does not answer")
                    .with_engine_operation("logs")
            })?;
            if let Some(EndedRun { until }) = ended_run {
                let narrowed = driver.ended_run(&engine, &container, LogQuery { until, ..query });
                query = engine
                    .unless_stalled(&container, narrowed)
                    .await
                    .map_err(|error| fault(&error))?;
            }
            let is_whole = since.is_none() && tail.is_none();
            let (lines, mut is_cut) = match engine.logs(&container, query.clone()).await {
                Ok(lines) => (lines, is_whole && engine.has_rotated_log(&container).await),
                // The driver may have saved the logs before it removed the container.
                Err(error @ LogError::Missing(_)) => {
                    driver.kept_logs(&id, &query).await.ok_or_else(|| fault(&error))?
                }
                Err(error) => return Err(fault(&error)),
            };
            Ok(lines.map(move |line| {
                let line = view(line.map_err(|error| fault(&error))?, &id.replica, &host);
                Ok(LogEntry { line, is_cut: std::mem::take(&mut is_cut) })
            }))
        };
        opened.try_flatten_stream().boxed()
    }
}

fn view(line: jaco_runtime::LogLine, replica: &ReplicaId, host: &str) -> LogLine {
    LogLine {
        ts: rfc3339(line.ts_ns),
        replica: replica.to_string(),
        host: host.to_owned(),
        stream: match line.stream {
            LogSource::Stdout => OutputStream::Stdout,
            LogSource::Stderr => OutputStream::Stderr,
        },
        line: line.line,
    }
}

/// Formats RFC 3339 with nanoseconds, as Docker does.
fn rfc3339(ns: u64) -> String {
    let seconds = WallMs(ns / 1_000_000).to_string();
    format!("{}.{:09}Z", seconds.trim_end_matches('Z'), ns % 1_000_000_000)
}

fn fault(error: &LogError) -> Fault {
    let fault = |code| Fault::new(code, error.to_string()).with_engine_operation("logs");
    match error {
        LogError::Missing(_) => fault(ErrorCode::NotFound),
        LogError::NotKept => fault(ErrorCode::NotFound).before_kept_log(),
        LogError::Unreadable { .. } => fault(ErrorCode::Unsupported),
        LogError::Engine { .. } => fault(ErrorCode::DockerError),
        LogError::Stalled => fault(ErrorCode::DockerError).with_stalled_log(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;

    const REQUEST: &str = concat!(
        r#"{"instance":{"id":"shop-web-0.g7","deployment":"shop","service":"web","slot":{"index":0},"#,
        r#""node":"n","revision":1,"spec_hash":"","image":{"reference":"","digest":"","local":false},"#,
        r#""restart_nonce":0,"in_place":0,"desired":"run","created_at":0,"status":{"state":"pending","#,
        r#""fault":null,"container_id":null,"restarts":0,"exit_code":null,"in_place_done":0,"since":0,"#,
        r#""started_at":null,"last_health_at":null}},"#,
        r#""host":"a","follow":true,"since":5,"until":null,"tail":10}"#,
    );

    #[test]
    fn the_request_of_0_1_keeps_its_bytes() {
        let request = ReadLogs::decode(REQUEST.into()).unwrap();
        assert_eq!(String::from_utf8(request.encode()).unwrap(), REQUEST);
        assert_eq!(ReadLogs::METHOD.number(), 6);
    }

    #[test]
    fn the_line_of_0_1_keeps_its_bytes_and_ignores_the_mark() {
        let old = r#"{"ts":"t","replica":"r","host":"h","stream":"stdout","line":"l"}"#;
        let entry = LogEntry::decode(old.into()).unwrap();
        assert_eq!(entry.clone().encode(), old.as_bytes());
        let marked = LogEntry { is_cut: true, ..entry.clone() };
        assert_eq!(LogLine::decode(marked.encode()).unwrap(), entry.line);
    }

    #[test]
    fn an_older_node_ends_the_previous_run_at_the_latest_start() {
        let mut instance = instance();
        instance.status.state = jaco_model::entity::InstanceState::Running;
        instance.status.started_at = Some(WallMs(7));
        let ask = |is_ended_run| {
            ReadLogs::new(&instance, "a", Selection { is_ended_run, ..Selection::default() })
        };
        assert_eq!((ask(false).until, ask(true).until), (None, Some(WallMs(7))));
        assert_eq!(ask(true).ended_run.unwrap().until, None);
    }

    pub(super) fn instance() -> Instance {
        ReadLogs::decode(REQUEST.into()).unwrap().instance
    }
}
