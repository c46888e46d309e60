//! Starts the peer transport and the TLS port, and hands their messages to the rest of the daemon.

use crate::api_listeners;
use crate::config::Config;
use crate::hub::{Hub, HubHandle, Mailboxes, overloaded};
use jaco_api::{BoxFuture, JoinService};
use jaco_membership::calls::Admit;
use jaco_membership::{Addresses, PeerPort};
use jaco_model::{Fault, NodeId};
use jaco_peers::rpc::{Handlers, Method};
use jaco_peers::tls::api_server_config;
use jaco_peers::transport::{ByteStream, CallResult, Handler, Peers};
use jaco_raft_core::Input;
use jaco_raft_core::eraftpb::Message;
use jaco_wire::peer::Refusal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum concurrent join API requests, so that unauthenticated callers cannot fill the queue that
/// members share.
const ADMISSIONS_MAX: usize = 16;

/// Time allowed for persisting and applying a fully received snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_mins(2);

/// The receivers of incoming peer messages.
#[derive(Clone)]
pub(crate) struct PeerServerDeps {
    pub(crate) shells: Mailboxes,
    pub(crate) hub: HubHandle,
    pub(crate) handlers: Arc<Handlers>,
    pub(crate) api: jaco_api::Cluster,
}

impl Handler for PeerServerDeps {
    fn raft_message(&self, message: Message) {
        // Raft retransmits, so dropping on a full mailbox is safe and acts as back-pressure.
        self.shells.raft.try_send(Input::PeerMessage(Box::new(message)));
    }

    fn snapshot(&self, message: Message) -> BoxFuture<bool> {
        let installed = self.hub.run(async |hub| Ok(hub.install_snapshot(Box::new(message))));
        // Raft may ignore the snapshot silently, and the sender must not wait forever.
        let outcome =
            tokio::time::timeout(INSTALL_TIMEOUT, async { installed.await.ok()?.await.ok() });
        Box::pin(async { outcome.await == Ok(Some(true)) })
    }

    fn unreachable(&self, raft_id: u64) {
        self.shells.raft.try_send(Input::PeerUnreachable { peer: raft_id });
    }

    fn connected(&self) {
        self.shells.raft.send(Input::PeerConnected);
    }

    fn snapshot_reported(&self, raft_id: u64, installed: bool) {
        // This must not be dropped: raft pauses replication to the peer until it arrives.
        self.shells.raft.send(Input::SnapshotReported { peer: raft_id, installed });
    }

    fn refused(&self, _: &NodeId, why: Refusal, epoch: u64) {
        if why == Refusal::Epoch {
            // The peer is dialled again, so dropping on a full mailbox is safe.
            self.shells.membership.try_send(jaco_membership_core::Input::EpochSeen(epoch));
        }
    }

    fn violation(&self, raft_id: u64, what: &'static str) {
        tracing::warn!(raft_id, what, "peer violation");
    }

    fn call(&self, from: NodeId, method: Method, payload: Vec<u8>) -> BoxFuture<CallResult> {
        self.handlers.serve_call(from, method, payload)
    }

    fn stream(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream {
        self.handlers.serve_stream(from, method, payload, input)
    }

    fn stream_runtime(&self, method: Method) -> Option<tokio::runtime::Handle> {
        self.handlers.stream_runtime(method)
    }
}

/// Passes join API requests to the main thread.
struct JoinHandler {
    hub: HubHandle,
    permits: Arc<Semaphore>,
}

impl JoinHandler {
    /// Queues an unauthenticated request if a permit is available.
    fn submit(
        &self,
        work: impl AsyncFnOnce(Hub) -> Result<Vec<u8>, Fault> + Send + 'static,
    ) -> BoxFuture<Result<Vec<u8>, Fault>> {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            return Box::pin(async { Err(overloaded()) });
        };
        self.hub.run(move |hub| async move {
            let _permit = permit;
            work(hub).await
        })
    }
}

impl JoinService for JoinHandler {
    fn admit(&self, payload: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>> {
        self.submit(async move |hub| Ok(jaco_membership::admit(hub, Admit(payload)).await?.0))
    }

    fn membership_status(&self, payload: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>> {
        self.submit(async move |hub| jaco_membership::standing(&hub, &payload))
    }

    fn lineage(&self, payload: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>> {
        self.submit(async move |hub| jaco_membership::report_lineage(&hub, &payload))
    }
}

/// An error starting the peer server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A certificate or socket error of the transport.
    #[error("cannot start the transport between members")]
    Peers(#[from] jaco_peers::Error),
    /// A socket of `listen_addr` or `api.listen` cannot be opened.
    #[error("cannot listen on {address}")]
    Listen {
        address: std::net::SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot serve the API over TLS")]
    Serve(#[from] jaco_api::Error),
}

/// The running peer transport and TLS port.
pub(crate) struct PeerServer {
    peers: Peers,
    tls_server: actix_web::dev::ServerHandle,
}

impl PeerServer {
    /// Opens the TLS port beside the peer port.
    pub(crate) fn start(
        port: &PeerPort,
        addresses: &Addresses,
        config: &Config,
        deps: &PeerServerDeps,
    ) -> Result<PeerServer, Error> {
        let permits = Arc::new(Semaphore::new(ADMISSIONS_MAX));
        let join_api = JoinHandler { hub: deps.hub.clone(), permits };
        let wanted = config.api.listen.iter().copied().chain([addresses.api]).collect();
        let bind = |address| {
            api_listeners::bind(address).map_err(|source| Error::Listen { address, source })
        };
        let listeners = api_listeners::distinct(&wanted).into_iter().map(bind);
        let listeners = listeners.collect::<Result<_, _>>()?;
        let tls = api_server_config(&port.identity)?;
        let server = jaco_api::serve_tls(deps.api.clone(), Arc::new(join_api), listeners, tls)?;
        let tls_server = super::api_socket::spawn_server("join-api", server);
        Ok(PeerServer { peers: port.peers.clone(), tls_server })
    }

    /// Closes both ports.
    pub(crate) async fn stop(self) {
        self.tls_server.stop(true).await;
        // `shutdown` blocks until the transport's thread has ended.
        let peers = self.peers;
        let _ = tokio::task::spawn_blocking(move || peers.shutdown()).await;
    }
}
