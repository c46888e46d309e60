//! The changes of the daemon's [`Life`]: start, init, join, rejoin and leaving the cluster.

use super::Daemon;
use crate::boot::{self, StartOptions};
use crate::host_lock::HostLock;
use crate::hub::remove_entry_address;
use crate::main_requests::Request;
use jaco_api::Membership;
use jaco_endpoints::view::{InitView, JoinRequest, JoinView};
use jaco_kit::{Branch, error_chain, task};
use jaco_membership::{Found, Host, NodeDir, Storage, create_cluster_ca, node_name};
use jaco_membership_core::{Fence, Life};
use jaco_model::{ClusterId, ErrorCode, Fault};
use jaco_peers::NodeFiles;
use jaco_proxy::{Proxies, Stop};
use jaco_runtime::DriverHandle;
use std::error::Error;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Maximum time that a removed node waits for its containers to stop.
const CONTAINER_STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// Maximum time that a removed node waits for a connection to its engine.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay between automatic rejoin attempts.
const REJOIN_PAUSE: Duration = Duration::from_secs(30);

/// That delay while no member of the rescued cluster responds.
const RESCUE_REJOIN_PAUSE: Duration = Duration::from_secs(2);

/// Time that DNS gets, from the first state, to take its inherited sockets.
const SOCKETS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type JoinReply = oneshot::Sender<Result<JoinView, Fault>>;

impl Daemon {
    /// Copies the sockets on which a proxy answers DNS for an earlier daemon.
    pub(super) async fn inherit_dns_sockets(&self) {
        let proxies = Proxies::below(self.host.config.run_dir());
        self.sockets.inherit_gateways(task::blocking(move || proxies.dns_sockets()).await);
    }

    /// Starts the member in the data directory, or initialises a cluster if the options request it.
    /// With recoverable data the API still starts, so that the user sees the advice and can rejoin.
    pub(super) fn boot(&mut self) -> Result<(), Box<dyn Error>> {
        match (jaco_membership::open(&self.host)?, self.options.init.clone()) {
            (Found::Member(storage), _) => self.start(*storage)?,
            (Found::Nothing, Some(name)) => self.start(self.create_cluster(Some(name))?.0)?,
            (Found::Nothing, None) => {
                tracing::info!("this node is not in a cluster yet; run `jaco cluster init`");
            }
            (Found::Fenced(fence), _) => {
                let fault = fence.fault(&node_name(&self.host.config));
                tracing::error!(%fault, "this node is fenced");
                self.fail(fault);
                if matches!(fence, Fence::OldCopy(_) | Fence::Superseded(_)) {
                    let rejoin = rejoin_until_done(self.requests.clone());
                    task::spawn_local(task::essential(Branch::Control, "rejoin", rejoin));
                }
            }
            (Found::Unusable(fault), _) => {
                tracing::error!(%fault, "this node's log cannot be used");
                self.fail(fault);
            }
        }
        Ok(())
    }

    /// Closes the inherited sockets of bridges that are gone. Without a member, closes all, and stops
    /// the proxies of an earlier daemon. A fenced node also drops the entry's address.
    pub(super) async fn release_unused_ports(&self) {
        if self.member().is_none() {
            self.sockets.release_unused();
            let proxies = Proxies::below(self.host.config.run_dir());
            jaco_proxy::stop_proxies(proxies, Stop::default()).await;
            // Without the lock, the address is that of another daemon's member.
            if matches!(self.life, Life::Failed(_)) && HostLock::acquire().is_ok() {
                remove_entry_address().await;
            }
            return;
        }
        let sockets = self.sockets.clone();
        let mut membership = self.channels.membership.subscribe();
        task::spawn_local(task::operation(async move {
            if membership.wait_for(|membership| *membership != Membership::CatchingUp).await.is_ok()
            {
                tokio::time::sleep(SOCKETS_TIMEOUT).await;
                sockets.release_unused();
            }
        }));
    }

    /// Enters [`Life::Failed`] and returns the previous state.
    fn fail(&mut self, fault: Fault) -> Life<boot::RunningMember> {
        self.channels.membership.send_replace(Membership::Failed(fault.clone()));
        std::mem::replace(&mut self.life, Life::Failed(fault))
    }

