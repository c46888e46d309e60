//! Streams the logs of a container from its node: from the engine, or from what the node has kept.

mod continuity;
mod cursor;
mod filter;
mod history;
mod kept;
mod nodes;
mod reader;
mod search;

pub use history::{HistoryReader, Role, Source, Sources};
pub use kept::{ListKeptLogs, ListedLog, LogKey};
pub use nodes::LogNodes;
pub use reader::{LogReader, LogSubject, OpenLog, Reach, gap};
pub use search::{Found, LineSelection, MissingLines, SearchLog};

use futures_util::{StreamExt, TryFutureExt, stream};
use jaco_endpoints::view::{LogLine, OutputStream};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, ReplicaId, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, StreamCall};
use jaco_runtime::format_time as rfc3339;
use jaco_runtime::{
    DriverHandle, Engine, GapCause, KeptLog, LogError, LogItem, LogQuery, LogSource, LogStream,
    Span,
};
use serde::{Deserialize, Serialize};
use std::future::ready;
use std::ops::Not;
use std::sync::Arc;

/// Selects lines of an instance's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub query: LogQuery,
    /// Only the container's last run that has ended.
    pub is_ended_run: bool,
    /// A removed container is read from its kept log, instead of its last lines.
    pub reads_kept: bool,
}

impl Selection {
    fn tail(tail: Option<u64>) -> Selection {
        Selection { query: LogQuery { tail, ..LogQuery::default() }, ..Selection::default() }
    }
}

/// An item of a log as its node sends it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum LogEntry {
    Line {
        #[serde(flatten)]
        line: LogLine,
        /// This is the first line that the node still has, and there may have been earlier ones.
        #[serde(default, skip_serializing_if = "Not::not")]
        is_cut: bool,
    },
    Missing(MissingLines),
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
    #[serde(default, skip_serializing_if = "Not::not")]
    reads_kept: bool,
    /// Always true. Without it, release 0.9.0 would send no [`LogEntry::Missing`].
    takes_gaps: bool,
}

/// Asks for the last ended run. Its bound replaces that of the request, which is an estimate for
/// a kept log.
#[derive(Debug, Serialize, Deserialize)]
struct EndedRun {
    until: Option<WallMs>,
}

impl StreamCall for ReadLogs {
    const METHOD: Method = Method::Logs;
    type Input = Empty;
    type Output = LogEntry;
}

