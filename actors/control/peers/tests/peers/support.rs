//! Clusters on loopback for the tests of the transport.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use jaco_kit::Clock;
use jaco_model::{ClusterId, NodeId, WallMs};
use jaco_peers::pki::{ClusterCa, NODE_LIFETIME, NodeKey, dns_name};
use jaco_peers::rpc::Handlers;
use jaco_peers::tls::{Identity, RosterEntry};
use jaco_peers::transport::{
    ByteStream, CallError, CallResult, Config, Handler, Limits, Peers, Transport,
};
use jaco_raft_core::eraftpb::{Message, MessageType, Snapshot};
use jaco_wire::peer::{Method, Refusal};
use zeroize::Zeroizing;

/// Far longer than anything here takes, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) fn cluster_id() -> ClusterId {
    ClusterId::from("3f2b8a52-8c0e-4f27-9d0c-1f2e3d4c5b6a")
}

pub(crate) fn node_id(number: u64) -> NodeId {
    NodeId::new(format!("{number:032x}"))
}

/// Polls `check` until it returns a value.
pub(crate) async fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::new();
    while clock.mono().0 < u64::try_from(TIMEOUT.as_millis()).unwrap() {
        if let Some(found) = check() {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("{what} did not happen");
}

/// The identity files of a node.
#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) root: String,
    pub(crate) certificate: String,
    pub(crate) key: Zeroizing<String>,
    pub(crate) serial: String,
}

impl Files {
    pub(crate) fn identity(&self) -> Identity {
        Identity::from_pem(&self.root, &self.certificate, &self.key).unwrap()
    }
}

/// A cluster CA that issues test certificates.
pub(crate) struct Ca(pub(crate) ClusterCa);

impl Ca {
    pub(crate) fn new() -> Ca {
        Ca(ClusterCa::create(&cluster_id(), Clock::new().wall().into_ms()).unwrap())
    }

    pub(crate) fn issue(&self, number: u64) -> Files {
        self.issue_at(number, Clock::new().wall().into_ms())
    }

    /// A certificate as it would have been issued at another time.
    pub(crate) fn issue_at(&self, number: u64, now: WallMs) -> Files {
        self.issue_for(&cluster_id(), number, now)
    }

    pub(crate) fn issue_for(&self, cluster: &ClusterId, number: u64, now: WallMs) -> Files {
        self.sign(NodeKey::create().unwrap(), cluster, number, now)
    }

    /// Another certificate for the same key.
    pub(crate) fn renew(&self, old: &Files, now: WallMs) -> Files {
        let number = u64::from_str_radix(old.identity().id().node_id.as_str(), 16).unwrap();
        self.sign(NodeKey::from_pem(&old.key).unwrap(), &cluster_id(), number, now)
    }

    /// A certificate with the id and serial of `victim` and a new key, as any holder of the CA key
    /// can sign it.
    pub(crate) fn forge(&self, victim: &Files) -> Files {
        let id = victim.identity().id();
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let mut params = rcgen::CertificateParams::new([dns_name(&id.cluster_id)]).unwrap();
        let uri = format!("jaco://{}/node/{}", id.cluster_id, id.node_id);
        params.subject_alt_names.push(rcgen::SanType::URI(uri.try_into().unwrap()));
        params.distinguished_name.push(rcgen::DnType::OrganizationName, id.cluster_id.as_str());
        params.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, "node");
        params.serial_number = Some(hex::decode(&id.serial).unwrap().into());
        let signer = rcgen::KeyPair::from_pem(&self.0.key_pem).unwrap();
        let issuer = rcgen::Issuer::from_ca_cert_pem(&self.0.cert_pem, signer).unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        Files { certificate, key: key.serialize_pem().into(), ..victim.clone() }
    }

    fn sign(&self, key: NodeKey, cluster: &ClusterId, number: u64, now: WallMs) -> Files {
        let node = node_id(number);
        let signed =
            self.0.sign_node(&key.csr_der, cluster, &node, &[], now, NODE_LIFETIME).unwrap();
        Files {
            root: self.0.cert_pem.clone(),
            certificate: signed.cert_pem,
            key: key.key_pem,
            serial: signed.serial,
        }
    }
}

