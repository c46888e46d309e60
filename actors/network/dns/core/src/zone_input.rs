//! The input from which zones are built: services, containers and their networks.
//!
//! A [`ZoneInput`] is a plain value. Equal inputs produce equal zones, so the core compares inputs
//! to skip a rebuild. Its serialized form passes only between equal builds, and may change.

use crate::settings::TTL_MAX;
use ipnet::Ipv4Net;
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use jaco_model::spec::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

/// All data needed to build the zones of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneInput {
    /// The pool of container addresses. Reverse lookups within it are never forwarded.
    pub pool: Option<Ipv4Net>,
    /// TTL of answers in seconds, 0 to 5.
    pub ttl: u32,
    /// All deployments of the cluster.
    pub deployments: BTreeSet<DeploymentName>,
    /// Services that share a network with a container of this node.
    pub services: Vec<ServiceEntry>,
    /// Containers that share a network with a container of this node.
    pub containers: Vec<ContainerEntry>,
}

impl Default for ZoneInput {
    fn default() -> ZoneInput {
        ZoneInput {
            pool: None,
            ttl: TTL_MAX,
            deployments: BTreeSet::new(),
            services: Vec::new(),
            containers: Vec::new(),
        }
    }
}

/// A service, with or without replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceEntry {
    pub deployment: DeploymentName,
    pub name: String,
    /// The networks of the service, with its aliases in each.
    #[serde(with = "pairs")]
    pub networks: BTreeMap<Scope, Vec<String>>,
    /// The slot addresses to which its names resolve even without a container, while the firewall
    /// delays the connections to them.
    #[serde(with = "pairs")]
    pub delayed_addresses: BTreeMap<Scope, Ipv4Addr>,
    pub ports: Vec<NamedPort>,
}

/// A named port, which gets an SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NamedPort {
    pub name: String,
    pub protocol: Protocol,
    /// Port in the container.
    pub port: u16,
}

/// A container on any node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerEntry {
    pub replica: String,
    pub deployment: DeploymentName,
    pub service: String,
    #[serde(with = "pairs")]
    pub networks: BTreeMap<Scope, Attachment>,
    pub ports: Vec<NamedPort>,
    /// The process is running. On a node that is suspect or down, its service also has no better one.
    pub is_running: bool,
    /// The container is running and accepts new connections.
    pub is_ready: bool,
    /// The container is on this node and may therefore send queries.
    pub is_local: bool,
    /// The container uses the network namespace, and so the addresses, of another container.
    pub shares_namespace: bool,
    /// The container cannot use slot addresses: it may change its routes, or the firewall is gone.
    pub needs_direct_addresses: bool,
    /// Upstream resolvers from the service's `dns:` key; empty to use those of the node.
    pub forwarders: Vec<SocketAddr>,
}

/// A container's attachment to one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// `None` until the address is known.
    pub address: Option<Ipv4Addr>,
    /// The address of the slot, to which the service's names resolve.
    pub slot_address: Option<Ipv4Addr>,
    pub aliases: Vec<String>,
}

/// Serializes a map as a list, because the keys of JSON are strings.
mod pairs {
    use jaco_model::entity::Scope;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::collections::BTreeMap;

    pub(super) fn serialize<V: Serialize, S: Serializer>(
        map: &BTreeMap<Scope, V>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(map)
    }

    pub(super) fn deserialize<'de, V: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Scope, V>, D::Error> {
        Vec::<(Scope, V)>::deserialize(deserializer).map(BTreeMap::from_iter)
    }
}
