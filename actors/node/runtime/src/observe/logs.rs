//! Container logs as whole lines.
//!
//! The engine splits lines into pieces of 16 KiB, which are reassembled here. Timestamps are always
//! requested, because merging the logs of several replicas needs them.

use crate::engine::Engine;
use crate::error::{error_message, is_not_found, status};
use crate::inspect::parse_rfc3339_ms;
use bollard::container::LogOutput;
use bollard::errors::Error as ClientError;
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use jaco_model::WallMs;
use std::collections::VecDeque;
use std::future::{pending, ready};
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A line is emitted unfinished once it reaches this many bytes.
const LINE_MAX: usize = 1024 * 1024;
/// The size at which the engine splits lines.
const PIECE: usize = 16 * 1024;

/// A followed log can be idle indefinitely, and the search in a large one takes long.
const NO_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
/// The silence after which the engine is probed, and the number of such ticks that a probe may take.
const TICK: Duration = Duration::from_secs(1);
const PROBE_TICKS: u32 = 8;

/// Lines of one container in the order of the engine.
pub type LogStream = Pin<Box<dyn Stream<Item = Result<LogLine, LogError>> + Send>>;

/// Selects log lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// Keep streaming new lines until the container exits.
    pub follow: bool,
    /// Only lines from this moment on.
    pub since: Option<WallMs>,
    /// Only lines up to this moment.
    pub until: Option<WallMs>,
    /// Number of lines from the end of the selection, or `None` for all.
    pub tail: Option<u64>,
}

/// One line of a container's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// Nanoseconds since the Unix epoch.
    pub ts_ns: u64,
    pub stream: LogSource,
    /// The text without its line ending. Invalid UTF-8 is replaced.
    pub line: String,
}

/// The output stream of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogSource {
    /// Standard output; with a terminal, everything.
    Stdout,
    Stderr,
}

impl LogSource {
    pub const fn as_str(self) -> &'static str {
        match self {
            LogSource::Stdout => "stdout",
            LogSource::Stderr => "stderr",
        }
    }
}

/// Logs cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// There is no such container.
    #[error("container {0} no longer exists, and its node has kept none of its lines")]
    Missing(String),
    /// The selection ends before the saved lines of a removed container.
    #[error("its container was removed, and only later lines were kept")]
    NotKept,
    /// The log driver does not support reading.
    #[error(
        "logs of {container} go to log driver {driver:?}, which cannot be read back; read them \
         where that driver sends them, or use logging driver json-file, local or journald"
    )]
    Unreadable { container: String, driver: String },
    /// The engine does not answer or the stream broke.
    #[error("logs of {container}: {reason}")]
    Engine { container: String, reason: String },
    /// The engine sends no line, and does not answer a probe of the container either.
    #[error("the Docker Engine does not answer; it is frozen, or a copy holds the container")]
    Stalled,
}

impl Engine {
    /// Streams the log of a running or exited container, by engine id or instance name.
    pub async fn logs(&self, container: &str, query: LogQuery) -> Result<LogStream, LogError> {
        match query.tail {
            None | Some(0) => self.pieces(container, query).await,
            // The engine would take the tail first, and apply the bound to what is left.
            Some(lines) if query.until.is_some() => {
                let all = LogQuery { tail: None, ..query };
                let written = self.pieces(container, LogQuery { follow: false, ..all.clone() });
                let count = written.await?.try_fold(0_u64, |count, _| ready(Ok(count + 1))).await?;
                let skipped = count.saturating_sub(lines) as usize;
                Ok(Box::pin(self.pieces(container, all).await?.skip(skipped)))
            }
            Some(lines) => {
                let tail = Some(self.count_pieces(container, lines).await?);
                self.pieces(container, LogQuery { tail, ..query }).await
            }
        }
    }

    /// Waits for `work` as long as the engine answers for the container.
    pub async fn unless_stalled<T>(
        &self,
        container: &str,
        work: impl Future<Output = T>,
    ) -> Result<T, LogError> {
        self.with_probes(container, usize::MAX, work).await
    }

    /// Waits for `work`, and meanwhile inspects the container up to `probes` times. An inspection
    /// needs the container's lock, as the opening of its log does.
    async fn with_probes<T>(
        &self,
        container: &str,
        probes: usize,
        work: impl Future<Output = T>,
    ) -> Result<T, LogError> {
        let probe = move || async move {
            // An error is an answer too.
            let _ = self.client(NO_TIMEOUT).inspect_container(container, None).await;
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = stall(TICK, probes, probe) => Err(LogError::Stalled),
        }
    }

