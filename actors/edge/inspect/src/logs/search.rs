//! Reads or counts the selected lines of one log on its node, whether the engine has it or it is kept.

use super::filter::filter_lines;
use super::kept::{LogKey, explain};
use super::{LogEntries, LogEntry, Opened, ReadLogs, Selection, entries, rfc3339, view};
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use jaco_endpoints::LineContext;
use jaco_endpoints::view::LogLine;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, StreamCall};
use jaco_runtime::{DriverHandle, Gap, GapCause, KeptLog, LineFilter, LogItem, LogQuery, Span};
use serde::{Deserialize, Serialize};
use std::future::ready;
use std::sync::Arc;

/// Asks a node for lines of one log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SearchLog {
    pub key: LogKey,
    /// Set if the container may still exist, or only its last lines.
    pub instance: Option<Instance>,
    pub host: String,
    pub selection: LineSelection,
    /// Only the container's last run that has ended.
    pub is_ended_run: bool,
    /// The answer is one [`Found::Count`], on which no pattern has an effect.
    pub is_count: bool,
}

/// Selects lines, by one field after the other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LineSelection {
    pub since: Option<WallMs>,
    pub until: Option<WallMs>,
    pub tail: Option<u64>,
    pub grep: Option<String>,
    /// A pattern with context, in the place of `grep`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grep_with_context: Option<(String, LineContext)>,
}

/// An item of the answer to [`SearchLog`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Found {
    Line(LogLine),
    Missing(MissingLines),
    Count(u64),
}

/// Lines that a log lacks, between two timestamps if those are known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingLines {
    pub from: Option<String>,
    pub to: Option<String>,
    pub reason: String,
    /// The node has removed the lines to stay within its limits, perhaps with earlier logs of the series.
    pub is_dropped: bool,
}

impl StreamCall for SearchLog {
    const METHOD: Method = Method::SearchLog;
    type Input = Empty;
    type Output = Found;
}

impl SearchLog {
    /// Reads the log on this node.
    pub fn serve(self, driver: DriverHandle) -> Items<Found> {
        self.open(driver).try_flatten_stream().boxed()
    }

    async fn open(self, driver: DriverHandle) -> Result<Items<Found>, Fault> {
        let (pattern, context) = match &self.selection.grep_with_context {
            Some((pattern, context)) => (Some(pattern.as_str()), *context),
            None => (self.selection.grep.as_deref(), LineContext::default()),
        };
        let filter = pattern.map(LineFilter::new).transpose();
        let filter = filter.map_err(|reason| Fault::new(ErrorCode::ValidationFailed, reason))?;
        let opened = match self.plain_read() {
            Some(read) => read.open(&driver).await?,
            None => Opened::Kept(self.key.find(&driver).await.ok_or_else(no_longer_kept)?),
        };
        let answer = |lines, is_cut| {
            let replica = self.key.instance.replica.clone();
            self.answer_from(entries(lines, is_cut, replica, self.host.clone()))
        };
        let found = match opened {
            // The search in whole blocks is much faster, but finds only the matches.
            Opened::Kept(log) if context == LineContext::default() => {
                return Ok(self.read_kept(&driver, &log, filter).await);
            }
            Opened::Kept(log) => self.read_kept(&driver, &log, None).await,
            Opened::LastLines { lines, is_cut } => answer(lines, is_cut),
            Opened::Engine { lines, rotated_before_ns } => {
                let gap = rotated_before_ns.map(|first_ns| Ok(self.rotation(first_ns)));
                stream::iter(gap).chain(answer(lines, false)).boxed()
            }
        };
        let Some(filter) = filter else { return Ok(found) };
        Ok(filter_lines(found, filter, context))
    }

    /// Returns the read of the same lines, unless only a kept log is left of the instance.
    fn plain_read(&self) -> Option<ReadLogs> {
        let selection =
            Selection { query: self.query(), is_ended_run: self.is_ended_run, reads_kept: true };
        Some(ReadLogs::new(self.instance.as_ref()?, &self.host, selection))
    }

    fn query(&self) -> LogQuery {
        let LineSelection { since, until, tail, .. } = self.selection;
        LogQuery { follow: false, since, until, tail }
    }

    async fn read_kept(
        self,
        driver: &DriverHandle,
        log: &Arc<KeptLog>,
        filter: Option<LineFilter>,
    ) -> Items<Found> {
        let query = self.query();
        if self.is_count {
            let count = driver.log_store().count(log, &query).await;
            return stream::iter([Ok(Found::Count(count))]).boxed();
        }
        let found = driver.log_store().read(log, &query, filter).map(move |item| match item {
            LogItem::Line(line) => Found::Line(view(line, &self.key.instance.replica, &self.host)),
            LogItem::Gap(gap) => Found::Missing(MissingLines::of(&gap)),
        });
        found.map(Ok).boxed()
    }

    /// Counts or converts the lines of a plain read.
    fn answer_from(&self, entries: LogEntries) -> Items<Found> {
        if self.is_count {
            let lines = entries.try_filter(|entry| ready(matches!(entry, LogEntry::Line { .. })));
            let count = lines.try_fold(0, |count, _| ready(Ok(count + 1)));
            return count.map_ok(Found::Count).into_stream().boxed();
        }
        let found = entries.map_ok(|entry| {
            let (missing, line) = match entry {
                LogEntry::Line { line, is_cut } => {
                    (is_cut.then(|| MissingLines::before(&line)), Some(line))
                }
                LogEntry::Missing(missing) => (Some(missing), None),
            };
            let found = missing.map(Found::Missing).into_iter().chain(line.map(Found::Line));
            stream::iter(found.map(Ok::<Found, Fault>))
        });
        found.try_flatten().boxed()
    }

    fn rotation(&self, last_ns: u64) -> Found {
        let span = Span { last_ns, ..Span::between(Some(self.key.placed_at), None) };
        Found::Missing(MissingLines::of(&Gap { span, cause: GapCause::Rotated }))
    }
}

impl MissingLines {
    pub(super) fn of(Gap { span, cause }: &Gap) -> MissingLines {
        let from = Some(rfc3339(span.first_ns));
        let to = if span.last_ns == u64::MAX { None } else { Some(rfc3339(span.last_ns)) };
        MissingLines { from, to, reason: explain(cause), is_dropped: cause.is_retention() }
    }

    fn before(first: &LogLine) -> MissingLines {
        let reason = "its node has only the last lines".to_owned();
        MissingLines { from: None, to: Some(first.ts.clone()), reason, is_dropped: false }
    }
}

fn no_longer_kept() -> Fault {
    Fault::new(ErrorCode::NotFound, "the kept log has just expired or been deleted")
}
