//! The request for a node's live facts, and its response.
//!
//! Both are sent between nodes as JSON. An older version omits newer fields, so a missing field
//! means "unknown" and must not be reported as a failure.

use crate::listener::ListenerAnswers;
use jaco_model::{NodeId, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The facts to collect on one node, in addition to its general firewall, mesh and DNS status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FactsRequest {
    /// Flows to check against the firewall and the tunnel. Results have the same order.
    pub flows: Vec<Flow>,
    /// The mesh peer to report on.
    pub peer: Option<NodeId>,
    /// Interface names of the bridges to report on.
    pub bridges: BTreeSet<String>,
    /// A query to evaluate with the node's DNS responder.
    pub ask: Option<DnsQuery>,
    /// Name of the container to inspect.
    pub container: Option<String>,
    /// The host to look up in the ingress. An empty string requests only the listeners.
    pub host: Option<String>,
}

/// Packets from one address to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
}

/// A DNS query on behalf of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsQuery {
    /// The container's address.
    pub source: Ipv4Addr,
    pub name: String,
}

/// The live facts of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Facts {
    /// The node's applied log index.
    pub index: u64,
    /// Peers that the node suspects to be down.
    pub suspects: BTreeSet<NodeId>,
    pub filter: FirewallFacts,
    pub mesh: MeshStatus,
    /// The requested bridges that exist.
    pub bridges: BTreeMap<String, BridgeFacts>,
    pub names: DnsFacts,
    /// `None` if not requested.
    pub container: Option<ContainerStatus>,
    /// The ingress; `None` if not requested.
    pub door: Option<IngressFacts>,
    /// The proxy processes, in the words of `jaco doctor`.
    pub proxy: Option<String>,
    /// The daemon's cores and tasks that wait for their restart, each with its failure.
    pub failing: BTreeMap<String, String>,
    /// Bytes of memory that the host has left, if it is short of them.
    pub scarce_memory: Option<u64>,
    /// The size of the largest image or project file that the node would store.
    pub content_room: Option<u64>,
}

/// The firewall status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FirewallFacts {
    /// The reason why isolation is unavailable; `None` if the last self-test passed.
    pub fault: Option<String>,
    /// The error from reading the table.
    pub unread: Option<String>,
    /// `None` if the table does not exist.
    pub table: Option<TableFacts>,
}

/// A summary of the nftables table in the kernel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableFacts {
    /// Number of rules in all chains.
    pub rules: usize,
    /// For each requested flow, true if its pair of blocks is allowed.
    pub allowed: Vec<bool>,
    /// Ports of the host that are open to all its containers.
    pub host_ports: BTreeSet<u16>,
    /// Published TCP ports, which are open to containers with egress.
    pub published_tcp: BTreeSet<u16>,
    /// Published UDP ports.
    pub published_udp: BTreeSet<u16>,
    /// True if the cloud metadata address is closed to containers.
    pub blocks_metadata: bool,
}

/// The mesh status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshStatus {
    /// `kernel` or `userspace`; empty when the driver could not start.
    pub kind: String,
    /// The error that prevents the mesh from being configured.
    pub fault: Option<String>,
    /// The error from reading the tunnel.
    pub unread: Option<String>,
    /// True if the interface exists and is up.
    pub is_up: bool,
    pub mtu: u32,
    /// True if the pool is routed into the tunnel.
    pub has_route: bool,
    /// Probe result for each peer: `ok`, `one_way`, `dead` or `small_only`.
    pub paths: BTreeMap<NodeId, String>,
    /// The requested peer; `None` if the tunnel does not have it.
    pub peer: Option<PeerFacts>,
}

/// A WireGuard peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerFacts {
    pub endpoint: Option<SocketAddr>,
    /// Seconds since the last handshake.
    pub handshake_seconds: Option<u64>,
    /// For each requested flow, true if the peer's allowed IPs contain one of its addresses.
    pub carries: Vec<bool>,
}

/// The status of an existing bridge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BridgeFacts {
    pub is_up: bool,
    pub mtu: u32,
}

/// The status of a node's DNS responder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DnsFacts {
    /// True if the responder is running.
    pub is_there: bool,
    /// Gateway addresses on which it listens.
    pub listening: BTreeSet<Ipv4Addr>,
    /// The answer to the requested query, if there was one.
    pub told: Option<DnsAnswer>,
}

/// The responder's answer to a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsAnswer {
    /// The query is dropped, because its source address is unknown.
    Stranger,
    /// The name is not a valid DNS name.
    NoName,
    /// A records.
    Addresses(Vec<Ipv4Addr>),
    /// SRV records: port and target.
    Services(Vec<(u16, String)>),
    /// A PTR record.
    Pointer(String),
    /// The name exists and has no such record: NOERROR without an answer.
    Empty,
    /// NXDOMAIN.
    Missing,
    /// REFUSED.
    Refused,
    /// The query is forwarded to these resolvers, in order.
    Forward(Vec<UpstreamResolver>),
}

/// An upstream resolver for external names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpstreamResolver {
    pub address: SocketAddr,
    /// True if its last query failed or it causes a forwarding loop.
    pub is_failing: bool,
}

/// A container's status according to the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStatus {
    /// The error from querying the engine.
    pub unread: Option<String>,
    /// `running`, `exited` and so on; `None` when there is no such container.
    pub state: Option<String>,
    /// Progress of the image pull.
    pub pull: Option<String>,
    /// The paths in the container of its writable mounts whose file system is full.
    pub full_mounts: Vec<String>,
}

/// The ingress status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressFacts {
    /// Addresses of the HTTP listeners, such as `0.0.0.0:80`.
    pub http: BTreeSet<String>,
    /// Addresses of the HTTPS listeners.
    pub https: BTreeSet<String>,
    /// Bind errors by listener, such as `http 0.0.0.0:80`.
    pub closed: BTreeMap<String, String>,
    /// True if a certificate for the host is loaded.
    pub has_certificate: bool,
    /// The node's `acme_enabled` setting; `None` until the daemon has read it.
    pub orders: Option<bool>,
    /// Number of available upstreams for each service of the host, keyed by
    /// `<deployment>/<service>`.
    pub upstreams: BTreeMap<String, usize>,
}

/// The addresses of an external name, or the resolver's error.
pub type Resolved = Result<BTreeSet<IpAddr>, String>;

/// All data outside the replicated state that an explanation uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observations {
    /// The facts or the request error of each queried node.
    pub facts: BTreeMap<NodeId, Result<Facts, String>>,
    /// The answers to the question of [`crate::Diagnosis::ports`].
    pub listeners: ListenerAnswers,
    /// Peers that the local node suspects to be down.
    pub suspects: BTreeSet<NodeId>,
    /// The addresses of the host in question; `None` if it was not resolved.
    pub resolved: Option<Resolved>,
    /// Expiry or parse error of the host's user-supplied certificate, if it has one.
    pub own_certificate: Option<Result<WallMs, String>>,
    pub now: WallMs,
}
