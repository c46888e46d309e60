//! Per-peer state: outgoing queues, tasks and the time of the last contact.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jaco_kit_core::Mono;
use jaco_model::NodeId;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use crate::tls::RosterEntry;
use crate::transport::config::Limits;
use crate::transport::outbox::Outgoing;
use crate::transport::raft_queue::Queue;
use crate::transport::release::Release;
use crate::transport::rpc_client::Calls;
use crate::transport::shared::lock;
use crate::transport::stream_client::Streams;

/// The outgoing side of the traffic with one peer. Replaced if its address or raft id changes.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) raft_id: u64,
    pub(super) address: String,
    pub(super) queue: Queue,
    pub(super) calls: Calls,
    pub(super) streams: Streams,
    pub(super) release: Mutex<Release>,
    /// Notified when the peer connects to us, which cuts the reconnect back-off short.
    pub(super) alive: Notify,
    /// Monotonic milliseconds plus one; 0 means never.
    last_contact: AtomicU64,
    reported: Mutex<Option<Mono>>,
    tasks: Mutex<Tasks>,
}

#[derive(Debug, Default)]
struct Tasks {
    retired: bool,
    running: Vec<AbortHandle>,
}

impl Peer {
    /// Returns the peer and the request queue for its RPC task.
    pub(super) fn new(entry: &RosterEntry, limits: &Limits) -> (Peer, mpsc::Receiver<Outgoing>) {
        let (calls, requests) = Calls::new(limits);
        let peer = Peer {
            node: entry.node.clone(),
            raft_id: entry.raft_id,
            address: entry.address.clone(),
            queue: Queue::new(limits.queue_messages, limits.queue_bytes),
            calls,
            streams: Streams::default(),
            release: Mutex::default(),
            alive: Notify::new(),
            last_contact: AtomicU64::new(0),
            reported: Mutex::default(),
            tasks: Mutex::default(),
        };
        (peer, requests)
    }

    pub(super) fn matches(&self, entry: &RosterEntry) -> bool {
        self.raft_id == entry.raft_id && self.address == entry.address
    }

    /// Registers a task to be aborted when the peer is retired.
    pub(super) fn register_task(&self, task: AbortHandle) {
        let mut tasks = lock(&self.tasks);
        if tasks.retired {
            task.abort();
            return;
        }
        tasks.running.retain(|running| !running.is_finished());
        tasks.running.push(task);
    }

    /// Aborts all tasks, which closes their connections, and fails all calls.
    pub(super) fn retire(&self) {
        let mut tasks = lock(&self.tasks);
        tasks.retired = true;
        for task in tasks.running.drain(..) {
            task.abort();
        }
        drop(tasks);
        self.calls.close();
    }

    pub(super) fn record_contact(&self, now: Mono) {
        self.last_contact.store(now.0.saturating_add(1), Ordering::Relaxed);
    }

    pub(super) fn since_last_contact(&self, now: Mono) -> Option<Duration> {
        let last = self.last_contact.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(now.0.saturating_sub(last)))
    }

    /// Rate-limits unreachability reports: returns true at most once per `interval`.
    pub(super) fn may_report(&self, now: Mono, interval: Duration) -> bool {
        let mut reported = lock(&self.reported);
        let interval = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        let due = reported.is_none_or(|last| now.0.saturating_sub(last.0) >= interval);
        if due {
            *reported = Some(now);
        }
        due
    }
}