    /// Returns true if the container's log has as many files as the engine keeps, so that its first
    /// lines may be gone. A daemon that cannot look into the engine's directory finds none.
    pub async fn has_rotated_log(&self, container: &str) -> bool {
        let oldest = async {
            let found = self.query_client().inspect_container(container, None).await.ok()?;
            let files: u32 =
                found.host_config?.log_config?.config?.get("max-file")?.parse().ok()?;
            let path = format!("{}.{}", found.log_path?, files.checked_sub(1)?);
            let is_compressed = tokio::fs::try_exists(format!("{path}.gz")).await.ok()?;
            Some(is_compressed || tokio::fs::try_exists(path).await.ok()?)
        };
        oldest.await == Some(true)
    }

    /// Returns the number of pieces in the last `lines` lines. A tail of `lines` pieces could start
    /// in the middle of a long line.
    async fn count_pieces(&self, container: &str, lines: u64) -> Result<u64, LogError> {
        let mut tail = lines.saturating_add(1);
        loop {
            let read = self.pieces(container, LogQuery { tail: Some(tail), ..LogQuery::default() });
            let sizes = read.await?.map_ok(|piece| (piece.line.len() / PIECE + 1) as u64);
            let sizes: Vec<u64> = sizes.try_collect().await?;
            if sizes.len() as u64 > lines {
                return Ok(sizes.iter().rev().take(lines as usize).sum());
            }
            let total: u64 = sizes.iter().sum();
            if total < tail {
                return Ok(total.max(lines));
            }
            tail = tail.saturating_mul(4);
        }
    }

    /// Like [`Engine::logs`], but the tail counts pieces, before the bounds are applied.
    async fn pieces(&self, container: &str, query: LogQuery) -> Result<LogStream, LogError> {
        let mut options = LogsOptionsBuilder::new()
            .follow(query.follow)
            .stdout(true)
            .stderr(true)
            .timestamps(true)
            .tail(&query.tail.map_or_else(|| "all".to_owned(), |lines| lines.to_string()));
        // The engine filters by whole seconds. The assembler applies the exact bounds.
        if let Some(since) = query.since {
            options = options.since(i32::try_from(since.0 / 1_000).unwrap_or(i32::MAX));
        }
        if let Some(until) = query.until {
            options = options.until(i32::try_from(until.0.div_ceil(1_000)).unwrap_or(i32::MAX));
        }
        let docker = self.client(NO_TIMEOUT);
        let mut frames = Box::pin(docker.logs(container, Some(options.build()))).peekable();
        // A follower of a quiet container must not keep the engine busy.
        let probes = if query.follow { 1 } else { usize::MAX };
        // The request is only sent when the stream is polled, so peek to report errors early.
        let first = async {
            let _ = Pin::new(&mut frames).peek().await;
        };
        self.with_probes(container, probes, first).await?;
        if let Some(Err(error)) = Pin::new(&mut frames).peek().await {
            return Err(self.explain(container, error).await);
        }
        let state = (frames, Assembler::new(&query), container.to_owned());
        let lines: LogStream = Box::pin(futures_util::stream::unfold(state, next_line));
        if query.follow {
            return Ok(lines);
        }
        let state = Some((self.clone(), container.to_owned(), lines));
        Ok(Box::pin(futures_util::stream::unfold(state, next_unless_stalled)))
    }

    async fn explain(&self, container: &str, error: &ClientError) -> LogError {
        let reason = error_message(error);
        // 409 means that the container is being removed.
        if is_not_found(error) || status(error) == Some(409) {
            return LogError::Missing(container.to_owned());
        }
        if !reason.contains("does not support reading") {
            return LogError::Engine { container: container.to_owned(), reason };
        }
        let found = self.query_client().inspect_container(container, None).await.ok();
        let driver = found.and_then(|found| found.host_config?.log_config?.typ).unwrap_or_default();
        LogError::Unreadable { container: container.to_owned(), driver }
    }
}

/// Ends when a probe gets no answer. It counts ticks, so that the time in which a slow reader does
/// not poll it counts as one tick at most.
async fn stall<F: Future<Output = ()>>(tick: Duration, probes: usize, probe: impl Fn() -> F) {
    for _ in 0..probes {
        sleep(tick).await;
        let mut answer = Box::pin(probe());
        let mut ticks = 0;
        while timeout(tick, &mut answer).await.is_err() {
            ticks += 1;
            if ticks == PROBE_TICKS {
                return;
            }
        }
    }
    pending::<()>().await;
}

/// A read that is not followed, with its engine and container. `None` once it has stalled.
type FiniteRead = Option<(Engine, String, LogStream)>;

