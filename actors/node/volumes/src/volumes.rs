//! [`Volumes`], and the part of the daemon that it needs.

use crate::add_target::ProbeTarget;
use crate::backup::frequent;
use crate::capture::HoldLocks;
use crate::directory::ServeDirectory;
use crate::local::{LocalBackups, ServeLocalBackups};
use crate::moves::{self, Moves};
use crate::notes::Notes;
use crate::pauses::GroupPauses;
use crate::reading::READERS_MAX;
use crate::standbys::{self, Standbys};
use futures_util::future::BoxFuture;
use jaco_agents::{Agents, Worker, engine_fault};
use jaco_content::Cluster;
use jaco_kit_core::Mono;
use jaco_model::entity::GroupKey;
use jaco_model::retired_deployment::RetiredKey;
use jaco_model::spec::IdShift;
use jaco_model::{Fault, ServiceName, WallMs};
use jaco_peers::rpc::Handlers;
use jaco_runtime::{DriverHandle, Engine};
use jaco_state::{State, host_of};
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// The time in which the backups of a daemon that stops can end their pauses and run their hooks.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The daemon as a member of its cluster.
pub trait Member: Cluster {
    /// Returns cluster time.
    fn now(&self) -> WallMs;

    /// Returns the index of a state that has all writes which were acknowledged before the call.
    fn read_index(&self) -> BoxFuture<'static, Result<u64, Fault>>;

    /// Renews the lease of the containers under a record of sync. `asked_at` counts from the boot.
    fn renew_lease(&self, record: u64, asked_at: Mono);
}

/// The backups, restores, moves and standbys of this node, and its access to the targets. Clones share
/// everything.
#[derive(Clone)]
pub struct Volumes {
    pub(crate) cluster: Arc<dyn Member>,
    pub(crate) content: Arc<jaco_content::Store>,
    pub(crate) agents: Agents,
    /// The thread of `agents`.
    pub(crate) worker: Worker,
    /// Has the sockets and the notes. It is absent on a node that has never run an agent.
    pub(crate) directory: Arc<Path>,
    pub(crate) readers: Arc<Semaphore>,
    pub(crate) frequent_backups: Arc<Semaphore>,
    /// The `after` hooks that are owed, by group.
    pub(crate) owed_hooks: Notes,
    /// The promotions after which this node has run the hooks that the lost primary owed.
    pub(crate) inherited_hooks: Notes,
    /// The copies that this node has made and that were never the primary.
    pub(crate) own_copies: Notes,
    /// The restores whose parts this node has overwritten.
    pub(crate) overwrites: Notes,
    /// The roles that this node has given its whole copies.
    pub(crate) whole_copies: Notes,
    /// The work files of standbys, each with its copies.
    pub(crate) standby_work: Notes,
    pub(crate) standby_ages: Notes,
    /// The last boot in which this node was the source of a standby, and its end.
    pub(crate) standby_starts: Notes,
    /// The standbys on this node whose promotion in sync has begun.
    pub(crate) standby_fences: Notes,
    /// The servers whose commits may wait for a WAL receiver, by group.
    pub(crate) waiting_servers: Notes,
    pub(crate) local: Arc<LocalBackups>,
    /// The retired deployments of which this node has erased volumes for space, until it reports that.
    pub(crate) evicted_deployments: Arc<Mutex<BTreeSet<RetiredKey>>>,
    pub(crate) moves: Arc<Moves>,
    pub(crate) standbys: Arc<Standbys>,
    pub(crate) hold_locks: Arc<HoldLocks>,
    pub(crate) pauses: GroupPauses,
    /// True once the daemon stops. Each operation has a receiver.
    pub(crate) is_closing: watch::Sender<bool>,
}

