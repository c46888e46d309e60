//! Starts the peer transport and the join API, and hands their messages to the rest of the daemon.

use crate::daemon::address::Addresses;
use crate::daemon::membership::PeerRecord;
use futures_util::stream::{BoxStream, StreamExt};
use jaco_api::{BoxFuture, JoinService, LogQuery};
use jaco_kit::Mailbox;
use jaco_model::entity::Instance;
use jaco_model::{ClusterId, ErrorCode, Fault, NodeId, WallMs};
use jaco_peers::NodeFiles;
use jaco_peers::tls::{Identity, RosterEntry, api_server_config};
use jaco_peers::transport::{Config, Handler, Limits, Peers};
use jaco_raft::Marker;
use jaco_raft_core::Input;
use jaco_raft_core::eraftpb::Message;
use jaco_runtime::DriverHandle;
use jaco_wire::peer::Method;
use serde::{Deserialize, Serialize};
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// A request to the main thread from a peer or from the join API.
pub(crate) enum PeerRequest {
    /// An RPC from a member.
    Call {
        /// The caller, authenticated by its certificate.
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
        reply_tx: oneshot::Sender<Result<Vec<u8>, Fault>>,
    },
    /// A complete snapshot from the leader.
    Snapshot {
        message: Box<Message>,
        /// Receives true if the snapshot was installed.
        installed: oneshot::Sender<bool>,
    },
    /// A node checks whether it is still a member.
    Standing { payload: Vec<u8>, reply_tx: oneshot::Sender<Result<Vec<u8>, Fault>> },
    /// A node requests to join.
    Admit { payload: Vec<u8>, reply_tx: oneshot::Sender<Result<Vec<u8>, Fault>> },
}

/// Capacity of the main thread's queue of peer requests.
pub(crate) const PEER_REQUESTS_MAX: usize = 1_024;

/// Maximum concurrent join API requests, so that unauthenticated callers cannot fill the queue that
/// members share.
const ADMISSIONS_MAX: usize = 16;

/// Time allowed for persisting and applying a fully received snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Dispatches incoming peer messages. Runs on the transport's thread.
struct PeerHandler {
    content: super::content::Content,
    raft: Mailbox<Input>,
    requests: mpsc::Sender<PeerRequest>,
    engine: Arc<OnceLock<DriverHandle>>,
}

impl Handler for PeerHandler {
    fn raft_message(&self, message: Message) {
        // Raft retransmits, so dropping on a full mailbox is safe and acts as back-pressure.
        self.raft.try_send(Input::PeerMessage(Box::new(message)));
    }

