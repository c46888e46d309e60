//! Container logs as whole lines.
//!
//! The files of the driver `json-file` are read directly, because the engine stops at a damaged
//! record (ADR 0111). Other logs come from the engine's API.

use super::json_log::LogFiles;
use crate::engine::Engine;
use crate::error::{error_message, is_not_found, status};
use crate::inspect::parse_rfc3339_ms;
use bollard::errors::Error as ClientError;
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use jaco_model::WallMs;
use jaco_runtime_core::kept_logs::Gap;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A followed log can be idle indefinitely, and the search in a large one takes long.
pub(super) const NO_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
/// The silence after which the engine is probed, and the number of such ticks that a probe may take.
const TICK: Duration = Duration::from_secs(1);
const PROBE_TICKS: u32 = 8;

/// Lines of one container in the order of the engine.
pub type LogStream = Pin<Box<dyn Stream<Item = Result<LogItem, LogError>> + Send>>;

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

/// A line of a log, or a place where lines are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogItem {
    Line(LogLine),
    /// Its span ends at `u64::MAX` if no line has followed yet.
    Gap(Gap),
}

impl LogItem {
    pub fn into_line(self) -> Option<LogLine> {
        match self {
            LogItem::Line(line) => Some(line),
            LogItem::Gap(_) => None,
        }
    }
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
    /// The log has further lines, which cannot be read.
    #[error("the log ends early: {0}")]
    EndsEarly(String),
    /// The engine sends no line, and does not answer a probe of the container either.
    #[error("the Docker Engine does not answer; it is frozen, or a copy holds the container")]
    Stalled,
}

impl Engine {
    /// Streams the log of a running or exited container, by engine id or instance name.
    pub async fn logs(&self, container: &str, query: LogQuery) -> Result<LogStream, LogError> {
        let docker = self.client(NO_TIMEOUT);
        let inspected = docker.inspect_container(container, None);
        let found = match self.unless_stalled(container, inspected).await? {
            Ok(found) => found,
            Err(error) => return Err(self.explain(container, &error).await),
        };
        let Some(files) = LogFiles::of(&found).await else {
            return self.api_logs(container, query).await;
        };
        let created_ns = found.created.as_deref().and_then(parse_time_ns).unwrap_or(0);
        let container = container.to_owned();
        let exit = async move {
            // An error ends a followed log too, and the next read reports it.
            let _ = Box::pin(docker.wait_container(&container, None)).next().await;
        };
        Ok(files.read(created_ns, query, exit.boxed()))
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
    pub(super) async fn with_probes<T>(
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

    pub(super) async fn explain(&self, container: &str, error: &ClientError) -> LogError {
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
