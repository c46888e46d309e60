//! The main loop's request handlers, including init, join, rejoin and leaving the cluster.

use super::Daemon;
use crate::daemon::api_backend::Request;
use crate::daemon::host_lock::HostLock;
use crate::daemon::hub::{CommandResult, Hub};
use crate::daemon::{boot, init, join, logging, membership, node_files};
use jaco_api::Membership;
use jaco_model::command::Reply;
use jaco_model::view::{InitView, JoinRequest, JoinView};
use jaco_model::{ErrorCode, Fault};
use jaco_peers::NodeFiles;
use jaco_runtime::DriverHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Exit code that requests a restart (`EX_TEMPFAIL`), after a removal or an address change.
pub(super) const EXIT_RESTART: u8 = 75;

/// Maximum time that a removed node waits for its containers to stop.
const CONTAINER_STOP_TIMEOUT: Duration = Duration::from_secs(45);

impl Daemon {
    /// Removes this node's containers, mesh and firewall, and deletes its cluster data.
    pub(super) async fn leave(&mut self) {
        let Some(member) = self.member.take() else { return };
        self.channels.membership.send_replace(Membership::Failed(
            Fault::new(ErrorCode::NodeFenced, "this node was removed from its cluster")
                .with("hint", "the daemon exits and restarts without a cluster"),
        ));
        member.hub.stop_all_instances();
        let engine = self.engine.get().and_then(DriverHandle::engine);
        if let Some(engine) = engine {
            let cluster = init::uuid_text(member.marker.cluster_id);
            let gone = async {
                while engine.has_containers_of(&cluster).await {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
            };
            if tokio::time::timeout(CONTAINER_STOP_TIMEOUT, gone).await.is_err() {
                tracing::warn!("containers of the cluster still run on this node");
            }
        }
        // Remove the network only after the containers, which the firewall must isolate until then.
        if let Some(mesh) = member.hub.netmesh()
            && let Err(error) = mesh.remove().await
        {
            tracing::warn!(error = logging::chain(&error), "cannot remove the mesh interface");
        }
        // Drop the driver first, or it would restore the table.
        member.hub.update_drivers(|drivers| drivers.firewall = None);
        if let Err(error) = jaco_firewall::remove_table() {
            tracing::warn!(error = logging::chain(&error), "cannot remove the firewall");
        }
        self.supervisor.shutting_down();
        if let Err(error) = node_files::delete_membership(&self.config.data_dir)
            .and(jaco_content::wipe(&self.config.data_dir, self.config.run_dir()))
        {
            tracing::error!(%error, "cannot remove the old data of this node");
        }
    }

    pub(super) fn request(&mut self, request: Request) {
        match request {
            Request::Propose(envelope, reply_tx) => match self.hub() {
                Ok(hub) => {
                    let (sender, outcome) = oneshot::channel();
                    hub.submit(&envelope, sender);
                    relay(outcome, reply_tx);
                }
                // The caller may have disconnected.
                Err(fault) => drop(reply_tx.send(Err(fault))),
            },
            Request::Read(reply_tx) => match self.hub() {
                Ok(hub) => hub.read(false, reply_tx),
                Err(fault) => drop(reply_tx.send(Err(fault))),
            },
            Request::JoinToken(seed, ttl, reply_tx) => {
                let peer_server = self.member.as_ref().and_then(|it| it.peer_server.as_ref());
                let addresses = peer_server.map(|peer_server| &peer_server.addresses);
                let token =
                    self.hub().and_then(|hub| membership::join_token(&hub, seed, ttl, addresses));
                drop(reply_tx.send(token));
            }
            Request::Init(name, reply_tx) => drop(reply_tx.send(self.init(name))),
            Request::Join(request, reply_tx) => self.join(request, reply_tx),
            Request::Begin(joined, reply_tx) => {
                self.is_joining = false;
                let created = joined.and_then(|joined| {
                    self.start(joined.store).map_err(|error| boot_fault(&error))?;
                    Ok(joined.view)
                });
                let _ = reply_tx.send(created);
            }
            Request::OpenPorts(files) => self.open_ports(&files),
        }
    }

    fn hub(&self) -> Result<Hub, Fault> {
        match (&self.member, &*self.channels.membership.borrow()) {
            (Some(member), _) => Ok(member.hub.clone()),
            (None, Membership::Failed(fault)) => Err(fault.clone()),
            (None, _) => {
                let message = "this node is not in a cluster yet";
                let fault = Fault::new(ErrorCode::ClusterUninitialized, message);
                Err(fault.with("hint", "jaco cluster init"))
            }
        }
    }

    /// Runs `cluster init` on this node.
    fn init(&mut self, name: Option<String>) -> Result<InitView, Fault> {
        self.check_uninitialized()?;
        let standalone = !self.options.opens_ports;
        let created =
            init::create_cluster(&self.config, &self.supervisor.clock(), name, standalone)
                .map_err(|error| boot_fault(&error))?;
        self.start(created.store).map_err(|error| boot_fault(&error))?;
        Ok(created.view)
    }

    fn check_uninitialized(&self) -> Result<(), Fault> {
        if self.is_joining {
            let message = "this node is joining a cluster at the moment";
            return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "join"));
        }
        let is_uninitialized =
            matches!(*self.channels.membership.borrow(), Membership::Uninitialized);
        if self.member.is_none() && is_uninitialized {
            // Check the host lock now, to avoid creating a member that could not start.
            return match HostLock::acquire() {
                Ok(_) => Ok(()),
                Err(taken) => Err(Fault::new(ErrorCode::AlreadyExists, taken.to_string())),
            };
        }
        let state = self.channels.state.borrow().clone();
        let cluster = state.cluster.as_ref().map(|cluster| cluster.cluster_id.to_string());
        let message = "this node is in a cluster already";
        Err(Fault::new(ErrorCode::ClusterAlreadyInitialized, message)
            .with("cluster_id", cluster.unwrap_or_default()))
    }

    /// Runs `node join`, or `node rejoin` if `request` is `None`. The network calls run in a task,
    /// so that the main loop stays responsive.
    fn join(
        &mut self,
        request: Option<JoinRequest>,
        reply_tx: oneshot::Sender<Result<JoinView, Fault>>,
    ) {
        let allowed = match (&request, &*self.channels.membership.borrow()) {
            (Some(_), _) => self.check_uninitialized(),
            // The data is intact and only needs a newer version, so do not discard it.
            (None, Membership::Failed(fault)) if fault.code == ErrorCode::VersionSkew => {
                Err(fault.clone())
            }
            (None, Membership::Failed(_)) if !self.is_joining => Ok(()),
            (None, _) if self.is_joining => {
                let message = "this node is already rejoining its cluster";
                Err(Fault::new(ErrorCode::Conflict, message).with("operation", "rejoin"))
            }
            (None, Membership::Uninitialized) => {
                let message = "this node is not in a cluster";
                let fault = Fault::new(ErrorCode::ClusterUninitialized, message);
                Err(fault.with("hint", "jaco cluster init, or jaco node join"))
            }
            // Use a non-retryable code, because a retry would have the same result.
            (None, _) => {
                let message = "this node's log is intact; no rejoin is needed";
                Err(Fault::new(ErrorCode::NodeAlreadyMember, message))
            }
        };
        if let Err(fault) = allowed {
            return drop(reply_tx.send(Err(fault)));
        }
        self.is_joining = true;
        let (config, clock) = (self.config.clone(), self.supervisor.clock());
        let requests = self.requests.clone();
        actix::spawn(async move {
            let joined = match request {
                Some(request) => join::join(&config, &clock, request).await,
                None => join::rejoin(&config, &clock).await,
            };
            // Sending fails only if the daemon is stopping.
            let _ = requests.send(Request::Begin(joined.map(Box::new), reply_tx)).await;
        });
    }

    fn open_ports(&mut self, files: &NodeFiles) {
        let Some(member) = &mut self.member else { return };
        if let Err(error) = files.write(&self.config.data_dir) {
            return tracing::error!(%error, "cannot store this node's certificate");
        }
        let Some(addresses) = boot::addresses(&self.config) else { return };
        match member.open_ports(&self.config, &addresses) {
            Ok(()) => self.watch_certificate(),
            Err(error) => {
                tracing::error!(error = logging::chain(&error), "cannot open this node's ports");
            }
        }
    }
}