async fn next_unless_stalled(read: FiniteRead) -> Option<(Result<LogLine, LogError>, FiniteRead)> {
    let (engine, container, mut lines) = read?;
    let next = engine.unless_stalled(&container, lines.next()).await;
    match next {
        Ok(line) => Some((line?, Some((engine, container, lines)))),
        Err(error) => Some((Err(error), None)),
    }
}

type Frames<S> = futures_util::stream::Peekable<S>;

async fn next_line<S>(
    (mut frames, mut lines, container): (Frames<S>, Assembler, String),
) -> Option<(Result<LogLine, LogError>, (Frames<S>, Assembler, String))>
where
    S: Stream<Item = Result<LogOutput, ClientError>> + Unpin,
{
    loop {
        if let Some(line) = lines.ready.pop_front() {
            return Some((Ok(line), (frames, lines, container)));
        }
        if lines.ended {
            return None;
        }
        match frames.next().await {
            Some(Ok(frame)) => lines.take(&frame),
            Some(Err(error)) => {
                lines.ended = true;
                let reason = error_message(&error);
                let error = LogError::Engine { container: container.clone(), reason };
                return Some((Err(error), (frames, lines, container)));
            }
            None => lines.end(),
        }
    }
}

/// Reassembles lines from the engine's pieces.
pub(crate) struct Assembler {
    since_ns: u64,
    until_ns: u64,
    /// The unfinished line of standard output and of standard error.
    open: [Option<(u64, Vec<u8>)>; 2],
    ready: VecDeque<LogLine>,
    ended: bool,
}

impl Assembler {
    pub(crate) fn new(query: &LogQuery) -> Assembler {
        let ns = |at: WallMs| at.0.saturating_mul(1_000_000);
        Assembler {
            since_ns: query.since.map_or(0, ns),
            until_ns: query.until.map_or(u64::MAX, ns),
            open: [None, None],
            ready: VecDeque::new(),
            ended: false,
        }
    }

    fn take(&mut self, frame: &LogOutput) {
        match frame {
            LogOutput::StdErr { message } => self.piece(LogSource::Stderr, message),
            LogOutput::StdOut { message } | LogOutput::StdIn { message } => {
                self.piece(LogSource::Stdout, message);
            }
            LogOutput::Console { message } => self.console(message),
        }
    }

    /// Adds a piece: a timestamp, a space and text. A trailing newline completes the line.
    fn piece(&mut self, source: LogSource, piece: &[u8]) {
        let Some((ts_ns, text)) = split_time(piece) else { return };
        self.add(source, ts_ns, text);
    }

    pub(crate) fn add(&mut self, source: LogSource, ts_ns: u64, text: &[u8]) {
        // All pieces of a line have the same timestamp. A different one means that the process
        // exited in the middle of the line.
        if self.open[source as usize].as_ref().is_some_and(|(open_ns, _)| *open_ns != ts_ns) {
            self.flush(source);
        }
        let (_, open) = self.open[source as usize].get_or_insert((ts_ns, Vec::new()));
        open.extend_from_slice(text);
        // The engine sends a short piece only at the end of a line or of a process. If that waited for
        // a newline, the line would change its place as the log grows, and followers would lose theirs.
        if text.len() < PIECE || open.ends_with(b"\n") || open.len() >= LINE_MAX {
            self.flush(source);
        }
    }

    /// A terminal's output has no frames: the pieces of a long line follow each other directly,
    /// each with the same time in front.
    fn console(&mut self, text: &[u8]) {
        let Some((_, rest)) = split_time(text) else { return };
        let time = &text[..text.len() - rest.len()];
        let mut begin = 0;
        while text.len() - begin > time.len() + PIECE {
            let next = begin + time.len() + PIECE;
            if !text[next..].starts_with(time) {
                break;
            }
            self.piece(LogSource::Stdout, &text[begin..next]);
            begin = next;
        }
        self.piece(LogSource::Stdout, &text[begin..]);
    }

    /// Takes the lines that are complete.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = LogLine> {
        self.ready.drain(..)
    }

    pub(crate) fn end(&mut self) {
        self.ended = true;
        self.flush(LogSource::Stdout);
        self.flush(LogSource::Stderr);
    }

    /// Ends the unfinished line of a stream, and emits it if it is within the time bounds.
    fn flush(&mut self, stream: LogSource) {
        if let Some((ts_ns, text)) = self.open[stream as usize].take()
            && (self.since_ns..=self.until_ns).contains(&ts_ns)
        {
            let line = String::from_utf8_lossy(&text).trim_end_matches(['\n', '\r']).to_owned();
            self.ready.push_back(LogLine { ts_ns, stream, line });
        }
    }
}

