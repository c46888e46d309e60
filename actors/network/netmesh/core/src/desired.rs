//! Derives this node's mesh configuration from the replicated state.

use crate::PublicKey;
use crate::prefixes::{Claims, aggregated};
use crate::settings::{MTU_CAP, MTU_FLOOR, Settings};
use crate::types::{Mesh, Peer};
use ipnet::Ipv4Net;
use jaco_model::entity::Node;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Returns the desired mesh of this node; `None` while the state has no address for it.
///
/// The MTU is the configured one, or else the smallest that any peer reports. Path MTU discovery
/// may lower it further. The state keeps keys and addresses unique; if it ever does not, the node
/// with the lowest id gets them.
pub fn desired(state: &State, settings: &Settings) -> Option<Mesh> {
    let address = state.nodes.get(&settings.me)?.mesh_address?;
    let mut mtu = MTU_CAP;
    let mut peers: BTreeMap<PublicKey, Peer> = BTreeMap::new();
    let mut claims = Claims::default();
    // Claim the local prefixes first, so that they are never routed to a peer.
    claims.claim(Ipv4Net::from(address));
    for (_, block) in state.blocks_on(&settings.me) {
        claims.claim(block.net);
    }
    for node in state.nodes.values().filter(|node| node.id != settings.me) {
        let (Some(facts), Some(address)) = (&node.facts.mesh, node.mesh_address) else { continue };
        let Ok(key) = facts.public_key.parse::<PublicKey>() else { continue };
        if peers.contains_key(&key) {
            continue;
        }
        let own = std::iter::once(Ipv4Net::from(address));
        let nets = own.chain(state.blocks_on(&node.id).map(|(_, block)| block.net));
        let allowed: BTreeSet<Ipv4Net> = aggregated(nets.filter(|net| claims.claim(*net)));
        mtu = mtu.min(facts.mtu);
        let endpoints = endpoints(node, facts.port);
        peers.insert(key, Peer { node: node.id.clone(), address, endpoints, allowed });
    }
    let mtu = settings.mtu.unwrap_or(mtu.max(MTU_FLOOR));
    Some(Mesh { address, pool: state.pool(), port: settings.port, mtu, peers })
}

/// Returns the node's explicit endpoints, then its advertised addresses with its WireGuard port.
fn endpoints(node: &Node, port: u16) -> Vec<SocketAddr> {
    let mut endpoints = node.facts.endpoints.clone();
    for text in [&node.facts.address, &node.facts.api_address] {
        let host = text.rsplit_once(':').map_or(text.as_str(), |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let Ok(ip) = host.parse::<IpAddr>() else { continue };
        let endpoint = SocketAddr::new(ip, port);
        if !ip.is_unspecified() && !ip.is_loopback() && !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }
    endpoints
}
