//! Reads a log through the engine's API, and notices where the engine gives up.
//!
//! At a damaged record, an engine may send an error within the stream, or end it in silence. The
//! latter shows only in that the log's last line does not arrive.

use super::log_assembler::{Assembler, PIECE, split_time};
use super::logs::{LogError, LogItem, LogLine, LogQuery, LogStream, NO_TIMEOUT};
use crate::engine::Engine;
use crate::error::error_message;
use crate::kept_logs::format_time;
use bollard::container::LogOutput;
use bollard::errors::Error as ClientError;
use bollard::query_parameters::{LogsOptions, LogsOptionsBuilder};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use jaco_runtime_core::kept_logs::Span;
use std::future::ready;
use std::io;
use std::pin::Pin;

/// The start of an error that the engine sends in the place of a line.
const ERROR_START: &str = "Error grabbing logs: ";
/// Stands for the time of a last line that the engine cannot find.
const UNREACHABLE_NS: u64 = u64::MAX;

type Lines = BoxStream<'static, Result<LogLine, LogError>>;

impl Engine {
    pub(super) async fn api_logs(
        &self,
        container: &str,
        mut query: LogQuery,
    ) -> Result<LogStream, LogError> {
        let last_ns = self.last_line_ns(container, &query).await?;
        if last_ns == Some(UNREACHABLE_NS) {
            // A follower would skip to the end in silence.
            query.follow = false;
        }
        // A followed read may also end at `until`, or before the last lines of an ending container.
        let last_ns = if query.follow { None } else { last_ns };
        let lines = match query.tail {
            None | Some(0) => self.pieces(container, query, last_ns).await?,
            // The engine would take the tail first, and apply the bound to what is left.
            Some(lines) if query.until.is_some() => {
                let all = LogQuery { tail: None, ..query };
                let finite = LogQuery { follow: false, ..all.clone() };
                let written = self.pieces(container, finite, last_ns).await?;
                let count = written.try_fold(0_u64, |count, _| ready(Ok(count + 1))).await?;
                let skipped = count.saturating_sub(lines) as usize;
                self.pieces(container, all, last_ns).await?.skip(skipped).boxed()
            }
            Some(lines) => {
                let tail = Some(self.count_pieces(container, lines).await?);
                self.pieces(container, LogQuery { tail, ..query }, last_ns).await?
            }
        };
        Ok(lines.map_ok(LogItem::Line).boxed())
    }

    /// Returns the time of the log's last line, if a sound read of `query` gets that far.
    async fn last_line_ns(
        &self,
        container: &str,
        query: &LogQuery,
    ) -> Result<Option<u64>, LogError> {
        if query.tail == Some(0) {
            return Ok(None);
        }
        let mut last_ns = self.first_line_ns(container, Some(1)).await?;
        if last_ns.is_none() && self.first_line_ns(container, None).await?.is_some() {
            // Either the first line has just been written, or the engine cannot find the log's end.
            last_ns = Some(self.first_line_ns(container, Some(1)).await?.unwrap_or(UNREACHABLE_NS));
        }
        let since_ns = Span::between(query.since, None).first_ns;
        Ok(last_ns.filter(|last_ns| *last_ns >= since_ns))
    }