/// A log as its node has found it.
enum Opened {
    Engine {
        lines: LogStream,
        /// The time of the log's first line, if earlier lines of the selection may be gone.
        rotated_before_ns: Option<u64>,
    },
    Kept(Arc<KeptLog>),
    /// The end of a log, with no record of what came before it.
    LastLines {
        lines: LogStream,
        is_cut: bool,
    },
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
        let reads_kept = selection.reads_kept;
        ReadLogs {
            instance,
            host,
            follow,
            since,
            until,
            tail,
            ended_run,
            reads_kept,
            takes_gaps: true,
        }
    }

    /// Reads the lines on this node.
    pub fn serve(self, driver: DriverHandle) -> LogEntries {
        let opened = async move {
            let opened = self.open(&driver).await?;
            let (items, is_cut) = match opened {
                Opened::Engine { lines, rotated_before_ns } => (lines, rotated_before_ns.is_some()),
                Opened::Kept(log) => {
                    (driver.log_store().read(&log, &self.query(), None).map(Ok).boxed(), false)
                }
                Opened::LastLines { lines, is_cut } => (lines, is_cut),
            };
            Ok(entries(items, is_cut, self.instance.id.replica, self.host))
        };
        opened.try_flatten_stream().boxed()
    }

    fn query(&self) -> LogQuery {
        LogQuery { follow: self.follow, since: self.since, until: self.until, tail: self.tail }
    }

    async fn open(&self, driver: &DriverHandle) -> Result<Opened, Fault> {
        if let Some(kept) = self.open_kept(driver).await {
            return Ok(kept);
        }
        let opened = self.open_engine(driver).await;
        // A log is kept before its container is removed. If it still is not, the engine had all of it.
        self.open_kept(driver).await.map_or(opened, Ok)
    }

    async fn open_kept(&self, driver: &DriverHandle) -> Option<Opened> {
        if !self.reads_kept {
            return None;
        }
        let log = LogKey::of(&self.instance).find(driver).await?;
        // The last lines can outlast the kept log, as those of a monthly run do.
        if kept::has_no_lines(&log)
            && let Some(last_lines) = self.open_last_lines(driver, &self.query()).await
        {
            return Some(last_lines);
        }
        Some(Opened::Kept(log))
    }

    async fn open_engine(&self, driver: &DriverHandle) -> Result<Opened, Fault> {
        let Instance { id, status, .. } = &self.instance;
        let container = status.container_id.clone().unwrap_or_else(|| id.to_string());
        let engine = driver.connected_engine().await.ok_or_else(|| {
            Fault::new(ErrorCode::DockerError, "the Docker Engine does not answer")
                .with_engine_operation("logs")
        })?;
        let mut query = self.query();
        if let Some(EndedRun { until }) = self.ended_run {
            let narrowed = driver.ended_run(&engine, &container, LogQuery { until, ..query });
            query =
                engine.unless_stalled(&container, narrowed).await.map_err(|error| fault(&error))?;
        }
        let mut rotated_before_ns = None;
        if self.reads_kept && self.tail.is_none() {
            // This comes first, because an engine may make a second read wait for an open one.
            let found =
                engine.unless_stalled(&container, self.find_rotation(&engine, &container, &query));
            rotated_before_ns = found.await.map_err(|error| fault(&error))?;
        }
        match engine.logs(&container, query.clone()).await {
            Ok(lines) if self.reads_kept => Ok(Opened::Engine { lines, rotated_before_ns }),
            Ok(lines) => {
                let is_whole = self.since.is_none() && self.tail.is_none();
                let is_cut = is_whole && engine.has_rotated_log(&container).await;
                Ok(Opened::LastLines { lines, is_cut })
            }
            // The driver may have saved the logs before it removed the container.
            Err(error @ LogError::Missing(_)) => {
                self.open_last_lines(driver, &query).await.ok_or_else(|| fault(&error))
            }
            Err(error) => Err(fault(&error)),
        }
    }

    async fn open_last_lines(&self, driver: &DriverHandle, query: &LogQuery) -> Option<Opened> {
        let (lines, is_cut) = driver.last_lines(&self.instance.id, query).await?;
        Some(Opened::LastLines { lines, is_cut })
    }

    /// Returns the time of the log's first line, if `query` may have selected lines before it.
    async fn find_rotation(
        &self,
        engine: &Engine,
        container: &str,
        query: &LogQuery,
    ) -> Option<u64> {
        if !engine.has_rotated_log(container).await {
            return None;
        }
        let mut lines = engine.logs(container, LogQuery::default()).await.ok()?;
        let last_ns = match lines.next().await?.ok()? {
            LogItem::Line(line) => line.ts_ns,
            LogItem::Gap(gap) => gap.span.last_ns,
        };
        let rotated = Span { last_ns, ..Span::between(Some(self.instance.created_at), None) };
        rotated.overlaps(Span::between(query.since, query.until)).then_some(rotated.last_ns)
    }
}

/// Converts the items of a read. Lines that were dropped from the start mark the first line. A loss
/// that the caller cannot read past is an error after the last.
fn entries(items: LogStream, mut is_cut: bool, replica: ReplicaId, host: String) -> LogEntries {
    let mut is_at_start = true;
    let mut loss = None;
    let mut entry = move |item| match item {
        Some(Ok(LogItem::Line(line))) => {
            is_at_start = false;
            let line = view(line, &replica, &host);
            Some(Ok(LogEntry::Line { line, is_cut: std::mem::take(&mut is_cut) }))
        }
        Some(Ok(LogItem::Gap(gap))) => {
            let is_dropped = gap.cause == GapCause::Rotated || gap.cause.is_retention();
            if is_dropped && is_at_start {
                is_cut = true;
            } else if is_dropped || gap.cause == GapCause::Damaged {
                return Some(Ok(LogEntry::Missing(MissingLines::of(&gap))));
            } else {
                loss = Some(Fault::new(ErrorCode::NotFound, kept::explain(&gap.cause)));
            }
            None
        }
        Some(Err(error)) => Some(Err(fault(&error))),
        None => loss.take().map(Err),
    };
    items.map(Some).chain(stream::iter([None])).filter_map(move |item| ready(entry(item))).boxed()
}