    /// Takes the host lock and starts the member.
    fn start(&mut self, storage: Storage) -> Result<(), boot::Error> {
        let is_first_start = self.host_lock.is_none();
        if is_first_start {
            self.host_lock = Some(HostLock::acquire()?);
        }
        let options = StartOptions {
            host: &self.host,
            supervisor: &self.supervisor,
            channels: &self.channels,
            engine: &self.engine,
            content: &self.content,
            api: &self.api,
            requests: &self.peer_requests,
            sockets: &self.sockets,
            program: &self.options.program,
        };
        let started = boot::start(&options, storage);
        if started.is_err() && *self.channels.membership.borrow() == Membership::CatchingUp {
            self.life = Life::HalfStarted;
        }
        let member = started?;
        if self.host.opens_ports && member.peer_server.is_none() {
            self.ensure_cluster_ca(&member);
        }
        if is_first_start {
            self.note_start(&member);
        }
        self.life = Life::Member(member);
        Ok(())
    }

    /// Creates the cluster CA for a single-node cluster that was initialised without one, as soon
    /// as this node is the leader.
    fn ensure_cluster_ca(&self, member: &boot::RunningMember) {
        let hub = member.hub.clone();
        let requests = self.requests.clone();
        let mut membership = self.channels.membership.subscribe();
        let mut health = self.channels.health.subscribe();
        task::spawn_local(task::essential(Branch::Control, "cluster-ca", async move {
            let is_leader = |membership: &Membership| match membership {
                Membership::Member { node, leader } => leader.as_ref() == Some(node),
                _ => false,
            };
            if membership.wait_for(is_leader).await.is_err() || hub.state().nodes.len() != 1 {
                return;
            }
            // Below the floor, the log takes no certificate.
            if health.wait_for(|health| health.floor_wait.is_none()).await.is_err() {
                return;
            }
            match create_cluster_ca(&hub).await {
                // Sending fails only if the daemon is stopping.
                Ok(files) => drop(requests.send(Request::OpenPorts(files)).await),
                Err(fault) => tracing::warn!(%fault, "cannot create the cluster CA"),
            }
        }));
    }

    /// Stores this node's first certificate and opens the cluster ports.
    pub(super) fn open_ports(&mut self, files: &NodeFiles) {
        let Life::Member(member) = &mut self.life else { return };
        if let Err(error) = files.write(&self.host.config.data_dir) {
            return tracing::error!(%error, "cannot store this node's certificate");
        }
        let Some(addresses) = self.host.addresses() else { return };
        if let Err(error) = member.open_ports(&self.host, &addresses) {
            tracing::error!(error = error_chain(&error), "cannot open this node's ports");
        }
    }

    /// Runs `cluster init` on this node.
    pub(super) fn init(&mut self, name: Option<String>) -> Result<InitView, Fault> {
        self.check_uninitialized()?;
        let created = self.create_cluster(name)?;
        self.begin(created)
    }

    fn create_cluster(
        &self,
        name: Option<String>,
    ) -> Result<(Storage, InitView), jaco_membership::Error> {
        let in_use = jaco_netmesh::host_networks().inspect_err(|error| {
            tracing::warn!(error = error_chain(error), "cannot list the addresses of this host");
        });
        jaco_membership::create_cluster(&self.host, name, &in_use.unwrap_or_default())
    }

    fn check_uninitialized(&self) -> Result<(), Fault> {
        self.life.check_uninitialized(&self.channels.state.borrow())?;
        if self.was_restored() {
            let message = "a backup was restored on this node, and the daemon is about to restart";
            return Err(Fault::new(ErrorCode::ClusterAlreadyInitialized, message));
        }
        // Check the host lock now, to avoid creating a member that could not start.
        let taken = HostLock::acquire().err();
        taken.map_or(Ok(()), |taken| Err(Fault::new(ErrorCode::AlreadyExists, taken.to_string())))
    }

    /// Starts a new member and returns the response to the request that created it.
    pub(super) fn begin<V>(&mut self, (storage, view): (Storage, V)) -> Result<V, Fault> {
        let started = self.start(storage);
        started.map_err(|error| Fault::new(ErrorCode::StorageFailed, error_chain(&error)))?;
        Ok(view)
    }

    /// Runs `node join`.
    pub(super) fn join(&mut self, request: JoinRequest, reply_tx: JoinReply) {
        match self.check_uninitialized() {
            Ok(()) => {
                self.life = Life::Joining;
                self.spawn_join(reply_tx, async |host| jaco_membership::join(host, request).await);
            }
            Err(refusal) => self.return_to(request, refusal, reply_tx),
        }
    }

