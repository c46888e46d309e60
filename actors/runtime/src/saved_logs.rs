//! The last log lines of removed containers, kept on their node.

use crate::engine::Engine;
use crate::logs::{LogLine, LogQuery, LogSource, LogStream};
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
            let lines = engine.logs(instance, query).await.ok()?;
            let stored = lines.filter_map(|line| std::future::ready(line.ok().map(store)));
            Some(stored.collect::<Vec<_>>().await)
        };
        let Ok(Some(lines)) = tokio::time::timeout(READ_TIMEOUT, read).await else { return };
        let (directory, instance) = (self.0.clone(), instance.to_owned());
        if let Ok(Err(error)) =
            tokio::task::spawn_blocking(move || write(&directory, &instance, &lines)).await
        {
            tracing::warn!(%error, "cannot keep the last log lines of a container");
        }
    }

    /// Returns the saved lines of an instance that match `query`, and whether `query` would have
    /// selected earlier ones that may be lost.
    pub(crate) async fn read(&self, instance: &str, query: &LogQuery) -> Option<(LogStream, bool)> {
        let bytes = tokio::fs::read(self.0.join(Path::new(instance).file_name()?)).await.ok()?;
        let mut lines: Vec<Stored> = serde_json::from_slice(&bytes).ok()?;
        let span = query.since.map_or(0, |at| at.0)..=query.until.map_or(u64::MAX, |at| at.0);
        let is_cut = lines.len() as u64 >= LINES && span.contains(&(lines[0].0 / 1_000_000));
        lines.retain(|(ts_ns, ..)| span.contains(&(ts_ns / 1_000_000)));
        let is_cut = is_cut && query.tail.is_none_or(|tail| tail > lines.len() as u64);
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

fn write(directory: &Path, instance: &str, lines: &[Stored]) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
    let mut files: Vec<_> = fs::read_dir(directory)?.flatten().filter_map(dated).collect();
    files.sort();
    for (_, oldest) in files.iter().rev().skip(CONTAINERS - 1) {
        // Another removal may have been faster.
        let _ = fs::remove_file(oldest);
    }
    fs::write(directory.join(instance), serde_json::to_vec(lines)?)
}