trait IntoMs {
    fn into_ms(self) -> WallMs;
}

impl IntoMs for jaco_kit_core::Wall {
    fn into_ms(self) -> WallMs {
        WallMs(self.0)
    }
}

/// A handler that records every callback.
#[derive(Default)]
pub(crate) struct RecordingHandler {
    pub(crate) messages: Mutex<Vec<Message>>,
    pub(crate) snapshots: Mutex<Vec<Message>>,
    pub(crate) unreachable: Mutex<BTreeMap<u64, usize>>,
    pub(crate) connections: Mutex<usize>,
    pub(crate) reports: Mutex<Vec<(u64, bool)>>,
    pub(crate) violations: Mutex<Vec<(u64, &'static str)>>,
    pub(crate) refusals: Mutex<Vec<(Refusal, u64)>>,
    pub(crate) calls: Mutex<Vec<(NodeId, Method)>>,
    /// Number of stream items produced.
    pub(crate) produced: Arc<Mutex<u64>>,
    /// Streams and calls that were dropped before their end.
    pub(crate) dropped: Arc<Mutex<u64>>,
    pub(crate) installs: Mutex<bool>,
    /// The caller's direction of the last `Forward` stream.
    pub(crate) input: Mutex<Option<ByteStream>>,
    /// Replaces the built-in calls and streams.
    pub(crate) typed: OnceLock<Arc<Handlers>>,
}

struct OnDrop(Arc<Mutex<u64>>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        *self.0.lock().unwrap() += 1;
    }
}

impl Handler for RecordingHandler {
    fn raft_message(&self, message: Message) {
        self.messages.lock().unwrap().push(message);
    }

    fn snapshot(&self, message: Message) -> BoxFuture<'static, bool> {
        self.snapshots.lock().unwrap().push(message);
        let installs = *self.installs.lock().unwrap();
        async move { installs }.boxed()
    }

    fn unreachable(&self, raft_id: u64) {
        *self.unreachable.lock().unwrap().entry(raft_id).or_default() += 1;
    }

    fn connected(&self) {
        *self.connections.lock().unwrap() += 1;
    }

    fn snapshot_reported(&self, raft_id: u64, installed: bool) {
        self.reports.lock().unwrap().push((raft_id, installed));
    }

    fn violation(&self, raft_id: u64, what: &'static str) {
        self.violations.lock().unwrap().push((raft_id, what));
    }

    fn refused(&self, _: &NodeId, why: Refusal, epoch: u64) {
        self.refusals.lock().unwrap().push((why, epoch));
    }

    /// `Ping` echoes, `Status` never responds, and other methods are rejected.
    fn call(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
    ) -> BoxFuture<'static, CallResult> {
        if let Some(typed) = self.typed.get() {
            return typed.serve_call(from, method, payload);
        }
        self.calls.lock().unwrap().push((from, method));
        match method {
            Method::Ping => async move { Ok(payload) }.boxed(),
            Method::Status => {
                let dropped = OnDrop(self.dropped.clone());
                async move {
                    let _dropped = dropped;
                    std::future::pending().await
                }
                .boxed()
            }
            _ => async { Err(CallError::Refused("not here".into())) }.boxed(),
        }
    }

    fn stream_runtime(&self, method: Method) -> Option<tokio::runtime::Handle> {
        self.typed.get()?.stream_runtime(method)
    }

    /// `Ping` echoes and `Forward` keeps its input. The others yield the number of items given in the
    /// payload, large ones for `ReadChunks`; then `Status` hangs and `Pull` fails.
    fn stream(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream {
        if let Some(typed) = self.typed.get() {
            return typed.serve_stream(from, method, payload, input);
        }
        let count: u64 = String::from_utf8(payload).unwrap().parse().unwrap_or(u64::MAX);
        let produced = self.produced.clone();
        let dropped = OnDrop(self.dropped.clone());
        let items = stream::iter(0..count).map(move |number| {
            let _ = &dropped;
            *produced.lock().unwrap() += 1;
            Ok(number.to_string().into_bytes())
        });
        match method {
            Method::Status => items.chain(stream::pending()).boxed(),
            Method::Pull => items.chain(CallError::Refused("enough".into()).into_stream()).boxed(),
            Method::ReadChunks => items.map(|_| Ok(vec![0; 64 << 10])).boxed(),
            Method::Ping => input.chain(stream::iter([Ok(b"bye".to_vec())])).boxed(),
            Method::Forward => {
                *self.input.lock().unwrap() = Some(input);
                stream::empty().boxed()
            }
            _ => items.boxed(),
        }
    }
}