    /// Runs `node rejoin`, or with `discard`, `cluster recover --discard`.
    pub(super) fn rejoin(&mut self, discard: bool, reply_tx: JoinReply) {
        match self.life.begin_rejoin() {
            Ok(()) => self.spawn_join(reply_tx, async move |host| {
                jaco_membership::rejoin(host, discard).await
            }),
            Err(fault) => drop(reply_tx.send(Err(fault))),
        }
    }

    /// Makes the network calls in a task, so that the main loop stays responsive.
    fn spawn_join(
        &self,
        reply_tx: JoinReply,
        join: impl AsyncFnOnce(&Host) -> Result<(Storage, JoinView), Fault> + 'static,
    ) {
        let host = self.host.clone();
        let requests = self.requests.clone();
        task::spawn_local(task::operation(async move {
            let joined = join(&host).await;
            // Sending fails only if the daemon is stopping.
            let _ = requests.send(Request::Begin(joined.map(Box::new), reply_tx)).await;
        }));
    }

    /// Returns to the state before a join or rejoin, and publishes why the node still cannot serve.
    pub(super) fn end_join(&mut self, error: Option<&Fault>) {
        self.life.end_join(error);
        if let Life::Failed(fault) = &self.life {
            self.fail(fault.clone());
        }
    }

    /// Removes this node's containers after its removal. Returns the member, which serves no more.
    pub(super) async fn remove_containers(&mut self) -> Option<boot::RunningMember> {
        let fault = Fault::new(ErrorCode::NodeFenced, "this node was removed from its cluster")
            .with("hint", "the daemon exits and restarts");
        let Life::Member(member) = self.fail(fault) else { return None };
        member.hub.stop_all_instances();
        member.hub.drop_entry_address().await;
        // A daemon may learn of its removal before it has connected to the engine.
        let connected = async {
            loop {
                match self.engine.get().and_then(DriverHandle::engine) {
                    Some(engine) => return engine,
                    None => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            }
        };
        if let Ok(engine) = tokio::time::timeout(ENGINE_TIMEOUT, connected).await {
            let cluster = ClusterId::from_bytes(member.marker.cluster_id);
            let gone = async {
                while engine.has_containers_of(cluster.as_str()).await {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
            };
            if tokio::time::timeout(CONTAINER_STOP_TIMEOUT, gone).await.is_err() {
                tracing::warn!("containers of the cluster still run on this node");
            }
        }
        Some(member)
    }

    /// Removes this node's containers, mesh and firewall, and deletes its cluster data.
    pub(super) async fn leave(&mut self) {
        let Some(member) = self.remove_containers().await else { return };
        // Remove the network only after the containers, which the firewall must isolate until then.
        if let Some(mesh) = member.hub.netmesh()
            && let Err(error) = mesh.remove().await
        {
            tracing::warn!(error = error_chain(&error), "cannot remove the mesh interface");
        }
        // Drop the driver first, or it would restore the table.
        member.hub.update_drivers(|drivers| drivers.firewall = None);
        if let Err(error) = jaco_firewall::remove_table() {
            tracing::warn!(error = error_chain(&error), "cannot remove the firewall");
        }
        self.supervisor.shutting_down();
        let config = &self.host.config;
        if let Err(error) = NodeDir::delete_membership(&config.data_dir)
            .and(jaco_content::wipe(&config.data_dir, config.run_dir()))
            .and(jaco_runtime::remove_logs(&config.data_dir.join(boot::ENGINE_FILES)))
            .and(self.channels.usage.remove().await)
        {
            tracing::error!(%error, "cannot remove the old data of this node");
        }
    }
}

/// Retries the rejoin until it succeeds, either here or through a user's `node rejoin`.
async fn rejoin_until_done(requests: mpsc::Sender<Request>) {
    let mut last = None;
    loop {
        let (reply_tx, outcome) = oneshot::channel();
        if requests.send(Request::Rejoin { discard: false, reply_tx }).await.is_err() {
            return;
        }
        // Otherwise the daemon is stopping, or the node is a member again.
        let Ok(Err(fault)) = outcome.await else { return };
        let pause = match fault.code {
            ErrorCode::NodeAlreadyMember => return,
            // The rescued member is restarting, and this node has no ingress and no DNS meanwhile.
            ErrorCode::EpochSuperseded | ErrorCode::Unreachable => RESCUE_REJOIN_PAUSE,
            _ => REJOIN_PAUSE,
        };
        if last.replace(fault.code) != Some(fault.code) {
            tracing::warn!(%fault, commands = fault.lost_commands(), "this node could not rejoin yet");
        }
        tokio::time::sleep(pause).await;
    }
}
