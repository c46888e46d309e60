//! A child of a supervisor: a shell, a long-lived task or a thread, and its status.

use crate::Supervisor;
use crate::supervisor::{Escalate, RequestRestart};
use jaco_kit_core::InboxCounts;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use tokio::runtime::Handle;

/// The supervisor of a child. The root also supervises the other three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Branch {
    /// The servers and tasks of the process itself.
    Root,
    /// Consensus and the cluster's decisions.
    Control,
    /// This host's containers and data.
    Node,
    /// Mesh, firewall, DNS and ingress.
    Network,
}

impl Branch {
    pub fn as_str(self) -> &'static str {
        match self {
            Branch::Root => "root",
            Branch::Control => "control",
            Branch::Node => "node",
            Branch::Network => "network",
        }
    }
}

/// The status of a child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildStatus {
    pub branch: Branch,
    pub name: &'static str,
    /// False from a failure until the restart.
    pub is_running: bool,
    pub restarts: u64,
    /// The message of the last panic or error.
    pub failure: Option<String>,
    /// Set for a shell.
    pub mailbox: Option<InboxCounts>,
}

type CountMailbox = Box<dyn Fn() -> InboxCounts + Send>;

/// The children of all branches by id. Readers need no reply from an actor.
#[derive(Clone, Default)]
pub(crate) struct Children(Arc<Mutex<BTreeMap<u64, Entry>>>);

struct Entry {
    status: ChildStatus,
    count_mailbox: Option<CountMailbox>,
    /// The event loop that runs the child, and its thread.
    runtime: Option<(Handle, ThreadId)>,
}

impl Children {
    /// Returns one status for each name, by branch. Of equal children, a failed one is preferred.
    pub(crate) fn statuses(&self) -> Vec<ChildStatus> {
        let status = |entry: &Entry| ChildStatus {
            mailbox: entry.count_mailbox.as_ref().map(|count| count()),
            ..entry.status.clone()
        };
        let mut all: Vec<_> = self.lock().values().map(status).collect();
        all.sort_by_key(|child| (child.branch, child.name, child.is_running));
        all.dedup_by_key(|child| (child.branch, child.name));
        all
    }

    /// Returns each event loop of a branch once, because thousands of listeners may share one.
    pub(crate) fn runtimes(&self, branch: Branch) -> Vec<(&'static str, Handle)> {
        let children = self.lock();
        let mut seen = HashSet::new();
        let own = children.values().filter(|entry| entry.status.branch == branch);
        own.filter_map(|entry| {
            let (runtime, thread) = entry.runtime.as_ref()?;
            seen.insert(*thread).then(|| (entry.status.name, runtime.clone()))
        })
        .collect()
    }

    fn update(&self, id: u64, change: impl FnOnce(&mut ChildStatus)) {
        if let Some(entry) = self.lock().get_mut(&id) {
            change(&mut entry.status);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Longest failure message in a status, in bytes. The log has the whole text.
const FAILURE_MAX: usize = 400;

/// A child's link to its supervisor. Dropping it removes the child from the tree.
pub(crate) struct Child {
    supervisor: Supervisor,
    id: u64,
    branch: Branch,
    name: &'static str,
}

impl Child {
    /// Adds a child that runs on the calling thread.
    pub(crate) fn new(
        supervisor: &Supervisor,
        branch: Branch,
        name: &'static str,
        count_mailbox: Option<CountMailbox>,
    ) -> Child {
        let status = ChildStatus {
            branch,
            name,
            is_running: true,
            restarts: 0,
            failure: None,
            mailbox: None,
        };
        let runtime = Handle::try_current().ok().map(|handle| (handle, thread::current().id()));
        let mut children = supervisor.children.lock();
        let id = children.last_key_value().map_or(0, |(id, _)| id + 1);
        children.insert(id, Entry { status, count_mailbox, runtime });
        Child { supervisor: supervisor.clone(), id, branch, name }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Reports a failure that must end the daemon.
    pub(crate) fn escalate(&self, message: String, exit_code: u8) {
        self.record_failure(message);
        self.supervisor.of(self.branch).clone().recipient().do_send(Escalate { exit_code });
    }

    /// Reports a failure, and resolves when the supervisor lets the child start again.
    pub(crate) fn await_restart(&self, message: String) -> impl Future<Output = ()> + use<> {
        self.record_failure(message);
        let reply = self.supervisor.of(self.branch).send(RequestRestart { name: self.name });
        let supervisor = self.supervisor.clone();
        let id = self.id;
        async move {
            if reply.await.is_err() || supervisor.is_shutting_down() {
                return std::future::pending().await;
            }
            supervisor.children.update(id, |status| {
                status.is_running = true;
                status.restarts += 1;
            });
        }
    }

    fn record_failure(&self, mut message: String) {
        let branch = self.branch.as_str();
        let child = self.name;
        tracing::error!(branch, child, error = message, "a child failed");
        message.truncate(message.floor_char_boundary(FAILURE_MAX));
        self.supervisor.children.update(self.id, |status| {
            status.is_running = false;
            status.failure = Some(message);
        });
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.supervisor.children.lock().remove(&self.id);
    }
}
