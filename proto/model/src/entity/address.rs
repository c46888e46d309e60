//! IP address management (IPAM): the pool, one block per network and node, and one mesh address per
//! node.

use super::Slot;
use crate::spec::{DeploymentSpec, NetworkMode, PortSpec, Protocol, ServiceSpec};
use crate::{DeploymentName, ErrorCode, Fault, NodeId, ServiceName, WallMs, name};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;

/// Compose key of the implicit network in a scope; specs spell it [`IMPLICIT_KEY`].
pub const DEFAULT_NETWORK: &str = "default";

/// Compose key of the implicit network in specs and in the engine's names.
pub const IMPLICIT_KEY: &str = "_default";

/// The reserved deployment name that owns cluster-owned networks, which every deployment may join.
pub const CLUSTER_OWNER: &str = "jaco";

/// One network of one deployment. Containers can reach each other only within a scope.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scope {
    /// The deployment that owns the network.
    pub deployment: DeploymentName,
    /// Compose key; `default` for the implicit network.
    pub network: String,
}

impl Scope {
    /// Returns the scope of a cluster-owned network.
    pub fn of_cluster(name: &str) -> Scope {
        Scope::new(DeploymentName::new(CLUSTER_OWNER), name)
    }

    /// Returns the scope of a deployment's network. Accepts both spellings of the implicit network.
    pub fn new(deployment: DeploymentName, key: &str) -> Scope {
        let network = if key == IMPLICIT_KEY { DEFAULT_NETWORK } else { key };
        Scope { deployment, network: network.to_owned() }
    }

    /// Returns true if the cluster owns the network, rather than a deployment.
    pub fn is_of_cluster(&self) -> bool {
        self.deployment.as_str() == CLUSTER_OWNER
    }

    /// The network's key in the specs of its deployment.
    pub fn key(&self) -> &str {
        if self.network == DEFAULT_NETWORK { IMPLICIT_KEY } else { &self.network }
    }

    /// `jaco_<deployment>_<network>`, the engine's name of the network on every node.
    pub fn engine_name(&self) -> String {
        name::network_name(&self.deployment, self.key())
    }
}

/// `<deployment>/<network>`.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.deployment, self.network)
    }
}

impl DeploymentSpec {
    /// Returns the scope of the network with the compose key `key`. For an external network, this
    /// is the owner's scope.
    pub fn scope_of(&self, key: &str) -> Scope {
        let external = self.networks.get(key).and_then(|network| network.external.as_deref());
        let split = external.and_then(|name| match name.split_once('/') {
            Some(pair) => Some(pair),
            // Deployment names may contain `_` too. Splitting at the first one is correct only for
            // names that do not.
            None => name.strip_prefix("jaco_")?.split_once('_'),
        });
        match split {
            Some((owner, key)) => Scope::new(DeploymentName::new(owner), key),
            None => Scope::new(self.name.clone(), key),
        }
    }

    /// Returns the cluster-owned networks that the deployment declares.
    pub fn cluster_networks(&self) -> impl Iterator<Item = Scope> {
        self.networks.keys().map(|key| self.scope_of(key)).filter(Scope::is_of_cluster)
    }

    /// Returns true if the service, or a sidecar in its network namespace, may change its routing
    /// table. A VPN client does so and can then reach only its own bridge, not slot addresses.
    pub fn manages_routes(&self, service: &ServiceSpec) -> bool {
        self.services.sidecars_of(&service.name).chain([service]).any(|member| {
            let security = &member.container.security;
            security.privileged
                || security.cap_add.iter().any(|name| name == "NET_ADMIN" || name == "ALL")
        })
    }

    /// Returns the reason why a balanced port cannot preserve client addresses for this service, if
    /// any. In these cases replies would not be routed back.
    pub fn hides_clients(&self, service: &ServiceSpec, port: &PortSpec) -> Option<&'static str> {
        if service.container.network_mode != NetworkMode::Networks {
            Some("it sets network_mode")
        } else if self.manages_routes(service) {
            Some("it may change its routes (NET_ADMIN or privileged)")
        } else if port.protocol == Protocol::Udp && service.container.networks.len() > 1 {
            Some("it receives UDP and joins several networks")
        } else {
            None
        }
    }

    /// Returns the distinct scopes that the service's instances join, in attachment order; by
    /// default the implicit network. Empty for `network_mode` none, host or service.
    pub fn scopes_of(&self, service: &ServiceSpec) -> Vec<Scope> {
        let container = &service.container;
        if container.network_mode != NetworkMode::Networks {
            return Vec::new();
        }
        let mut scopes: Vec<Scope> = Vec::new();
        for attachment in &container.networks {
            let scope = self.scope_of(&attachment.network);
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        if scopes.is_empty() {
            scopes.push(self.scope_of(IMPLICIT_KEY));
        }
        scopes
    }
}