/// Words the error for a log that is given up.
fn failure(replica: &ReplicaId, fault: Fault) -> Fault {
    let subject = if fault.has_early_end() { "logs" } else { "no logs" };
    Fault { message: format!("{subject} of {replica}: {}", fault.message), ..fault }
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

fn fault(error: &LogError) -> Fault {
    let fault = |code| Fault::new(code, error.to_string()).with_engine_operation("logs");
    match error {
        LogError::Missing(_) => fault(ErrorCode::NotFound),
        LogError::NotKept => fault(ErrorCode::NotFound).before_kept_log(),
        LogError::Unreadable { .. } => fault(ErrorCode::Unsupported),
        LogError::Engine { .. } => fault(ErrorCode::DockerError),
        LogError::EndsEarly(_) => fault(ErrorCode::DockerError).with_early_end(),
        LogError::Stalled => fault(ErrorCode::DockerError).with_stalled_log(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_peers::rpc::Payload;
    use std::assert_matches;

    const REQUEST: &str = concat!(
        r#"{"instance":{"id":"shop-web-0.g7","deployment":"shop","service":"web","slot":{"index":0},"#,
        r#""node":"n","revision":1,"spec_hash":"","image":{"reference":"","digest":"","local":false},"#,
        r#""restart_nonce":0,"in_place":0,"desired":"run","created_at":0,"status":{"state":"pending","#,
        r#""fault":null,"container_id":null,"restarts":0,"exit_code":null,"in_place_done":0,"since":0,"#,
        r#""started_at":null,"last_health_at":null}},"#,
        r#""host":"a","follow":true,"since":5,"until":null,"tail":10,"takes_gaps":true}"#,
    );

    #[test]
    fn the_request_of_0_9_keeps_its_bytes() {
        let request = ReadLogs::decode(REQUEST.into()).unwrap();
        assert_eq!(String::from_utf8(request.encode()).unwrap(), REQUEST);
        assert_eq!(ReadLogs::METHOD.number(), 6);
    }

    #[test]
    fn the_line_of_0_9_keeps_its_bytes() {
        let line = r#"{"ts":"t","replica":"r","host":"h","stream":"stdout","line":"l"}"#;
        assert_eq!(LogEntry::decode(line.into()).unwrap().encode(), line.as_bytes());
    }

    #[test]
    fn the_previous_run_of_a_kept_log_ends_at_the_latest_start() {
        let mut instance = instance();
        instance.status.state = jaco_model::entity::InstanceState::Running;
        instance.status.started_at = Some(WallMs(7));
        let ask = |is_ended_run| {
            ReadLogs::new(&instance, "a", Selection { is_ended_run, ..Selection::default() })
        };
        assert_eq!((ask(false).until, ask(true).until), (None, Some(WallMs(7))));
        assert_eq!(ask(true).ended_run.unwrap().until, None);
    }

    #[tokio::test]
    async fn damage_is_sent_in_its_place() {
        let gap = jaco_runtime::Gap { span: Span::at(1), cause: GapCause::Damaged };
        let line = jaco_runtime::LogLine { ts_ns: 2, stream: LogSource::Stdout, line: "a".into() };
        let items = stream::iter([LogItem::Gap(gap), LogItem::Line(line)]).map(Ok).boxed();
        let sent = entries(items, false, "r".into(), "h".into());
        let decoded = |entry: LogEntry| LogEntry::decode(entry.encode()).unwrap();
        let received: Vec<_> = sent.map(|entry| entry.map(decoded)).collect().await;
        assert_matches!(received[..], [Ok(LogEntry::Missing(_)), Ok(LogEntry::Line { .. })]);
    }

    pub(super) fn instance() -> Instance {
        ReadLogs::decode(REQUEST.into()).unwrap().instance
    }
}