/// Takes `2026-11-23T09:09:19.123456789Z ` off the front.
fn split_time(piece: &[u8]) -> Option<(u64, &[u8])> {
    let blank = piece.iter().take(40).position(|byte| *byte == b' ')?;
    let time = std::str::from_utf8(&piece[..blank]).ok()?;
    Some((parse_time_ns(time)?, &piece[blank + 1..]))
}

/// Parses RFC 3339 into nanoseconds since the Unix epoch.
pub(crate) fn parse_time_ns(time: &str) -> Option<u64> {
    let ms = parse_rfc3339_ms(time)?;
    // The milliseconds are in `ms`; the six digits after them are left.
    let fraction = time.split_once('.').map_or("", |(_, fraction)| fraction);
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).skip(3).take(6);
    let weights = [100_000, 10_000, 1_000, 100, 10, 1];
    let below: u64 = digits.zip(weights).map(|(digit, w)| u64::from(digit - b'0') * w).sum();
    ms.checked_mul(1_000_000)?.checked_add(below)
}

#[cfg(test)]
mod tests {
    use super::*;

    const T0: &str = "1970-01-01T00:00:01.000000002Z ";
    const T1: &str = "1970-01-01T00:00:02.000000000Z ";

    fn read(frames: &[(LogSource, String)], query: &LogQuery) -> Vec<(u64, LogSource, String)> {
        let mut lines = Assembler::new(query);
        for (source, text) in frames {
            lines.piece(*source, text.as_bytes());
        }
        lines.end();
        lines.ready.into_iter().map(|line| (line.ts_ns, line.stream, line.line)).collect()
    }

    #[test]
    fn pieces_of_one_line_are_joined_across_streams() {
        let first = "a".repeat(PIECE);
        let frames = [
            (LogSource::Stdout, format!("{T0}{first}")),
            (LogSource::Stderr, format!("{T1}oops\n")),
            (LogSource::Stdout, format!("{T0}half\n")),
            (LogSource::Stdout, format!("{T1}no end")),
        ];
        let expected = [
            (2_000_000_000, LogSource::Stderr, "oops".to_owned()),
            (1_000_000_002, LogSource::Stdout, first + "half"),
            (2_000_000_000, LogSource::Stdout, "no end".to_owned()),
        ];
        assert_eq!(read(&frames, &LogQuery::default()), expected);
    }

    #[test]
    fn a_line_that_its_process_did_not_end_stands_alone_before_those_of_the_next_run() {
        let whole_piece = "a".repeat(PIECE);
        for (source, cut) in [
            (LogSource::Stderr, "cut"),
            (LogSource::Stdout, "cut"),
            (LogSource::Stdout, whole_piece.as_str()),
        ] {
            let frames =
                [(source, format!("{T0}{cut}")), (LogSource::Stdout, format!("{T1}next\n"))];
            let texts: Vec<String> =
                read(&frames, &LogQuery::default()).into_iter().map(|(_, _, text)| text).collect();
            assert_eq!(texts, [cut, "next"]);
        }
    }

    #[test]
    fn since_is_exact_to_the_millisecond() {
        let frames = [
            (LogSource::Stdout, format!("{T0}old\n")),
            (LogSource::Stdout, format!("{T0}unfinished")),
            (LogSource::Stdout, format!("{T1}new\n")),
        ];
        let query = LogQuery { since: Some(WallMs(1_500)), ..LogQuery::default() };
        let texts: Vec<String> =
            read(&frames, &query).into_iter().map(|(_, _, text)| text).collect();
        assert_eq!(texts, ["new"]);
    }

    #[test]
    fn a_long_line_of_a_terminal_loses_the_times_inside() {
        let long = "a".repeat(PIECE);
        let mut lines = Assembler::new(&LogQuery::default());
        lines.console(format!("{T0}{long}{T0}{long}{T0}end\r\n").as_bytes());
        let line = lines.ready.pop_front().unwrap();
        assert_eq!(line.line, format!("{long}{long}end"));
        assert!(lines.ready.is_empty());
    }

    #[tokio::test]
    async fn only_an_unanswered_probe_is_a_stall() {
        let sent = std::cell::Cell::new(0);
        let probe = || {
            sent.set(sent.get() + 1);
            let is_answered = sent.get() <= 3;
            async move {
                if !is_answered {
                    pending::<()>().await;
                }
            }
        };
        stall(Duration::ZERO, usize::MAX, probe).await;
        assert_eq!(sent.get(), 4);
    }
}
