//! The last log lines of removed containers, which explain a failure also where retention has
//! dropped the whole log of `kept_logs`.
//!
//! The logs of runs are longer, and stay in a directory of their own until their history ends.

use crate::engine::Engine;
use crate::jobs::run_log::{self, RunLog, Stored, shortened};
use crate::observe::logs::{LogError, LogItem, LogLine, LogQuery, LogSource, LogStream};
use futures_util::stream::{self, StreamExt as _};
use jaco_kit::task;
use jaco_model::InstanceId;
use jaco_runtime_core::kept_logs::{Gap, GapCause, Span};
use std::collections::BTreeSet;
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
const RUN_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Stands between two lines for damage. No line has the time zero.
const DAMAGE: Stored = (0, true, String::new());

/// The content of an instance's file, as a JSON array or string.
enum Saved {
    Lines(Vec<Stored>),
    Unreadable { driver: String },
}

/// A directory with one file per instance.
#[derive(Debug)]
pub(crate) struct SavedLogs(pub(crate) PathBuf);

impl SavedLogs {
    pub(crate) fn below(files: &Path) -> SavedLogs {
        SavedLogs(files.join("logs"))
    }

    /// Saves the last lines of a container's log, on a best-effort basis.
    pub(crate) async fn save(&self, engine: &Engine, instance: &str, is_run: bool) {
        // One line more than a run keeps shows whether its log is cut.
        let tail = if is_run { run_log::LINES as u64 + 1 } else { LINES };
        let limit = if is_run { RUN_READ_TIMEOUT } else { READ_TIMEOUT };
        let read = async {
            let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
            let mut lines = match engine.logs(instance, query).await {
                Ok(lines) => lines,
                Err(LogError::Unreadable { driver, .. }) => {
                    return Some(Saved::Unreadable { driver });
                }
                Err(_) => return None,
            };
            let mut log = RunLog::default();
            while let Some(item) = lines.next().await {
                match item {
                    Ok(LogItem::Line(LogLine { ts_ns, stream, line })) => {
                        let line = if is_run { line } else { shortened(line, LINE_BYTES) };
                        log.push((ts_ns, stream == LogSource::Stderr, line));
                    }
                    Ok(LogItem::Gap(_)) | Err(LogError::EndsEarly(_)) => log.push(DAMAGE),
                    Err(_) => break,
                }
            }
            Some(Saved::Lines(log.stored()))
        };
        if let Ok(Some(saved)) = tokio::time::timeout(limit, read).await {
            self.store(instance, saved, is_run).await;
        }
    }

    /// Saves the output of a run that has no container of its own.
    pub(crate) async fn save_run(&self, instance: &InstanceId, log: &RunLog) {
        self.store(&instance.to_string(), Saved::Lines(log.stored()), true).await;
    }

    async fn store(&self, instance: &str, saved: Saved, is_run: bool) {
        let directory = if is_run { self.runs() } else { self.0.clone() };
        let instance = instance.to_owned();
        let store = move || {
            if !is_run {
                make_room(&directory);
            }
            write(&directory, &instance, &saved)
        };
        if let Err(error) = task::blocking(store).await {
            tracing::warn!(%error, "cannot keep the last log lines of a container");
        }
    }

    /// Removes the logs of all runs but those of these instances.
    pub(crate) async fn retain_runs(&self, kept: BTreeSet<InstanceId>) {
        let directory = self.runs();
        task::blocking(move || remove_files(&directory, |id| !kept.contains(id))).await;
    }

    /// Removes the lines of an instance, and of the earlier ones of its replica.
    pub(crate) async fn remove_up_to(&self, last: &InstanceId) {
        let directory = self.0.clone();
        let last = last.clone();
        let is_unwanted = move |id: &InstanceId| id.replica == last.replica && *id <= last;
        task::blocking(move || remove_files(&directory, is_unwanted)).await;
    }

    pub(crate) fn runs(&self) -> PathBuf {
        self.0.with_extension("runs")
    }

    /// Returns the saved lines of an instance that match `query`, and whether `query` would have
    /// selected earlier ones that may be lost.
    pub(crate) async fn read(&self, instance: &str, query: &LogQuery) -> Option<(LogStream, bool)> {
        let name = Path::new(instance).file_name()?;
        let (bytes, is_run) = match tokio::fs::read(self.runs().join(name)).await {
            Ok(bytes) => (bytes, true),
            Err(_) => (tokio::fs::read(self.0.join(name)).await.ok()?, false),
        };
        if let Ok(driver) = serde_json::from_slice::<String>(&bytes) {
            let error = LogError::Unreadable { container: instance.to_owned(), driver };
            return Some((failing(error), false));
        }
        let mut lines: Vec<Stored> = serde_json::from_slice(&bytes).ok()?;
        let span = query.since.map_or(0, |at| at.0)..=query.until.map_or(u64::MAX, |at| at.0);
        let is_marked = lines.first().is_some_and(|(ts_ns, ..)| *ts_ns == 0);
        lines.drain(..usize::from(is_marked));
        let mut gaps = take_gaps(&mut lines);
        let is_cut = (is_marked || !is_run && lines.len() as u64 >= LINES)
            && lines.first().is_some_and(|(ts_ns, ..)| *span.start() <= ts_ns / 1_000_000);
        lines.retain(|(ts_ns, ..)| span.contains(&(ts_ns / 1_000_000)));
        let is_cut = is_cut && query.tail.is_none_or(|tail| tail > lines.len() as u64);
        if is_cut && lines.is_empty() {
            return Some((failing(LogError::NotKept), false));
        }
        let skipped = query.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        let mut selected = Span::between(query.since, query.until);
        if let Some((ts_ns, ..)) = lines[..skipped].last() {
            selected.first_ns = ts_ns + 1;
        }
        gaps.retain(|gap| gap.span.overlaps(selected));
        let mut items = Vec::new();
        for (ts_ns, is_stderr, line) in lines.drain(skipped..) {
            items.extend(gaps.extract_if(.., |gap| gap.span.last_ns <= ts_ns).map(LogItem::Gap));
            let stream = if is_stderr { LogSource::Stderr } else { LogSource::Stdout };
            items.push(LogItem::Line(LogLine { ts_ns, stream, line }));
        }
        items.extend(gaps.into_iter().map(LogItem::Gap));
        Some((Box::pin(stream::iter(items).map(Ok)), is_cut))
    }
}