/// One running transport.
pub(crate) struct Node {
    pub(crate) number: u64,
    pub(crate) files: Files,
    pub(crate) identity: Identity,
    pub(crate) handler: Arc<RecordingHandler>,
    pub(crate) peers: Peers,
}

impl Node {
    pub(crate) fn start(number: u64, files: Files) -> Node {
        Node::start_with(number, files, |_| ())
    }

    pub(crate) fn start_with(number: u64, files: Files, change: impl FnOnce(&mut Config)) -> Node {
        let mut config = Config {
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            cluster_id: cluster_id(),
            lineage: jaco_model::entity::Lineage::FIRST,
            me: node_id(number),
            raft_id: number,
            limits: Limits::default(),
        };
        change(&mut config);
        let handler = Arc::new(RecordingHandler {
            installs: Mutex::new(true),
            ..RecordingHandler::default()
        });
        let identity = files.identity();
        let peers = Peers::start(config, identity.clone(), Vec::new(), handler.clone()).unwrap();
        Node { number, files, identity, handler, peers }
    }

    pub(crate) fn entry(&self) -> RosterEntry {
        RosterEntry {
            node: node_id(self.number),
            raft_id: self.number,
            address: self.peers.local_addr().to_string(),
            key: None,
            serials: vec![self.files.serial.clone()],
            is_current: true,
        }
    }

    pub(crate) async fn ping(&self, other: u64) -> CallResult {
        self.peers.call(&node_id(other), Method::Ping, b"hello".to_vec(), TIMEOUT).await
    }

    /// Opens a stream of `items` items.
    pub(crate) fn count(&self, other: u64, method: Method, items: u32) -> ByteStream {
        self.peers.stream(
            &node_id(other),
            method,
            items.to_string().into(),
            stream::empty().boxed(),
        )
    }

    /// Retries until a ping succeeds, since the connection may be in back-off.
    pub(crate) async fn ping_until_ok(&self, other: u64) {
        let clock = Clock::new();
        while clock.mono().0 < u64::try_from(TIMEOUT.as_millis()).unwrap() {
            if self.ping(other).await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("{other} does not answer {}", self.number);
    }
}

/// Starts `count` nodes, numbered from 1, with a common roster.
pub(crate) fn cluster(count: u64) -> (Ca, Vec<Node>) {
    let ca = Ca::new();
    let nodes: Vec<Node> =
        (1..=count).map(|number| Node::start(number, ca.issue(number))).collect();
    share_roster(&nodes);
    (ca, nodes)
}

/// Makes all nodes members of each other's rosters.
pub(crate) fn share_roster(nodes: &[Node]) {
    let roster: Vec<RosterEntry> = nodes.iter().map(Node::entry).collect();
    for node in nodes {
        node.peers.set_roster(roster.clone());
    }
}

pub(crate) fn message(kind: MessageType, from: u64, to: u64, index: u64) -> Message {
    Message { msg_type: kind as i32, from, to, term: 3, index, ..Message::default() }
}

pub(crate) fn snapshot(from: u64, to: u64, data: Vec<u8>) -> Message {
    let snapshot = Some(Snapshot { data, ..Snapshot::default() });
    Message { snapshot, ..message(MessageType::MsgSnapshot, from, to, 0) }
}
