//! [`HistoryReader`]: reads the lines that were written before a request, across containers and nodes.
//!
//! The logs of one replica, or of the runs of one service, form a series. A series is read log after
//! log in the order of placement, so no host's clock can change its order. The series are merged by
//! their timestamps (a k-way merge), with one open log and one waiting line each.

mod gaps;
mod series;
#[cfg(test)]
mod tests;

use super::reader::{RETRY_EVERY, Reach};
use super::{Found, LineSelection, LogKey, LogNodes, SearchLog};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use gaps::Gaps;
use jaco_endpoints::{HistoryLine, LogEvent, LogHistory, LogPosition};
use jaco_model::entity::Instance;
use jaco_model::{Fault, InstanceId, NodeId};
use jaco_peers::rpc::Items;
use series::Series;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// An open log takes about 1 MB on its node. A further series starts when another has ended, so
/// its lines may come later than their time.
const OPEN_MAX: usize = 32;

/// The logs of a request.
#[derive(Debug, Default)]
pub struct Sources {
    pub logs: Vec<Source>,
    /// A warning for each node that has not listed its kept logs.
    pub unlisted: Vec<Fault>,
}

/// The log of one container.
#[derive(Clone, Debug)]
pub struct Source {
    pub key: LogKey,
    pub node: NodeId,
    pub host: String,
    /// The log is that of a run beside the replicas.
    pub is_run: bool,
    pub role: Role,
    /// Set if the container may still exist, or only its last lines.
    pub instance: Option<Box<Instance>>,
    /// The number of lines in the selected time, if it is known.
    pub lines: Option<u64>,
}

/// The part that a log has in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Only the history has this log. If it cannot be read, that is a gap.
    Earlier,
    /// The request would read it without the history too. If it cannot be read, that is an error.
    Current { is_ended_run: bool },
    /// A [`super::LogReader`] follows it afterwards, so it only counts towards the tail.
    Followed,
}

/// Sends the history of a request, and reports what it lacks.
pub struct HistoryReader {
    nodes: Arc<dyn LogNodes>,
    reach: Box<dyn Fn(&NodeId) -> Reach>,
    selection: LineSelection,
    events: mpsc::Sender<LogEvent>,
    gaps: Gaps,
}

impl HistoryReader {
    pub fn new(
        nodes: Arc<dyn LogNodes>,
        reach: impl Fn(&NodeId) -> Reach + 'static,
        selection: LineSelection,
        events: mpsc::Sender<LogEvent>,
    ) -> HistoryReader {
        HistoryReader { nodes, reach: Box::new(reach), selection, events, gaps: Gaps::default() }
    }

    /// Sends the lines after those that the client has `received`. Returns the followed instances
    /// whose logs must be read from their start, because a tail would leave a hole.
    pub async fn run(self, sources: Sources, received: LogHistory) -> BTreeSet<InstanceId> {
        let mut by_series: BTreeMap<String, Vec<Source>> = BTreeMap::new();
        for source in sources.logs {
            by_series.entry(source.series()).or_default().push(source);
        }
        let plans = by_series.into_iter().map(|(name, logs)| {
            let position = received.positions.get(&name).cloned();
            Series::plan(&self, name, logs, position)
        });
        let all: Vec<Series<'_>> = stream::iter(plans).buffered(OPEN_MAX).collect().await;
        if all.is_empty() || !all.iter().all(Series::is_tail_of_current_log) {
            for warning in sources.unlisted {
                self.send(LogEvent::Gap(warning)).await;
            }
        }
        let whole = BTreeSet::from_iter(all.iter().flat_map(Series::followed_from_start).cloned());
        if !whole.is_empty() {
            let positions = whole.iter().map(|id| (id.to_string(), LogPosition::Start));
            self.send(LogEvent::Positions(positions.collect())).await;
        }
        self.merge(all).await;
        for summary in self.gaps.summaries() {
            self.send(LogEvent::Gap(summary)).await;
        }
        self.send(LogEvent::HistoryEnd {}).await;
        whole
    }

    async fn merge(&self, mut waiting: Vec<Series<'_>>) {
        waiting.sort_by_key(Series::placed_at);
        let mut waiting = waiting.into_iter();
        let mut open: Vec<(HistoryLine, Series<'_>)> = Vec::new();
        loop {
            while open.len() < OPEN_MAX && waiting.len() > 0 {
                let started = waiting.by_ref().take(OPEN_MAX - open.len());
                let started =
                    started.map(|mut series| async move { Some((series.next().await?, series)) });
                open.extend(join_all(started).await.into_iter().flatten());
            }
            // Timestamps have a fixed width, so they compare as text.
            let earliest = open.iter().enumerate().min_by_key(|(_, (next, _))| &next.line.ts);
            let Some((index, _)) = earliest else { return };
            let (line, mut series) = open.swap_remove(index);
            self.send(LogEvent::HistoryLine(line)).await;
            if let Some(line) = series.next().await {
                open.push((line, series));
            }
        }
    }

    /// Returns the number of a log's lines in the selected time, or at least `limit`.
    async fn count(&self, source: &Source, limit: u64) -> Result<u64, Fault> {
        if let Some(lines) = source.lines {
            return Ok(lines);
        }
        let request = SearchLog { is_count: true, ..self.request(source, Some(limit)) };
        let mut items = self.open(source, request);
        while let Some(found) = self.receive(source, &mut items).await? {
            if let Found::Count(count) = found {
                return Ok(count);
            }
        }
        Ok(0)
    }

    fn request(&self, source: &Source, tail: Option<u64>) -> SearchLog {
        SearchLog {
            key: source.key.clone(),
            instance: source.instance.as_deref().cloned(),
            host: source.host.clone(),
            selection: LineSelection { tail, ..self.selection.clone() },
            is_ended_run: source.role == Role::Current { is_ended_run: true },
            is_count: false,
        }
    }

    fn open(&self, source: &Source, request: SearchLog) -> Items<Found> {
        match (self.reach)(&source.node).check(&source.host) {
            Ok(()) => self.nodes.search(&source.node, request),
            Err(fault) => stream::iter([Err(fault)]).boxed(),
        }
    }

    /// Waits as long as the node answers. A search may be silent for long, and so is a dead host.
    async fn receive(
        &self,
        source: &Source,
        items: &mut Items<Found>,
    ) -> Result<Option<Found>, Fault> {
        loop {
            if let Ok(found) = timeout(RETRY_EVERY, items.next()).await {
                return found.transpose();
            }
            (self.reach)(&source.node).check(&source.host)?;
        }
    }

    async fn send(&self, event: LogEvent) {
        // The receiver and this reader are dropped together.
        let _ = self.events.send(event).await;
    }
}

impl fmt::Debug for HistoryReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HistoryReader").field("selection", &self.selection).finish_non_exhaustive()
    }
}

impl Source {
    /// Returns the name of the log's series.
    pub fn series(&self) -> String {
        let LogKey { deployment, service, instance, .. } = &self.key;
        if self.is_run {
            return format!("{deployment}/{service}");
        }
        format!("{deployment}/{service}/{}", instance.replica)
    }

    fn about(&self, fault: Fault) -> Fault {
        let id = &self.key.instance;
        fault.with("replica", &id.replica).with_instance(id).with_host(&self.host)
    }
}