/// The cluster-wide parameters of a scope. Kept while the scope has a block on any node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScopeRecord {
    pub scope: Scope,
    /// Name of the Linux bridge on every node: `jaco-` plus 10 characters, unique in the cluster.
    pub bridge: String,
    /// The engine's name of the network.
    pub engine_name: String,
    /// Prefix length of the scope's blocks.
    pub prefix: u8,
    /// True if the containers have no external connectivity.
    pub internal: bool,
}

/// The addresses of one scope on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    pub scope: Scope,
    pub node: NodeId,
    /// The subnet. Its first address is the network, the second the gateway and the last the
    /// broadcast address.
    pub net: Ipv4Net,
    /// Time of allocation.
    pub since: WallMs,
    /// Time at which the scope's last replica left the node; `None` while the block is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<WallMs>,
}

impl Block {
    /// The bridge's address, which is also the scope's name server on the node.
    pub fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.net.network().to_bits().saturating_add(1))
    }

    /// Returns the number of container addresses in a block with this prefix length.
    pub const fn capacity(prefix: u8) -> u32 {
        match 32_u32.checked_sub(prefix as u32) {
            // Subtract the network, gateway and broadcast addresses.
            Some(bits) if bits < 32 => (1_u32 << bits).saturating_sub(3),
            _ => 0,
        }
    }
}

/// The virtual address of a slot in one network. It outlives the slot and is released only with the
/// service, because clients may have cached it (ADR 0028).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotAddress {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub scope: Scope,
    pub slot: Slot,
    /// An address in the pool, outside every block.
    pub address: Ipv4Addr,
}

/// Recently released addresses that cannot be allocated again yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    pub net: Ipv4Net,
    /// Cluster time after which they can be allocated again.
    pub until: WallMs,
}

/// The cluster's address plan: its pool and default block size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipam {
    /// The range of all container and mesh addresses.
    pub pool: Ipv4Net,
    /// Default prefix length of blocks.
    pub block_prefix: u8,
    /// The mesh range of the original pool; `None` until the pool has grown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mesh: Option<Ipv4Net>,
}

/// `10.80.0.0/12` in blocks of `/26`.
impl Default for Ipam {
    fn default() -> Ipam {
        let pool = Ipv4Net::new_assert(Ipv4Addr::new(10, 80, 0, 0), 12);
        Ipam { pool, block_prefix: 26, mesh: None }
    }
}

impl Ipam {
    /// Key of the cluster setting that grows the pool.
    pub const POOL_SETTING: &str = "ipam_pool";
    /// Shortest and longest prefix of a pool.
    pub const POOL_PREFIXES: (u8, u8) = (8, 20);
    /// Shortest and longest prefix of a block.
    pub const BLOCK_PREFIXES: (u8, u8) = (22, 28);
    /// Maximum number of distinct block sizes in a cluster. Each size needs its own firewall rules.
    pub const DISTINCT_PREFIXES: usize = 4;

    /// Returns the range of the nodes' mesh addresses: the first sixteenth of the original pool, at
    /// most a `/19`.
    pub fn mesh_range(&self) -> Ipv4Net {
        let prefix = self.pool.prefix_len().saturating_add(4).clamp(19, 32);
        self.mesh.or(Ipv4Net::new(self.pool.network(), prefix).ok()).unwrap_or(self.pool)
    }

    /// Validates the pool and the block size.
    ///
    /// # Errors
    ///
    /// Returns `validation_failed` with the details `field` and `reason`.
    pub fn check(&self) -> Result<(), Fault> {
        let invalid = |field: &str, reason: &str, message: String| {
            let fault = Fault::new(ErrorCode::ValidationFailed, message);
            Err(fault.with("field", field).with("reason", reason))
        };
        let pool = self.pool;
        let (low, high) = Ipam::POOL_PREFIXES;
        if !(low..=high).contains(&pool.prefix_len()) {
            let message = format!("the pool {pool} must have a prefix between /{low} and /{high}");
            return invalid("ipam_pool", "range", message);
        }
        if pool.trunc() != pool {
            let message = format!("the pool {pool} has host bits set; write {}", pool.trunc());
            return invalid("ipam_pool", "format", message);
        }
        if let Some(special) = reserved_range(pool) {
            let message = format!("the pool {pool} holds addresses of {special}");
            return invalid("ipam_pool", "range", message);
        }
        let (low, high) = Ipam::BLOCK_PREFIXES;
        if !(low..=high).contains(&self.block_prefix) {
            let message = format!("blocks must have a prefix between /{low} and /{high}");
            return invalid("block_prefix", "range", message);
        }
        Ok(())
    }
}

