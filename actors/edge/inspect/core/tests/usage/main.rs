//! Readings pass a store, the format between nodes and the merge.

mod files;
mod nodes;
mod older_release;
mod past;
mod routes;
mod services;

use jaco_endpoints::{UsageKind, UsageView};
use jaco_inspect_core::{
    Excerpt, ExcerptRequest, Reading, RingFile, STEP_MS, UsageStore, Window, merge,
};
use jaco_model::{ClusterId, DeploymentName, WallMs};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// A full hour, at which the clock of a [`Node`] begins.
const START_MS: u64 = 1_764_000_000_000;

/// A time of day at which a view ends 5 s before the present. No node's clock is near it.
const NOW: WallMs = WallMs(1_800_000_005_000);

/// A node with the time on its own clock, counted from [`START_MS`].
struct Node<File = Vec<u8>> {
    store: UsageStore<File>,
    now_ms: u64,
}

impl Node {
    fn new() -> Node {
        Node::open("one", [Vec::new(), Vec::new()])
    }

    /// Returns a node that has taken one reading in each step, the last one 5 s ago.
    fn with(readings: impl IntoIterator<Item = Reading>) -> Node {
        let mut node = Node::new();
        for (step, reading) in (0..).zip(readings) {
            node.read_at(step * STEP_MS, reading);
        }
        node
    }
}

impl<File: RingFile> Node<File> {
    fn open(cluster: &str, files: [File; 2]) -> Node<File> {
        let mut files = files.into_iter();
        let store =
            UsageStore::open(&ClusterId::new(cluster), |_| files.next().expect("two tiers"));
        Node { store, now_ms: 0 }
    }

    fn restarted(self) -> Node<File> {
        Node { now_ms: self.now_ms, ..Node::open("one", self.store.into_files()) }
    }

    /// Takes a reading, and lets 5 s pass. Returns true if the files could be written.
    fn read_at(&mut self, at_ms: u64, mut reading: Reading) -> bool {
        if reading.applied_at.is_empty() {
            reading.applied_at = deployments(1);
        }
        self.now_ms = at_ms + 5_000;
        self.store.record(WallMs(START_MS + at_ms), Reading { at_ms, ..reading }).is_ok()
    }

    fn now(&self) -> WallMs {
        WallMs(START_MS + self.now_ms)
    }

    fn answer(&self, request: &ExcerptRequest) -> Excerpt {
        sent(&self.store.excerpt(self.now(), &sent(request)))
    }

    fn excerpt(&self, of: UsageKind, minutes: u32) -> Excerpt {
        self.answer(&ExcerptRequest::new(of, Window::ending(NOW, minutes), deployments(1)))
    }

    /// Returns the last minutes as this node shows them.
    fn own_view(&self, of: UsageKind, minutes: u32) -> UsageView {
        view_of(of, Window::ending(self.now(), minutes), &[self])
    }
}

fn deployments(applied_at_ms: u64) -> BTreeMap<DeploymentName, WallMs> {
    ["shop", "blog"].map(|name| (name.into(), WallMs(applied_at_ms))).into()
}

/// Returns what another node receives.
fn sent<Received: DeserializeOwned>(value: &impl Serialize) -> Received {
    let bytes = serde_json::to_vec(value).expect("a payload is JSON");
    serde_json::from_slice(&bytes).expect("a payload can be read again")
}

/// Returns the last minute, which has four points.
fn minute(of: UsageKind, nodes: &[&Node]) -> UsageView {
    view_of(of, Window::ending(NOW, 1), nodes)
}

fn view_of<File: RingFile>(of: UsageKind, window: Window, nodes: &[&Node<File>]) -> UsageView {
    let request = ExcerptRequest::new(of, window, deployments(1));
    let named =
        |(number, node): (usize, &&Node<File>)| (format!("node-{number}"), node.answer(&request));
    merge(window, nodes.iter().enumerate().map(named).collect())
}