impl Volumes {
    /// Starts nothing, and writes nothing below `data_dir` before the first use.
    pub fn new(
        cluster: impl Member,
        content: Arc<jaco_content::Store>,
        driver: Arc<OnceLock<DriverHandle>>,
        data_dir: &Path,
    ) -> Volumes {
        let directory = data_dir.join("agents");
        let agents = Agents::new(driver, directory.join("sockets"));
        Volumes {
            cluster: Arc::new(cluster),
            content,
            worker: agents.worker().clone(),
            agents,
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            frequent_backups: Arc::new(Semaphore::new(frequent::AT_A_TIME)),
            owed_hooks: Notes(directory.join("owed-hooks")),
            inherited_hooks: Notes(directory.join("inherited-hooks")),
            own_copies: Notes(directory.join("own-copies")),
            overwrites: Notes(directory.join("overwrites")),
            whole_copies: Notes(directory.join("whole-copies")),
            standby_work: Notes(directory.join("standby-work")),
            standby_ages: Notes(directory.join("standby-ages")),
            standby_starts: Notes(directory.join("standby-starts")),
            standby_fences: Notes(directory.join("standby-fences")),
            waiting_servers: Notes(directory.join("waiting-servers")),
            local: Arc::new(LocalBackups::new(data_dir)),
            evicted_deployments: Arc::default(),
            moves: Arc::default(),
            standbys: Arc::default(),
            hold_locks: Arc::default(),
            pauses: GroupPauses::default(),
            directory: directory.into(),
            is_closing: watch::Sender::new(false),
        }
    }

    /// Returns the agents for other work, whose leftovers are removed with those of volumes.
    pub fn agents(&self) -> Agents {
        self.agents.clone()
    }

    /// Adds the handlers of the calls about targets, moves, standbys and upgrades.
    pub fn register(&self, handlers: &mut Handlers) {
        handlers.call(self.clone(), |volumes, _, call: ProbeTarget| call.serve(volumes));
        handlers.stream(self.clone(), |volumes, _, call: ServeDirectory, input| {
            call.serve(volumes, input)
        });
        handlers.stream(self.clone(), |volumes, _, call: ServeLocalBackups, input| {
            call.serve(volumes, input)
        });
        moves::register(self, handlers);
        standbys::register(self, handlers);
        crate::upgrade::register(self, handlers);
    }

    /// Ends the running operations, so that no service stays paused until its deadline.
    pub async fn close(&self) {
        self.is_closing.send_replace(true);
        if timeout(CLOSE_TIMEOUT, self.is_closing.closed()).await.is_err() {
            tracing::warn!("a backup of volumes has not ended in time");
        }
        standbys::boots::note_stop(self).await;
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.cluster.states().borrow().clone()
    }

    /// Waits for a state that satisfies `condition`.
    pub(crate) async fn until(&self, condition: impl Fn(&State) -> bool) {
        if self.cluster.states().wait_for(|state| condition(state)).await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until the state has every write that was acknowledged before the call. Needs a leader.
    pub(crate) async fn catch_up(&self) -> Result<(), Fault> {
        let index = self.cluster.read_index().await?;
        self.until(|state| state.applied_index >= index).await;
        Ok(())
    }

    /// Returns the name of this node for messages.
    pub(crate) fn host(&self) -> String {
        self.cluster.me().map_or_else(|| "this node".to_owned(), |me| host_of(&self.state(), &me))
    }

    pub(crate) fn driver(&self) -> Result<&DriverHandle, Fault> {
        self.agents.driver()
    }

    pub(crate) async fn engine(&self) -> Result<Engine, Fault> {
        self.agents.engine().await
    }
}

impl fmt::Debug for Volumes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Volumes").field("agents", &self.agents).finish_non_exhaustive()
    }
}

/// Returns the host's ids of the root of a group's containers on this node.
pub(crate) async fn id_shift(
    engine: &Engine,
    state: &State,
    key: &GroupKey,
) -> Result<IdShift, Fault> {
    let services = state.services_of_owner(&key.deployment, key.owner());
    id_shift_of(engine, state, key, services).await
}

/// Like [`id_shift`], for these services of the group's deployment.
pub(crate) async fn id_shift_of(
    engine: &Engine,
    state: &State,
    key: &GroupKey,
    services: Vec<&ServiceName>,
) -> Result<IdShift, Fault> {
    let uses_host_ids = |name: &ServiceName| {
        let revision = state.current(&key.deployment);
        let service = revision.and_then(|revision| revision.spec.services.get(name));
        service.is_some_and(|service| service.container.security.userns_host)
    };
    if !services.is_empty() && services.into_iter().all(uses_host_ids) {
        return Ok(IdShift::default());
    }
    engine.remapped_root().await.map_err(engine_fault)
}

pub(crate) fn cluster_id(state: &State) -> String {
    state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string()).unwrap_or_default()
}
