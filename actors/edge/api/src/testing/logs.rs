//! The logs of the test daemon's nodes. Each has one line: its container if it is kept, or else
//! the id of its instance.

use futures_util::{StreamExt, stream};
use jaco_endpoints::view::LogLine;
use jaco_inspect::{
    Found, LineFilter, ListKeptLogs, ListedLog, LogEntries, LogNodes, SearchLog, Selection,
};
use jaco_model::entity::Instance;
use jaco_model::{Fault, InstanceId, NodeId};
use jaco_peers::rpc::Items;
use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Default)]
pub(crate) struct TestLogs {
    /// The answer of each node to every list. A node without an entry keeps nothing.
    pub(crate) kept: Mutex<BTreeMap<NodeId, Result<Vec<ListedLog>, Fault>>>,
}

impl LogNodes for TestLogs {
    fn read(&self, instance: &Instance, host: &str, _: Selection) -> LogEntries {
        let entry = serde_json::json!(line(&instance.id, host, instance.id.to_string()));
        stream::iter([Ok(serde_json::from_value(entry).unwrap())]).boxed()
    }

    fn list(&self, node: &NodeId, _: ListKeptLogs) -> Items<Vec<ListedLog>> {
        stream::iter(self.kept.lock().unwrap().get(node).cloned()).boxed()
    }

    fn search(&self, _: &NodeId, request: SearchLog) -> Items<Found> {
        let SearchLog { key, instance, host, selection, is_count, .. } = request;
        let text = instance.map(|instance| instance.id.to_string()).or(key.container).unwrap();
        let filter = selection.grep.map(|pattern| LineFilter::new(&pattern).unwrap());
        if !is_count && filter.is_some_and(|filter| !filter.is_match(&text)) {
            return stream::empty().boxed();
        }
        let found =
            if is_count { Found::Count(1) } else { Found::Line(line(&key.instance, &host, text)) };
        stream::iter([Ok(found)]).boxed()
    }
}

fn line(instance: &InstanceId, host: &str, text: String) -> LogLine {
    LogLine {
        ts: "2026-01-01T00:00:00.000000000Z".into(),
        replica: instance.replica.to_string(),
        host: host.to_owned(),
        stream: "stdout".into(),
        line: text,
    }
}
