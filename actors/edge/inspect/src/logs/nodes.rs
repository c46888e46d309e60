//! [`LogNodes`]: sends the requests for logs to their nodes.

use super::{Found, ListKeptLogs, ListedLog, LogEntries, ReadLogs, SearchLog, Selection};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Items, Rpc};

/// The logs of all nodes. A stream that cannot be opened yields a single error.
pub trait LogNodes: Send + Sync {
    /// Streams the log of an instance.
    fn read(&self, instance: &Instance, host: &str, selection: Selection) -> LogEntries;

    /// Lists kept logs. A node before 0.8 fails with `version_skew`.
    fn list(&self, node: &NodeId, request: ListKeptLogs) -> Items<Vec<ListedLog>>;

    /// Reads or counts lines. An older node leaves out the filters that it does not know.
    fn search(&self, node: &NodeId, request: SearchLog) -> Items<Found>;
}

impl LogNodes for Rpc {
    fn read(&self, instance: &Instance, host: &str, selection: Selection) -> LogEntries {
        let lines = self.stream(&instance.node, ReadLogs::new(instance, host, selection));
        let host = host.to_owned();
        lines.map_err(move |fault| explain_limit(fault, &host)).boxed()
    }

    fn list(&self, node: &NodeId, request: ListKeptLogs) -> Items<Vec<ListedLog>> {
        self.stream(node, request)
    }

    fn search(&self, node: &NodeId, request: SearchLog) -> Items<Found> {
        let rpc = self.clone();
        let node = node.clone();
        let host = request.host.clone();
        let opened = async move {
            let mut found = rpc.stream(&node, request.clone()).fuse();
            let first = found.next().await;
            if let Some(Err(Fault { code: ErrorCode::VersionSkew, .. })) = first
                && let Some(read) = request.plain_read()
            {
                return request.answer_from(rpc.stream(&node, read));
            }
            stream::iter(first).chain(found).boxed()
        };
        opened.flatten_stream().map_err(move |fault| explain_limit(fault, &host)).boxed()
    }
}

fn explain_limit(fault: Fault, host: &str) -> Fault {
    if fault.code != ErrorCode::TooManyRequests {
        return fault;
    }
    let message = format!(
        "this node already reads too many logs from {host}; \
         end other `jaco logs --follow` commands, or run this one on {host}"
    );
    Fault::new(fault.code, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::{LineSelection, LogEntry, LogKey};
    use jaco_endpoints::view::LogLine;
    use jaco_peers::rpc::Handlers;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_node_without_the_search_is_read_and_counted_with_the_older_request() {
        let instance = crate::logs::tests::instance();
        let mut handlers = Handlers::default();
        handlers.stream((), |(), _, read: ReadLogs, _| {
            let entry = LogEntry::Line { line: LogLine::default(), is_cut: false };
            stream::repeat(Ok(entry)).take(read.tail.unwrap() as usize).boxed()
        });
        let rpc = Rpc::new(NodeId::to_string);
        rpc.set_own(instance.node.clone(), Arc::new(handlers));
        let lines = vec![Found::Line(LogLine::default()); 2];
        for (is_count, wanted) in [(false, lines), (true, vec![Found::Count(2)])] {
            let request = SearchLog {
                key: LogKey::of(&instance),
                instance: Some(instance.clone()),
                host: "a".into(),
                selection: LineSelection { tail: Some(2), ..LineSelection::default() },
                is_ended_run: false,
                is_count,
            };
            let found: Vec<_> = rpc.search(&instance.node, request).try_collect().await.unwrap();
            assert_eq!(found, wanted);
        }
    }
}