    async fn first_line_ns(
        &self,
        container: &str,
        tail: Option<u64>,
    ) -> Result<Option<u64>, LogError> {
        let query = LogQuery { tail, ..LogQuery::default() };
        match self.pieces(container, query, None).await?.try_next().await {
            Ok(line) => Ok(line.map(|line| line.ts_ns)),
            // The lines before the damage are still worth reading.
            Err(LogError::EndsEarly(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the number of pieces in the last `lines` lines. A tail of `lines` pieces could start
    /// in the middle of a long line.
    async fn count_pieces(&self, container: &str, lines: u64) -> Result<u64, LogError> {
        let mut tail = lines.saturating_add(1);
        loop {
            let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
            let read = self.pieces(container, query, None).await?;
            let sizes = read.map_ok(|piece| (piece.line.len() / PIECE + 1) as u64);
            let sizes: Vec<u64> = match sizes.try_collect().await {
                // The shorter tail may be sound, and otherwise its read reports the damage.
                Err(LogError::EndsEarly(_)) => return Ok(lines),
                sizes => sizes?,
            };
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

    /// Reads with a tail that counts pieces, before the bounds are applied. The read fails if it
    /// ends before `last_ns`.
    async fn pieces(
        &self,
        container: &str,
        query: LogQuery,
        last_ns: Option<u64>,
    ) -> Result<Lines, LogError> {
        let docker = self.client(NO_TIMEOUT);
        let mut frames = Box::pin(docker.logs(container, Some(options(&query)))).peekable();
        // A follower of a quiet container must not keep the engine busy.
        let probes = if query.follow { 1 } else { usize::MAX };
        // The request is only sent when the stream is polled, so peek to report errors early.
        let first = async {
            let _ = Pin::new(&mut frames).peek().await;
        };
        self.with_probes(container, probes, first).await?;
        if let Some(Err(error)) = Pin::new(&mut frames).peek().await
            && !is_error_frame(error)
        {
            return Err(self.explain(container, error).await);
        }
        let lines = ApiRead::new(frames.boxed(), container, &query, last_ns).into_lines();
        if query.follow {
            return Ok(lines);
        }
        let state = Some((self.clone(), container.to_owned(), lines));
        Ok(stream::unfold(state, next_unless_stalled).boxed())
    }
}

/// The engine filters by whole seconds, and the assembler applies the exact bounds.
fn options(query: &LogQuery) -> LogsOptions {
    let mut options = LogsOptionsBuilder::new()
        .follow(query.follow)
        .stdout(true)
        .stderr(true)
        .timestamps(true)
        .tail(&query.tail.map_or_else(|| "all".to_owned(), |lines| lines.to_string()));
    if let Some(since) = query.since {
        options = options.since(i32::try_from(since.0 / 1_000).unwrap_or(i32::MAX));
    }
    // Other reads end at a later line, which proves that the engine has not given up before it.
    if query.follow
        && let Some(until) = query.until
    {
        options = options.until(i32::try_from(until.0.div_ceil(1_000)).unwrap_or(i32::MAX));
    }
    options.build()
}

/// A read that is not followed, with its engine and container. `None` once it has stalled.
type FiniteRead = Option<(Engine, String, Lines)>;

async fn next_unless_stalled(read: FiniteRead) -> Option<(Result<LogLine, LogError>, FiniteRead)> {
    let (engine, container, mut lines) = read?;
    let next = engine.unless_stalled(&container, lines.next()).await;
    match next {
        Ok(line) => Some((line?, Some((engine, container, lines)))),
        Err(error) => Some((Err(error), None)),
    }
}

type Frames = BoxStream<'static, Result<LogOutput, ClientError>>;

/// The answer to one request.
struct ApiRead {
    frames: Frames,
    container: String,
    /// A terminal's output since its last newline. It arrives in chunks of any size.
    unfinished: Vec<u8>,
    lines: Assembler,
    /// The time of a line that the log had before the request.
    last_ns: Option<u64>,
    /// The number of pieces that the request has asked for, unless it wants all.
    tail: Option<u64>,
    has_ended: bool,
    /// It follows the last line.
    failure: Option<LogError>,
}

impl ApiRead {
    fn new(frames: Frames, container: &str, query: &LogQuery, last_ns: Option<u64>) -> ApiRead {
        let container = container.to_owned();
        let lines = Assembler::new(query);
        ApiRead {
            frames,
            container,
            unfinished: Vec::new(),
            lines,
            last_ns,
            tail: query.tail,
            has_ended: false,
            failure: None,
        }
    }

    fn into_lines(self) -> Lines {
        stream::unfold(self, |mut read| async move { Some((read.next_line().await?, read)) })
            .boxed()
    }

    async fn next_line(&mut self) -> Option<Result<LogLine, LogError>> {
        while self.lines.ready.is_empty() && !self.has_ended {
            match self.frames.next().await {
                Some(Ok(LogOutput::Console { message })) => self.take_console(&message),
                Some(Ok(frame)) => self.take(&frame),
                Some(Err(error)) if is_error_frame(&error) => {
                    self.end_early("it has sent an error")
                }
                Some(Err(error)) => {
                    let container = self.container.clone();
                    self.has_ended = true;
                    self.failure =
                        Some(LogError::Engine { container, reason: error_message(&error) });
                }
                None => self.take_end(),
            }
        }
        self.lines.ready.pop_front().map(Ok).or_else(|| self.failure.take().map(Err))
    }

    fn take_console(&mut self, chunk: &[u8]) {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.take_unfinished();
            }
        }
    }

    fn take_unfinished(&mut self) {
        let message = std::mem::take(&mut self.unfinished).into();
        if !self.has_ended {
            self.take(&LogOutput::Console { message });
        }
    }

    fn take_end(&mut self) {
        self.take_unfinished();
        if self.has_ended {
            return;
        }
        // Lines that were written meanwhile may have pushed the known one out of a tail.
        let is_tail_whole = self.tail.is_some_and(|tail| self.lines.piece_count >= tail);
        if self.lines.latest_ns < self.last_ns && !is_tail_whole {
            self.end_early("it has left out later lines");
        } else {
            self.end();
        }
    }

    fn take(&mut self, frame: &LogOutput) {
        if let Some(error) = error_in(frame) {
            return self.end_early(&error);
        }
        self.lines.take(frame);
        if self.lines.is_past_bounds() {
            self.end();
        }
    }

    fn end(&mut self) {
        self.has_ended = true;
        self.lines.end();
    }

    fn end_early(&mut self, cause: &str) {
        let place = match self.lines.last_ns {
            Some(last_ns) => format!("past the line of {}", format_time(last_ns)),
            None => "these lines".to_owned(),
        };
        self.failure = Some(LogError::EndsEarly(format!(
            "Docker cannot read {place} ({cause}); its file may be damaged, as after a full disk"
        )));
        self.end();
    }
}

/// Returns true for the engine's error in output without a terminal. The client library does not know
/// that type of frame, and rejects its header.
fn is_error_frame(error: &ClientError) -> bool {
    matches!(error, ClientError::IOError { err } if err.kind() == io::ErrorKind::InvalidData)
}

/// Returns the engine's error in the output of a terminal. A container's own text has a time in front.
fn error_in(frame: &LogOutput) -> Option<String> {
    let LogOutput::Console { message } = frame else { return None };
    if split_time(message).is_some() {
        return None;
    }
    let text = String::from_utf8_lossy(message);
    Some(text.split_once(ERROR_START)?.1.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;

    /// Returns the lines and the error of an answer, for a log whose last line is of second 3.
    async fn read(answer: &[&str], until: Option<u64>) -> Vec<String> {
        read_for(answer, LogQuery { until: until.map(WallMs), ..LogQuery::default() }).await
    }

    async fn read_for(answer: &[&str], query: LogQuery) -> Vec<String> {
        let frame = |text: &&str| Ok(LogOutput::Console { message: (*text).to_owned().into() });
        let frames = stream::iter(Vec::from_iter(answer.iter().map(frame))).boxed();
        let lines = ApiRead::new(frames, "c", &query, Some(3_000_000_000)).into_lines();
        let text = |line: Result<LogLine, LogError>| match line {
            Ok(line) => line.line,
            Err(error) => error.to_string(),
        };
        lines.map(text).collect().await
    }

    const FIRST: &str = "1970-01-01T00:00:01.000000000Z a\n";
    const SECOND: &str = "1970-01-01T00:00:02.000000000Z b\n";

    /// As in amir20/dozzle#2856, which showed the error as a line of 1970.
    #[tokio::test]
    async fn the_error_of_the_engine_follows_the_last_line() {
        for header in ["\x03\0\0\0\0\0\0\x1a", ""] {
            let found = read(&[FIRST, &format!("{header}{ERROR_START}torn\n")], None).await;
            let error = "past the line of 1970-01-01T00:00:01.000000000Z (torn)";
            assert!(found[0] == "a" && found[1].contains(error), "{found:?}");
        }
    }

    #[tokio::test]
    async fn a_line_of_a_terminal_may_arrive_in_any_chunks() {
        let answer = format!("{FIRST}{SECOND}1970-01-01T00:00:03.000000000Z no newline");
        for at in 0..answer.len() {
            let (first, second) = answer.split_at(at);
            assert_eq!(read(&[first, second], None).await, ["a", "b", "no newline"], "{at}");
        }
    }

    #[tokio::test]
    async fn a_container_may_print_the_same_words() {
        let line = format!("1970-01-01T00:00:03.000000000Z {ERROR_START}x\n");
        assert_eq!(read(&[&line], None).await, [format!("{ERROR_START}x")]);
    }

    /// As in moby/moby#53631, where the client exits with 0.
    #[tokio::test]
    async fn a_silent_end_fails_unless_it_lies_beyond_the_selection() {
        let found = read(&[FIRST, SECOND], Some(2_500)).await;
        assert!(found[2].starts_with("the log ends early"), "{found:?}");
        assert_eq!(read(&[FIRST, SECOND], Some(1_500)).await, ["a"]);
    }

    #[tokio::test]
    async fn a_silent_end_just_before_the_last_line_fails_unless_the_tail_is_whole() {
        let almost_last = "1970-01-01T00:00:02.999000000Z c\n";
        for (tail, ends_early) in [(None, true), (Some(2), true), (Some(1), false)] {
            let found = read_for(&[almost_last], LogQuery { tail, ..LogQuery::default() }).await;
            assert_eq!(found.len(), 1 + usize::from(ends_early), "{tail:?}: {found:?}");
        }
    }
}
