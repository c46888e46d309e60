//! Networks, network attachments and published ports.

use crate::{DeploymentName, Millis, ServiceName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// One network of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// True if the network has no external connectivity in either direction.
    pub internal: bool,
    /// A network of another deployment, as `<deployment>/<network>` or `jaco_<d>_<n>`.
    pub external: Option<String>,
    /// User labels.
    pub labels: BTreeMap<String, String>,
    /// Prefix length of the blocks; `None` uses the cluster's default. Fixed once the first block
    /// is allocated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_prefix: Option<u8>,
    #[serde(default, skip_serializing_if = "Sharing::is_nobody")]
    pub shared: Sharing,
}

/// The other deployments that may join a network as an external network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "with", content = "deployments")]
pub enum Sharing {
    /// Only the owner may join.
    #[default]
    Nobody,
    /// Every deployment of the cluster.
    Everybody,
    Deployments(BTreeSet<DeploymentName>),
}

impl Sharing {
    /// Returns true if `deployment`, which is not the owner, may join.
    pub fn admits(&self, deployment: &DeploymentName) -> bool {
        match self {
            Sharing::Nobody => false,
            Sharing::Everybody => true,
            Sharing::Deployments(names) => names.contains(deployment),
        }
    }

    pub fn is_nobody(&self) -> bool {
        *self == Sharing::Nobody
    }
}

/// The `network_mode` of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "service")]
pub enum NetworkMode {
    /// Networks of the deployment.
    #[default]
    Networks,
    /// Only loopback.
    None,
    /// The host's network namespace. Needs privileges.
    Host,
    /// The namespace of a replica of another service on the same node.
    Service(ServiceName),
}

/// A container's attachment to one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    /// Compose key of the network.
    pub network: String,
    /// Additional DNS names, valid only in this network.
    pub aliases: Vec<String>,
    /// Networks with a higher priority are attached first.
    pub priority: i64,
    /// The network with the highest value provides the default gateway (engine API 1.48 and later).
    pub gw_priority: i64,
    /// Interface name (engine API 1.49 and later).
    pub interface_name: Option<String>,
    /// Fixed MAC address.
    pub mac_address: Option<String>,
}

/// One port of a service. Ranges are expanded to one value per port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortSpec {
    /// Name for SRV records.
    pub name: Option<String>,
    /// Port in the container.
    pub target: u16,
    /// Port on the host; `None` if the port is not published.
    pub published: Option<u16>,
    pub protocol: Protocol,
    /// Address to listen on; `None` means all addresses.
    pub host_ip: Option<Ipv4Addr>,
    pub mode: PortMode,
    /// The application protocol, such as `grpc`.
    pub app_protocol: Option<String>,
    #[serde(default, skip_serializing_if = "PortOptions::is_default")]
    pub options: PortOptions,
}

impl PortSpec {
    /// The ingress listens on this port for HTTP.
    pub const HTTP: u16 = 80;
    /// The ingress listens on this port for HTTPS.
    pub const HTTPS: u16 = 443;
    /// The DNS responder listens on this port on each bridge's gateway.
    pub const DNS: u16 = 53;

    /// Returns true for TCP ports 80 and 443. They have no socket of their own: the ingress
    /// forwards the traffic that matches no route.
    pub fn is_fallback(&self) -> bool {
        self.protocol == Protocol::Tcp && matches!(self.published, Some(Self::HTTP | Self::HTTPS))
    }

    /// Returns true if the ingress or the DNS responder listens on the same port.
    pub fn is_shared(&self) -> bool {
        self.is_fallback() || (self.published == Some(Self::DNS) && self.only_address().is_none())
    }

    /// Returns the address to which the port is bound, or `None` if it listens on all.
    pub fn only_address(&self) -> Option<Ipv4Addr> {
        self.host_ip.filter(|address| !address.is_unspecified())
    }
}

/// The options of a published port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortOptions {
    /// Send the client's address to the service in a PROXY protocol header.
    #[serde(default)]
    pub proxy_protocol: Option<ProxyVersion>,
    /// Maximum number of concurrent connections or sessions per node.
    #[serde(default)]
    pub max_connections: Option<u32>,
    /// `None` means unlimited for TCP and three minutes for UDP.
    #[serde(default)]
    pub idle_timeout: Option<Millis>,
    /// `None` prefers a ready replica on the same node.
    #[serde(default)]
    pub lb: Option<PortPolicy>,
    /// True if the port admits only clients from [`crate::private_network::NETWORKS`]. No key of a
    /// manifest sets it: it is the default for the port of a database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
}

impl PortOptions {
    pub fn is_default(&self) -> bool {
        *self == PortOptions::default()
    }
}

/// Version of the PROXY protocol (haproxy's `proxy-protocol.txt`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyVersion {
    /// Text format.
    V1,
    /// Binary format; required for UDP.
    V2,
}

/// The algorithm that selects a replica for a connection, across all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PortPolicy {
    /// The replica with the fewest connections from this node.
    LeastConnections,
    /// Consistent hashing of the client's address.
    SourceHash,
}

/// Transport protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    Tcp,
    Udp,
}

/// The publishing mode of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PortMode {
    /// Every node listens and balances over the ready replicas.
    Ingress,
    /// Docker publishes the port on the replica's node.
    Host,
}