/// Delay between automatic rejoin attempts.
const REJOIN_PAUSE: Duration = Duration::from_secs(30);

/// Retries the rejoin until it succeeds, either here or through a user's `node rejoin`.
pub(super) async fn rejoin_until_done(requests: mpsc::Sender<Request>) {
    loop {
        let (reply_tx, outcome) = oneshot::channel();
        if requests.send(Request::Join(None, reply_tx)).await.is_err() {
            return;
        }
        match outcome.await {
            Ok(Err(fault)) if fault.code != ErrorCode::NodeAlreadyMember => {
                tracing::warn!(%fault, "this node could not rejoin yet");
            }
            // The daemon is stopping, or the node is a member again.
            _ => return,
        }
        tokio::time::sleep(REJOIN_PAUSE).await;
    }
}

fn boot_fault(error: &boot::Error) -> Fault {
    if let boot::Error::Pool { pool, other } = error {
        return Fault::new(ErrorCode::PoolConflict, error.to_string())
            .with("pool", pool)
            .with("interface", &other.interface)
            .with("hint", "set ipam_pool in jacod.yaml to a prefix that no host uses");
    }
    Fault::new(ErrorCode::StorageFailed, logging::chain(error))
}

/// Forwards a command's result without its log index.
fn relay(
    outcome: oneshot::Receiver<CommandResult>,
    reply_tx: oneshot::Sender<Result<Reply, Fault>>,
) {
    actix::spawn(async move {
        let result = match outcome.await {
            Ok((_, result)) => result,
            Err(_) => Err(crate::daemon::api_backend::stopping()),
        };
        // The caller may have disconnected.
        let _ = reply_tx.send(result);
    });
}
