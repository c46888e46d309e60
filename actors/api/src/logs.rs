//! `GET /v1/logs`: the lines of many replicas, merged as they arrive.

use crate::backend::LogStream;
use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::{ApiResult, invalid_field, not_found};
use crate::states::States;
use crate::stream::LineStream;
use crate::target::Target;
use futures_util::stream::{self, SelectAll, StreamExt};
use jaco_endpoints::{GetLogs, LogsQuery};
use jaco_inspect::LogQuery;
use jaco_model::entity::Instance;
use jaco_model::view::{ErrorBody, LogItem, LogLine};
use jaco_model::{ErrorCode, Fault, InstanceId, WallMs};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Handle for GetLogs {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<LineStream<LogItem>> {
        let query = self.query;
        if query.previous && query.follow {
            let message = "previous cannot be combined with follow";
            return Err(invalid_field("previous", "conflict", message).into());
        }
        let state = api.state()?;
        let target = Target::parse(&state, &query.target)?;
        let wanted = LogQuery {
            follow: query.follow,
            since: query.since.map(WallMs),
            until: query.until.map(WallMs),
            tail: query.tail,
        };
        let mut merged = MergedLogs::new(api.clone(), target, wanted);
        merged.add_instances(&state, query.previous);
        if merged.known.is_empty() && !query.follow {
            return Err(no_container(&query).into());
        }
        let lines = if query.follow {
            merged.follow(api.states.clone()).left_stream()
        } else {
            merged.lines.right_stream()
        };
        let failed = |error| LogItem::Failed(ErrorBody { error, errors: Vec::new() });
        Ok(lines.map(move |line| line.map_or_else(failed, LogItem::Log)).boxed_local())
    }
}

/// The error for a target that has no container to read from.
fn no_container(query: &LogsQuery) -> Fault {
    let what = if query.previous { "no ended container" } else { "no container yet" };
    not_found("container", &query.target, format!("{} has {what}", query.target))
}

/// The merged logs of all instances of a target. While following, new instances are added
/// automatically.
struct MergedLogs {
    api: Arc<Api>,
    target: Target,
    query: LogQuery,
    known: BTreeSet<InstanceId>,
    lines: SelectAll<LogStream>,
}

impl MergedLogs {
    fn new(api: Arc<Api>, target: Target, query: LogQuery) -> MergedLogs {
        MergedLogs { api, target, query, known: BTreeSet::new(), lines: SelectAll::new() }
    }

    /// Opens the log of every matching instance that is not being read yet.
    fn add_instances(&mut self, state: &State, previous: bool) {
        if previous {
            let past = state.replicas.values().filter_map(|replica| replica.past.last());
            past.for_each(|instance| self.add(state, instance));
            return;
        }
        for instance in state.instances.values() {
            self.add(state, instance);
        }
        if let Target::Instance(id) = &self.target
            && let Some(replica) = state.replicas.get(&id.replica)
        {
            replica.past.iter().for_each(|instance| self.add(state, instance));
        }
    }

    fn add(&mut self, state: &State, instance: &Instance) {
        let Instance { deployment, service, id, .. } = instance;
        let exact = match &self.target {
            Target::Instance(wanted) => wanted == id,
            other => other.contains(deployment, service, &id.replica),
        };
        let has_container = instance.status.container_id.is_some()
            || instance.status.exit_code.is_some()
            || instance.status.started_at.is_some();
        if exact && has_container && self.known.insert(id.clone()) {
            let host = jaco_state::host_of(state, &instance.node);
            self.lines.push(self.api.backend.logs(instance, &host, self.query.clone()));
        }
    }

    /// Streams lines until the client disconnects, or until a limit of streams is reached: the
    /// refused log would be missing for as long as the others are followed.
    fn follow(self, states: States) -> impl futures_util::Stream<Item = Result<LogLine, Fault>> {
        stream::unfold(Some((self, states)), |following| async move {
            let (mut merged, mut states) = following?;
            loop {
                let next = async {
                    match merged.lines.next().await {
                        Some(line) => line,
                        // All streams have ended. Only a state change can add another.
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    line = next => {
                        let code = line.as_ref().err().map(|fault| fault.code);
                        let goes_on = code != Some(ErrorCode::TooManyRequests);
                        return Some((line, goes_on.then_some((merged, states))));
                    }
                    changed = states.changed() => {
                        changed?;
                        // A replica that joins late is read from its start, not from its tail.
                        merged.query.tail = None;
                        merged.add_instances(&states.take_current(), false);
                    }
                }
            }
        })
    }
}
