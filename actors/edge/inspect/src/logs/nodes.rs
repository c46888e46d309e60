//! [`LogNodes`]: sends the requests for logs to their nodes.

use super::{Found, ListKeptLogs, ListedLog, LogEntries, ReadLogs, SearchLog, Selection};
use futures_util::{StreamExt, TryStreamExt};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Items, Rpc};

/// The logs of all nodes. A stream that cannot be opened yields a single error.
pub trait LogNodes: Send + Sync {
    /// Streams the log of an instance.
    fn read(&self, instance: &Instance, host: &str, selection: Selection) -> LogEntries;

    /// Lists kept logs.
    fn list(&self, node: &NodeId, request: ListKeptLogs) -> Items<Vec<ListedLog>>;

    /// Reads or counts lines.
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
        let host = request.host.clone();
        self.stream(node, request).map_err(move |fault| explain_limit(fault, &host)).boxed()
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