    fn snapshot(&self, message: Message) -> futures_util::future::BoxFuture<'static, bool> {
        let (installed, outcome) = oneshot::channel();
        let message = Box::new(message);
        let sent = self.requests.try_send(PeerRequest::Snapshot { message, installed });
        Box::pin(async move {
            // Raft may ignore the snapshot silently, and the sender must not wait forever.
            let outcome = tokio::time::timeout(INSTALL_TIMEOUT, outcome);
            sent.is_ok() && matches!(outcome.await, Ok(Ok(true)))
        })
    }

    fn unreachable(&self, raft_id: u64) {
        self.raft.try_send(Input::PeerUnreachable { peer: raft_id });
    }

    fn snapshot_reported(&self, raft_id: u64, installed: bool) {
        // This must not be dropped: raft pauses replication to the peer until it arrives.
        self.raft.send(Input::SnapshotReported { peer: raft_id, installed });
    }

    fn violation(&self, raft_id: u64, what: &'static str) {
        tracing::warn!(raft_id, what, "peer violation");
    }

    fn call(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> futures_util::future::BoxFuture<'static, Result<Vec<u8>, String>> {
        let (requests, content, driver) =
            (self.requests.clone(), self.content.clone(), self.engine.clone());
        // The first three methods do not involve the main thread.
        let response: BoxFuture<_> = match method {
            Method::Content => Box::pin(async move { Ok(content.store.serve(&payload).await?) }),
            Method::Images => Box::pin(async move { content.images.serve(&payload).await }),
            Method::Inventory => Box::pin(async move {
                super::inventory::serve(driver.get().and_then(DriverHandle::engine), &payload).await
            }),
            _ => super::api_backend::send_request(&requests, |reply_tx| PeerRequest::Call {
                from,
                method,
                payload,
                reply_tx,
            }),
        };
        Box::pin(async move { response.await.map_err(|fault| encode_fault(&fault)) })
    }

    fn stream(
        &self,
        _: NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, String>> {
        let request: Result<LogsRequest, Fault> = match method {
            Method::Logs => serde_json::from_slice(&payload).map_err(|error| {
                Fault::new(ErrorCode::VersionSkew, format!("cannot decode the request: {error}"))
            }),
            other => {
                let message = format!("{other:?} is not a streaming method");
                Err(Fault::new(ErrorCode::VersionSkew, message))
            }
        };
        match request {
            Ok(request) => {
                let engine = self.engine.get().cloned();
                let LogsRequest { instance, host, follow, since, until, tail } = request;
                let query = LogQuery { follow, since, until, tail };
                let lines = crate::daemon::container_logs::stream(engine, &instance, &host, query);
                lines
                    .map(|line| {
                        let line = line.map_err(|fault| encode_fault(&fault))?;
                        serde_json::to_vec(&line).map_err(|error| error.to_string())
                    })
                    .boxed()
            }
            Err(fault) => {
                let error = encode_fault(&fault);
                futures_util::stream::once(async { Err(error) }).boxed()
            }
        }
    }
}

/// A request for the logs of an instance on another node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogsRequest {
    pub(crate) instance: Instance,
    pub(crate) host: String,
    pub(crate) follow: bool,
    pub(crate) since: Option<WallMs>,
    pub(crate) until: Option<WallMs>,
    pub(crate) tail: Option<u64>,
}

/// Encodes an error as JSON for a peer.
fn encode_fault(fault: &Fault) -> String {
    serde_json::to_string(fault).unwrap_or_else(|_| fault.message.clone())
}

/// Decodes a peer's error. Text that is not JSON comes from the peer's transport.
pub(crate) fn decode_fault(text: &str) -> Fault {
    serde_json::from_str(text).unwrap_or_else(|_| {
        Fault::new(ErrorCode::Internal, format!("the peer rejected the request: {text}"))
    })
}

/// Passes join API requests to the main thread.
struct JoinHandler {
    requests: mpsc::Sender<PeerRequest>,
    permits: Arc<Semaphore>,
}

type ReplySender = oneshot::Sender<Result<Vec<u8>, Fault>>;

impl JoinHandler {
    /// Queues an unauthenticated request if a permit is available.
    fn submit(
        &self,
        request: impl FnOnce(ReplySender) -> PeerRequest,
    ) -> BoxFuture<Result<Vec<u8>, Fault>> {
        let (reply_tx, outcome) = oneshot::channel();
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            return Box::pin(async { Err(crate::daemon::hub::overloaded()) });
        };
        let sent = self.requests.try_send(request(reply_tx));
        Box::pin(async move {
            let _permit = permit;
            sent.map_err(|_| crate::daemon::hub::overloaded())?;
            outcome.await.unwrap_or_else(|_| Err(crate::daemon::api_backend::stopping()))
        })
    }
}

