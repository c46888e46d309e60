//! Lists the logs that a node keeps of removed containers (ADR 0104).

use futures_util::{FutureExt, StreamExt, stream};
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, InstanceId, ServiceName, WallMs};
use jaco_peers::rpc::{Empty, Items, Method, StreamCall};
use jaco_runtime::{DriverHandle, GapCause, KeptLog, KeptRun, Span};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// This many logs stay far below the size of an item of a stream.
const LOGS_PER_ITEM: usize = 256;

/// Asks a node for the kept logs of some targets that reach into a time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListKeptLogs {
    /// As the user has named them, because the state may no longer have them.
    pub targets: Vec<String>,
    pub since: Option<WallMs>,
    pub until: Option<WallMs>,
}

/// A kept log, as its node lists it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedLog {
    pub key: LogKey,
    pub run: Option<KeptRun>,
    /// The number of lines in the requested time, if the node can tell without reading them.
    pub lines: Option<u64>,
}

/// Identifies a log on its node. An instance's id does not: a later deployment may use it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogKey {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub instance: InstanceId,
    /// The engine's id, which the state lacks for an instance that has ended.
    pub container: Option<String>,
    pub placed_at: WallMs,
}

impl StreamCall for ListKeptLogs {
    const METHOD: Method = Method::ListKeptLogs;
    type Input = Empty;
    type Output = Vec<ListedLog>;
}

impl ListKeptLogs {
    /// Answers from this node's records, without opening a log.
    pub fn serve(self, driver: DriverHandle) -> Items<Vec<ListedLog>> {
        let span = Span::between(self.since, self.until);
        let listed = async move {
            let is_wanted = move |log: &KeptLog| {
                let is_empty = has_no_lines(log) && log.gaps.is_empty();
                !is_empty && log.span().overlaps(span)
            };
            let logs = driver.log_store().peek(is_wanted).await;
            let logs = logs.into_iter().map(move |log| ListedLog::of(&log, span));
            stream::iter(logs.filter(move |log| {
                self.targets.iter().any(|target| log.is_named(target) || log.is_part_of(target))
            }))
        };
        listed.flatten_stream().chunks(LOGS_PER_ITEM).map(Ok).boxed()
    }
}

impl ListedLog {
    fn of(log: &KeptLog, span: Span) -> ListedLog {
        let is_counted = has_no_lines(log) || (log.is_packed && span.contains(log.span()));
        let lines = is_counted.then(|| log.parts.iter().map(|part| part.lines).sum());
        ListedLog { key: LogKey::of_kept(log), run: log.run.clone(), lines }
    }

    /// Returns true if `target` is the log's replica, instance or run.
    pub fn is_named(&self, target: &str) -> bool {
        let instance = &self.key.instance;
        instance.replica.as_str() == target
            || instance.to_string() == target
            || self.run.as_ref().is_some_and(|run| run.id.as_str() == target)
    }

    /// Returns true if `target` is the log's deployment or service.
    pub fn is_part_of(&self, target: &str) -> bool {
        let deployment = self.key.deployment.as_str();
        target == deployment
            || target.split_once('/') == Some((deployment, self.key.service.as_str()))
    }

    /// Returns the log's run, unless that ran as the replica of a job.
    pub fn run_beside_replicas(&self) -> Option<&KeptRun> {
        self.run.as_ref().filter(|run| run.id.as_str() == self.key.instance.replica.as_str())
    }
}

impl LogKey {
    pub fn of(instance: &Instance) -> LogKey {
        LogKey {
            deployment: instance.deployment.clone(),
            service: instance.service.clone(),
            instance: instance.id.clone(),
            container: instance.status.container_id.clone(),
            placed_at: instance.created_at,
        }
    }

    fn of_kept(log: &KeptLog) -> LogKey {
        LogKey {
            deployment: log.deployment.clone(),
            service: log.service.clone(),
            instance: log.instance.clone(),
            container: Some(log.container.clone()),
            placed_at: log.placed_at,
        }
    }

    /// Returns true if this key stands for the log that a node keeps as `kept`.
    pub fn identifies(&self, kept: &LogKey) -> bool {
        if self.deployment != kept.deployment || self.instance != kept.instance {
            return false;
        }
        if self.container.is_some() {
            return self.container == kept.container;
        }
        self.placed_at <= kept.placed_at
    }

    /// Returns the log, if this node keeps it.
    pub(super) async fn find(&self, driver: &DriverHandle) -> Option<Arc<KeptLog>> {
        let is_wanted =
            |log: &KeptLog| log.instance == self.instance && self.identifies(&LogKey::of_kept(log));
        driver.log_store().list(is_wanted).await.pop()
    }
}

pub(super) fn has_no_lines(log: &KeptLog) -> bool {
    log.is_packed && log.parts.is_empty()
}

/// Returns the end of a warning about missing lines.
pub(super) fn explain(cause: &GapCause) -> String {
    match cause {
        GapCause::Rotated => "the log was rotated (see max-size and max-file of logging)".into(),
        GapCause::Expired => "they have expired (see the setting logs.max_age)".into(),
        GapCause::OverSize => {
            "they made room for newer ones (see the setting logs.max_size)".into()
        }
        GapCause::DiskShort => "the node's disk was short of space".into(),
        GapCause::Lost { reason } => format!("they could not be saved: {reason}"),
        GapCause::Damaged => "the log is damaged there, as after a full disk or a crash".into(),
        GapCause::Unreadable { driver } => {
            format!("they went to log driver {driver:?}, which cannot be read back")
        }
    }
}
