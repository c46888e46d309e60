//! Watches a healthy cluster for false alarms of its failure detector.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::{Value, json};

use crate::raft::jaco::Jaco;

const PERIOD: Duration = Duration::from_millis(200);

/// Runs `work`, and returns the number of views in which a node has seen trouble meanwhile.
pub(super) fn count_during(cluster: &Jaco, work: impl FnOnce() -> Result<()>) -> Result<usize> {
    let view = |node| cluster.api(node)?.get("/v1/cluster");
    let leader = view(0)?["leader"].clone();
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let watcher = scope.spawn(move || {
            let mut alarms = 0;
            while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                for node in 0..cluster.pids().len() {
                    alarms += usize::from(is_alarm(&view(node)?, &leader));
                }
            }
            Ok(alarms)
        });
        let worked = work();
        drop(running);
        worked.and(watcher.join().map_err(|_| anyhow!("the watcher panicked"))?)
    })
}

fn is_alarm(view: &Value, leader: &Value) -> bool {
    let is_doubted = |node: &Value| {
        let conditions = node["conditions"].as_array();
        node["status"] != "ready"
            || conditions.is_some_and(|conditions| conditions.contains(&json!("suspect")))
    };
    view["leader"] != *leader
        || view["nodes"].as_array().is_none_or(|nodes| nodes.iter().any(is_doubted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspect_a_down_node_and_an_election_are_alarms() {
        let cases = [
            (json!({ "leader": "a", "nodes": [{ "status": "ready" }] }), false),
            (json!({ "leader": "a", "nodes": [{ "status": "down" }] }), true),
            (
                json!({ "leader": "a", "nodes": [{ "status": "ready", "conditions": ["suspect"] }] }),
                true,
            ),
            (json!({ "nodes": [{ "status": "ready" }] }), true),
        ];
        for (view, expected) in cases {
            assert_eq!(is_alarm(&view, &json!("a")), expected, "{view}");
        }
    }
}