/// Removes the marks of damage, and returns the times between their neighbours.
fn take_gaps(lines: &mut Vec<Stored>) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for (index, (first_ns, ..)) in lines.iter().enumerate() {
        if lines.get(index + 1) == Some(&DAMAGE) {
            let last_ns = lines.get(index + 2).map_or(u64::MAX, |(ts_ns, ..)| *ts_ns);
            let span = Span::at(*first_ns).union(Span::at(last_ns));
            gaps.push(Gap { span, cause: GapCause::Damaged });
        }
    }
    lines.retain(|line| *line != DAMAGE);
    gaps
}

fn failing(error: LogError) -> LogStream {
    Box::pin(stream::iter([Err::<LogItem, _>(error)]))
}

fn remove_files(directory: &Path, is_unwanted: impl Fn(&InstanceId) -> bool) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let instance = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if instance.as_ref().is_some_and(&is_unwanted) {
            // Another removal may have been faster.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Removes the oldest files, so that one more fits.
fn make_room(directory: &Path) {
    let dated = |entry: fs::DirEntry| Some((entry.metadata().ok()?.modified().ok()?, entry.path()));
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.filter_map(dated).collect();
    files.sort();
    for (_, oldest) in files.iter().rev().skip(CONTAINERS - 1) {
        // Another removal may have been faster.
        let _ = fs::remove_file(oldest);
    }
}

fn write(directory: &Path, instance: &str, saved: &Saved) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let bytes = match saved {
        Saved::Lines(lines) => serde_json::to_vec(lines)?,
        Saved::Unreadable { driver } => serde_json::to_vec(driver)?,
    };
    // The log of a command in a replica is read while it grows.
    let partial = directory.join(format!("{instance}.new"));
    fs::write(&partial, bytes)?;
    fs::rename(partial, directory.join(instance))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;
    use std::assert_matches;

    async fn first(saved: &Saved, until: u64) -> Option<Result<LogItem, LogError>> {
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
        assert_matches!(first(&lines(LINES), 5).await, Some(Ok(_)));
        let mute = Saved::Unreadable { driver: "none".into() };
        assert_matches!(first(&mute, 5).await, Some(Err(LogError::Unreadable { .. })));
    }

    #[tokio::test]
    async fn damage_keeps_its_place_among_the_last_lines() {
        let directory = tempfile::tempdir().unwrap();
        let line = |ts_ns| (ts_ns, false, String::new());
        let saved = Saved::Lines(vec![line(1), DAMAGE, line(4), line(5), DAMAGE]);
        write(directory.path(), "a.g1", &saved).unwrap();
        let logs = SavedLogs(directory.path().to_owned());
        let all = [(1, 1), (1, 4), (4, 4), (5, 5), (5, u64::MAX)];
        for (tail, wanted) in [(None, &all[..]), (Some(1), &all[3..])] {
            let (items, _) =
                logs.read("a.g1", &LogQuery { tail, ..LogQuery::default() }).await.unwrap();
            let times = items.map(|item| match item.unwrap() {
                LogItem::Line(line) => (line.ts_ns, line.ts_ns),
                LogItem::Gap(gap) => (gap.span.first_ns, gap.span.last_ns),
            });
            assert_eq!(times.collect::<Vec<_>>().await, wanted);
        }
    }

    #[tokio::test]
    async fn the_log_of_a_run_outlasts_other_containers_until_its_history_ends() {
        let directory = tempfile::tempdir().unwrap();
        let logs = SavedLogs(directory.path().join("logs"));
        let run = "a.run1.g1".parse::<InstanceId>().unwrap();
        let mut log = RunLog::default();
        log.write(5_000_000, false, &b"x\n".repeat(run_log::LINES + 1));
        logs.save_run(&run, &log).await;
        for index in 0..=CONTAINERS {
            logs.store(&format!("b-{index}.g1"), Saved::Lines(Vec::new()), false).await;
        }
        assert_eq!(fs::read_dir(&logs.0).unwrap().count(), CONTAINERS);
        logs.retain_runs([run].into()).await;
        let (lines, is_cut) = logs.read("a.run1.g1", &LogQuery::default()).await.unwrap();
        assert_eq!((lines.count().await, is_cut), (run_log::LINES, true));
        logs.retain_runs(BTreeSet::new()).await;
        assert!(logs.read("a.run1.g1", &LogQuery::default()).await.is_none());
    }
}
