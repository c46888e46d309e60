//! Reads or counts the selected lines of one log on its node, whether the engine has it or it is kept.

use super::kept::{LogKey, explain};
use super::{LogEntries, LogEntry, Opened, ReadLogs, Selection, entries, rfc3339, view};
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use jaco_endpoints::view::LogLine;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, StreamCall};
use jaco_runtime::{DriverHandle, Gap, GapCause, KeptItem, KeptLog, LineFilter, LogQuery, Span};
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
    /// The answer is one [`Found::Count`], on which `grep` has no effect.
    pub is_count: bool,
}

/// Selects lines, by one field after the other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LineSelection {
    pub since: Option<WallMs>,
    pub until: Option<WallMs>,
    pub tail: Option<u64>,
    pub grep: Option<String>,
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
        let filter = self.selection.grep.as_deref().map(LineFilter::new).transpose();
        let filter = filter.map_err(|reason| Fault::new(ErrorCode::ValidationFailed, reason))?;
        let opened = match self.plain_read() {
            Some(read) => read.open(&driver).await?,
            None => Opened::Kept(self.key.find(&driver).await.ok_or_else(no_longer_kept)?),
        };
        let replica = self.key.instance.replica.clone();
        let host = self.host.clone();
        Ok(match opened {
            Opened::Kept(log) => self.read_kept(&driver, &log, filter).await,
            Opened::LastLines { lines, is_cut } => {
                self.answer_from(entries(lines, is_cut, replica, host), filter)
            }
            Opened::Engine { lines, rotated_before_ns } => {
                let gap = rotated_before_ns.map(|first_ns| Ok(self.rotation(first_ns)));
                let found = self.answer_from(entries(lines, false, replica, host), filter);
                stream::iter(gap).chain(found).boxed()
            }
        })
    }

    /// Returns the request for the same lines that nodes of every version understand.
    pub(super) fn plain_read(&self) -> Option<ReadLogs> {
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
            KeptItem::Line(line) => Found::Line(view(line, &self.key.instance.replica, &self.host)),
            KeptItem::Gap(gap) => missing(&gap),
        });
        found.map(Ok).boxed()
    }

    /// Counts or filters the lines of a plain read.
    pub(super) fn answer_from(
        &self,
        lines: LogEntries,
        filter: Option<LineFilter>,
    ) -> Items<Found> {
        if self.is_count {
            let count = lines.try_fold(0, |count, _| ready(Ok(count + 1)));
            return count.map_ok(Found::Count).into_stream().boxed();
        }
        let found = lines.map_ok(move |LogEntry { line, is_cut }| {
            let gap = is_cut.then(|| {
                let reason = "its node has only the last lines".to_owned();
                Found::Missing(MissingLines {
                    from: None,
                    to: Some(line.ts.clone()),
                    reason,
                    is_dropped: false,
                })
            });
            let is_match = filter.as_ref().is_none_or(|filter| filter.is_match(&line.line));
            let line = is_match.then_some(Found::Line(line));
            stream::iter(gap.into_iter().chain(line).map(Ok::<Found, Fault>))
        });
        found.try_flatten().boxed()
    }

    fn rotation(&self, last_ns: u64) -> Found {
        let span = Span { last_ns, ..Span::between(Some(self.key.placed_at), None) };
        missing(&Gap { span, cause: GapCause::Rotated })
    }
}

fn missing(Gap { span, cause }: &Gap) -> Found {
    let from = Some(rfc3339(span.first_ns));
    let to = Some(rfc3339(span.last_ns));
    Found::Missing(MissingLines {
        from,
        to,
        reason: explain(cause),
        is_dropped: cause.is_retention(),
    })
}

fn no_longer_kept() -> Fault {
    Fault::new(ErrorCode::NotFound, "the kept log has just expired or been deleted")
}