/// Describes a reserved range that overlaps `pool`, if any.
fn reserved_range(pool: Ipv4Net) -> Option<&'static str> {
    let special = [
        ([0, 0, 0, 0], 8, "\"this network\", 0.0.0.0/8"),
        ([127, 0, 0, 0], 8, "loopback, 127.0.0.0/8"),
        ([169, 254, 0, 0], 16, "link-local networks, 169.254.0.0/16"),
        ([224, 0, 0, 0], 3, "multicast and reserved networks, 224.0.0.0/3"),
    ];
    let overlaps = |(octets, prefix): ([u8; 4], u8)| {
        let other = Ipv4Net::new_assert(Ipv4Addr::from(octets), prefix);
        pool.contains(&other.network()) || other.contains(&pool.network())
    };
    special
        .into_iter()
        .find(|(octets, prefix, _)| overlaps((*octets, *prefix)))
        .map(|(.., what)| what)
}

/// A node's WireGuard parameters, as reported by the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshFacts {
    /// Public key: 32 bytes in base64, unique in the cluster.
    pub public_key: String,
    /// UDP listen port.
    pub port: u16,
    pub kind: MeshKind,
    /// MTU of the tunnel, in bytes.
    pub mtu: u16,
}

impl MeshFacts {
    /// Length of 32 bytes in base64.
    const KEY_LENGTH: usize = 44;

    /// Returns true if `public_key` is 32 bytes in canonical base64.
    pub fn has_valid_key(&self) -> bool {
        let Some(body) = self.public_key.strip_suffix('=') else { return false };
        let is_digit = |b: u8| b.is_ascii_alphanumeric() || b == b'+' || b == b'/';
        // The last digit carries four bits, so its two padding bits must be zero.
        let has_zero_padding =
            body.bytes().last().is_some_and(|b| b"AEIMQUYcgkosw048".contains(&b));
        self.public_key.len() == MeshFacts::KEY_LENGTH
            && body.bytes().all(is_digit)
            && has_zero_padding
    }
}

/// The WireGuard implementation that a node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshKind {
    /// The kernel module.
    Kernel,
    /// JACO's own implementation on a TUN device.
    Userspace,
}

impl MeshKind {
    /// Returns the serialised name.
    pub const fn as_str(self) -> &'static str {
        match self {
            MeshKind::Kernel => "kernel",
            MeshKind::Userspace => "userspace",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(pool: &str, block_prefix: u8) -> Ipam {
        Ipam { pool: pool.parse().unwrap(), block_prefix, mesh: None }
    }

    #[test]
    fn the_mesh_takes_a_sixteenth_and_at_most_a_19() {
        for (pool, range) in [
            ("10.80.0.0/12", "10.80.0.0/19"),
            ("10.0.0.0/8", "10.0.0.0/19"),
            ("10.244.0.0/16", "10.244.0.0/20"),
            ("192.168.16.0/20", "192.168.16.0/24"),
        ] {
            let plan = plan(pool, 26);
            plan.check().unwrap();
            assert_eq!(plan.mesh_range().to_string(), range);
        }
    }

    #[test]
    fn a_plan_that_cannot_be_used_says_why() {
        for (pool, prefix, field, reason) in [
            ("10.80.0.0/21", 26, "ipam_pool", "range"),
            ("10.0.0.0/7", 26, "ipam_pool", "range"),
            ("10.80.0.1/12", 26, "ipam_pool", "format"),
            ("127.0.0.0/8", 26, "ipam_pool", "range"),
            ("169.0.0.0/8", 26, "ipam_pool", "range"),
            ("240.0.0.0/8", 26, "ipam_pool", "range"),
            ("10.80.0.0/12", 21, "block_prefix", "range"),
            ("10.80.0.0/12", 29, "block_prefix", "range"),
        ] {
            let fault = plan(pool, prefix).check().unwrap_err();
            assert_eq!(
                (fault.detail("field"), fault.detail("reason")),
                (Some(field), Some(reason))
            );
        }
    }

    #[test]
    fn a_block_reserves_three_addresses() {
        assert_eq!([22, 26, 28, 32, 40].map(Block::capacity), [1021, 61, 13, 0, 0]);
    }

    #[test]
    fn the_implicit_network_has_one_scope() {
        let scope = Scope::new(DeploymentName::new("shop"), "_default");
        assert_eq!(scope, Scope::new(DeploymentName::new("shop"), "default"));
        assert_eq!(scope.engine_name(), "jaco_shop__default");
        assert_eq!(scope.to_string(), "shop/default");
    }

    #[test]
    fn a_key_is_32_bytes() {
        let facts = |key: &str| {
            let public_key = key.to_owned();
            MeshFacts { public_key, port: 51820, kind: MeshKind::Kernel, mtu: 1420 }
        };
        assert!(facts("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=").has_valid_key());
        for key in ["", "=", "AAAA", "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB="] {
            assert!(!facts(key).has_valid_key(), "{key}");
        }
    }
}
