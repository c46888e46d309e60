//! [`Policy`]: the traffic that one node allows.

use crate::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// All data from which the firewall of one node is built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The address pool of the cluster.
    pub pool: Prefix,
    /// The range that contains the mesh addresses of the nodes.
    pub mesh: Prefix,
    /// Prefix lengths of the cluster's blocks, at most four. Lengths that occur in the fields below
    /// are added automatically.
    pub block_lengths: BTreeSet<u8>,
    /// The bridges of this node by interface name.
    pub bridges: BTreeMap<String, Bridge>,
    /// The scopes that have a block on this node.
    pub scopes: BTreeSet<ScopeBlocks>,
    /// Addresses of local multi-network containers, each with the bridges of the container's other
    /// networks (set `strays`). A container has one default route, so a reply for one network may
    /// leave through another.
    pub cross_bridge: BTreeSet<(String, Ipv4Addr)>,
    /// Addresses of multi-network containers, each with the blocks of the container's other
    /// networks (sets `detours_*`). A connection over the default route has the source address of
    /// that route's network.
    pub cross_network: BTreeSet<(Ipv4Addr, Prefix)>,
    /// Addresses in internal networks whose local container also has a network with egress (set
    /// `open`).
    pub egress_exceptions: BTreeSet<Ipv4Addr>,
    /// DNAT map from slot address to container address.
    pub slot_targets: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// Slot addresses to which new connections are dropped without an answer, so that their clients try
    /// again. Established connections go on.
    pub delayed_slots: BTreeSet<Ipv4Addr>,
    /// SNAT map from (output bridge, container address) to the container's slot address.
    pub slot_sources: BTreeMap<(String, Ipv4Addr), Ipv4Addr>,
    /// Host addresses of all nodes; they are outside the pool.
    pub node_addresses: BTreeSet<Ipv4Addr>,
    /// Published TCP ports, which containers may reach like any other client.
    pub published_tcp: BTreeSet<u16>,
    /// Published UDP ports.
    pub published_udp: BTreeSet<u16>,
    /// TCP ports that admit only private addresses, and that the ingress does not serve: the engine
    /// publishes them, or a container in the host's network listens on them.
    pub private_tcp: BTreeSet<u16>,
    /// Ports of this host, TCP and UDP, that containers may reach.
    pub host_ports: BTreeSet<u16>,
    /// Ports of nodes, TCP and UDP, that containers must not reach.
    pub control_ports: BTreeSet<u16>,
    /// Denies containers access to the cloud metadata address.
    pub block_metadata: bool,
    /// False in a user namespace, where newer kernels refuse each rule that writes to a header. The
    /// node then cannot tag the packets to slot addresses (ADR 0028).
    pub may_write_headers: bool,
}

/// A bridge of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    /// The subnet of the bridge.
    pub block: Prefix,
    /// The bridge's own address, on which the DNS responder listens.
    pub gateway: Ipv4Addr,
    /// If true, its containers cannot reach addresses outside the pool.
    pub internal: bool,
}

/// The blocks of a scope that has a block on this node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScopeBlocks {
    /// The block on this node.
    pub local: Prefix,
    /// The blocks on other nodes.
    pub remote: BTreeSet<Prefix>,
}

impl Policy {
    /// Returns a policy that denies all container traffic, for use before the networks are known.
    pub fn closed(pool: Prefix, mesh: Prefix) -> Policy {
        Policy {
            pool,
            mesh,
            block_lengths: BTreeSet::new(),
            bridges: BTreeMap::new(),
            scopes: BTreeSet::new(),
            cross_bridge: BTreeSet::new(),
            cross_network: BTreeSet::new(),
            egress_exceptions: BTreeSet::new(),
            slot_targets: BTreeMap::new(),
            delayed_slots: BTreeSet::new(),
            slot_sources: BTreeMap::new(),
            node_addresses: BTreeSet::new(),
            published_tcp: BTreeSet::new(),
            published_udp: BTreeSet::new(),
            private_tcp: BTreeSet::new(),
            host_ports: BTreeSet::new(),
            control_ports: BTreeSet::new(),
            block_metadata: false,
            may_write_headers: true,
        }
    }

    /// Returns all prefix lengths of blocks, longest first.
    pub(crate) fn lengths(&self) -> Vec<u8> {
        let mut lengths = self.block_lengths.clone();
        lengths.extend(self.bridges.values().map(|bridge| bridge.block.len()));
        let of_scope = |scope: &ScopeBlocks| {
            let remote = scope.remote.iter().map(|block| block.len());
            remote.chain([scope.local.len()]).collect::<Vec<u8>>()
        };
        lengths.extend(self.scopes.iter().flat_map(of_scope));
        lengths.extend(self.cross_network.iter().map(|(_, block)| block.len()));
        lengths.into_iter().rev().collect()
    }
}