impl JoinService for JoinHandler {
    fn admit(&self, payload: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>> {
        self.submit(|reply_tx| PeerRequest::Admit { payload, reply_tx })
    }

    fn membership_status(&self, payload: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>> {
        self.submit(|reply_tx| PeerRequest::Standing { payload, reply_tx })
    }
}

/// The daemon's handles that the peer server needs.
#[derive(Clone)]
pub(crate) struct PeerServerDeps {
    pub(crate) raft: Mailbox<Input>,
    pub(crate) requests: mpsc::Sender<PeerRequest>,
    pub(crate) engine: Arc<OnceLock<DriverHandle>>,
    pub(crate) content: super::content::Content,
}

/// An error starting the peer server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A certificate or socket error of the transport.
    #[error("cannot start the transport between members")]
    Peers(#[from] jaco_peers::Error),
    /// The join API's port cannot be opened.
    #[error("cannot listen on {address}")]
    Listen {
        address: std::net::SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot serve the join API")]
    Serve(#[from] jaco_api::Error),
}

/// The running peer transport and join API.
pub(crate) struct PeerServer {
    pub(crate) peers: Peers,
    pub(crate) identity: Identity,
    pub(crate) addresses: Addresses,
    join_api: actix_web::dev::ServerHandle,
}

impl PeerServer {
    /// Opens both ports.
    pub(crate) fn start(
        addresses: &Addresses,
        marker: &Marker,
        files: &NodeFiles,
        peers: &[PeerRecord],
        deps: &PeerServerDeps,
    ) -> Result<PeerServer, Error> {
        let identity = files.identity()?;
        let config = Config {
            listen: addresses.peer,
            cluster_id: ClusterId::new(crate::daemon::init::uuid_text(marker.cluster_id)),
            epoch: marker.epoch,
            me: NodeId::new(marker.node_id.clone()),
            raft_id: marker.raft_id,
            limits: Limits::default(),
        };
        let PeerServerDeps { raft, requests, engine, content } = deps.clone();
        let permits = Arc::new(Semaphore::new(ADMISSIONS_MAX));
        let join_api = JoinHandler { requests: requests.clone(), permits };
        let handler = PeerHandler { raft, requests, engine, content };
        let roster = peers.iter().map(known_peer).collect();
        let peers = Peers::start(config, identity.clone(), roster, Arc::new(handler))?;
        let listen = |source| Error::Listen { address: addresses.api, source };
        let listener = TcpListener::bind(addresses.api).map_err(listen)?;
        listener.set_nonblocking(true).map_err(listen)?;
        let tls = api_server_config(&identity)?.as_ref().clone();
        let server = jaco_api::serve_join_api(Arc::new(join_api), listener, tls)?;
        let join_api = server.handle();
        actix::spawn(server);
        Ok(PeerServer { peers, identity, addresses: addresses.clone(), join_api })
    }

    /// Closes both ports.
    pub(crate) async fn stop(self) {
        self.join_api.stop(true).await;
        // `shutdown` blocks until the transport's thread has ended.
        let peers = self.peers;
        let _ = tokio::task::spawn_blocking(move || peers.shutdown()).await;
    }
}

/// Converts a record of the peers file. It has no certificate serials, which only the state holds.
pub(crate) fn known_peer(record: &PeerRecord) -> RosterEntry {
    RosterEntry {
        node: record.node.clone(),
        raft_id: record.raft_id,
        address: record.address.clone(),
        serials: Vec::new(),
        is_current: false,
    }
}

/// Ignores or rejects all incoming messages. Used by the temporary transport of a rejoin.
pub(crate) struct NoopHandler;

impl Handler for NoopHandler {
    fn raft_message(&self, _: Message) {}

    fn snapshot(&self, _: Message) -> futures_util::future::BoxFuture<'static, bool> {
        Box::pin(async { false })
    }

    fn unreachable(&self, _: u64) {}

    fn snapshot_reported(&self, _: u64, _: bool) {}

    fn violation(&self, _: u64, _: &'static str) {}

    fn call(
        &self,
        _: NodeId,
        _: Method,
        _: Vec<u8>,
    ) -> futures_util::future::BoxFuture<'static, Result<Vec<u8>, String>> {
        let fault = Fault::new(ErrorCode::NodeFenced, "this node is rejoining");
        Box::pin(async move { Err(encode_fault(&fault)) })
    }

    fn stream(
        &self,
        _: NodeId,
        _: Method,
        _: Vec<u8>,
    ) -> BoxStream<'static, Result<Vec<u8>, String>> {
        futures_util::stream::empty().boxed()
    }
}
