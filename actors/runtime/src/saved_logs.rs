//! The last log lines of removed containers, kept on their node.

use crate::engine::Engine;
use crate::logs::{LogError, LogLine, LogQuery, LogSource, LogStream};
use futures_util::stream::{self, StreamExt as _};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Lines per container, bytes per line, and number of containers to keep: 20 MB at most.
const LINES: u64 = 50;
const LINE_BYTES: usize = 2_000;
const CONTAINERS: usize = 200;

/// A slow log driver must not hold up a rollout.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A line as it is stored: nanoseconds, whether it went to stderr, and the text.
type Stored = (u64, bool, String);

/// The content of an instance's file, as a JSON array or string.
enum Saved {
    Lines(Vec<Stored>),
    Unreadable { driver: String },
}

/// A directory with one file per instance.
#[derive(Debug)]
pub(crate) struct SavedLogs(pub(crate) PathBuf);

impl SavedLogs {
    /// Saves the last lines of a container's log, on a best-effort basis.
    pub(crate) async fn save(&self, engine: &Engine, instance: &str) {
        let store = |mut line: LogLine| {
            if line.line.len() > LINE_BYTES {
                line.line.truncate(line.line.floor_char_boundary(LINE_BYTES));
                line.line.push('…');
            }
            (line.ts_ns, line.stream == LogSource::Stderr, line.line)
        };
        let read = async {
            let query = LogQuery { tail: Some(LINES), ..LogQuery::default() };
            let lines = match engine.logs(instance, query).await {
                Ok(lines) => lines,
                Err(LogError::Unreadable { driver, .. }) => {
                    return Some(Saved::Unreadable { driver });
                }
                Err(_) => return None,
            };
            let stored = lines.filter_map(|line| std::future::ready(line.ok().map(store)));
            Some(Saved::Lines(stored.collect::<Vec<_>>().await))
        };
        let Ok(Some(saved)) = tokio::time::timeout(READ_TIMEOUT, read).await else { return };
        let (directory, instance) = (self.0.clone(), instance.to_owned());
        if let Ok(Err(error)) =
            tokio::task::spawn_blocking(move || write(&directory, &instance, &saved)).await
        {
            tracing::warn!(%error, "cannot keep the last log lines of a container");
        }
    }

    /// Returns the saved lines of an instance that match `query`, and whether `query` would have
    /// selected earlier ones that may be lost.
    pub(crate) async fn read(&self, instance: &str, query: &LogQuery) -> Option<(LogStream, bool)> {
        let bytes = tokio::fs::read(self.0.join(Path::new(instance).file_name()?)).await.ok()?;
        if let Ok(driver) = serde_json::from_slice::<String>(&bytes) {
            let error = LogError::Unreadable { container: instance.to_owned(), driver };
            return Some((failing(error), false));
        }
        let mut lines: Vec<Stored> = serde_json::from_slice(&bytes).ok()?;
        let span = query.since.map_or(0, |at| at.0)..=query.until.map_or(u64::MAX, |at| at.0);
        let is_cut = lines.len() as u64 >= LINES && *span.start() <= lines[0].0 / 1_000_000;
        lines.retain(|(ts_ns, ..)| span.contains(&(ts_ns / 1_000_000)));
        let is_cut = is_cut && query.tail.is_none_or(|tail| tail > lines.len() as u64);
        if is_cut && lines.is_empty() {
            return Some((failing(LogError::NotKept), false));
        }
        let skipped = lines.len().saturating_sub(query.tail.unwrap_or(LINES).min(LINES) as usize);
        let lines = stream::iter(lines).skip(skipped).map(|(ts_ns, is_stderr, line)| {
            Ok(LogLine {
                ts_ns,
                stream: if is_stderr { LogSource::Stderr } else { LogSource::Stdout },
                line,
            })
        });
        Some((Box::pin(lines), is_cut))
    }
}

fn failing(error: LogError) -> LogStream {
    Box::pin(stream::iter([Err::<LogLine, _>(error)]))
}

fn write(directory: &Path, instance: &str, saved: &Saved) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
    let mut files: Vec<_> = fs::read_dir(directory)?.flatten().filter_map(dated).collect();
    files.sort();
    for (_, oldest) in files.iter().rev().skip(CONTAINERS - 1) {
        // Another removal may have been faster.
        let _ = fs::remove_file(oldest);
    }
    let bytes = match saved {
        Saved::Lines(lines) => serde_json::to_vec(lines)?,
        Saved::Unreadable { driver } => serde_json::to_vec(driver)?,
    };
    fs::write(directory.join(instance), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;

    async fn first(saved: &Saved, until: u64) -> Option<Result<LogLine, LogError>> {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), "a.g1", saved).unwrap();
        let query = LogQuery { until: Some(WallMs(until)), ..LogQuery::default() };
        let logs = SavedLogs(directory.path().to_owned());
        let (mut lines, _) = logs.read("a.g1", &query).await.unwrap();
        lines.next().await
    }

    #[tokio::test]
    async fn lines_that_were_not_saved_are_explained() {
        let lines = |count: u64| Saved::Lines(vec![(5_000_000, false, "x".into()); count as usize]);
        assert_eq!(first(&lines(LINES), 4).await, Some(Err(LogError::NotKept)));
        assert_eq!(first(&lines(LINES - 1), 4).await, None);
        assert!(matches!(first(&lines(LINES), 5).await, Some(Ok(_))));
        let mute = Saved::Unreadable { driver: "none".into() };
        assert!(matches!(first(&mute, 5).await, Some(Err(LogError::Unreadable { .. }))));
    }
}
