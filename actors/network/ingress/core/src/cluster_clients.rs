//! Tells the cluster's own containers from visitors.
//!
//! A request from a container is never held, because the service that is away may be its sender.

use ipnet::Ipv4Net;
use jaco_model::NodeId;
use jaco_model::entity::Node;
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The addresses from which the cluster's containers reach this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterClients {
    pub pool: Option<Ipv4Net>,
    /// The other nodes, which masquerade their containers.
    pub nodes: BTreeSet<IpAddr>,
}

impl ClusterClients {
    pub(crate) fn of(state: &State, me: &NodeId) -> ClusterClients {
        let all = state.nodes.values().flat_map(|node| addresses_of(node));
        let mut nodes: BTreeSet<IpAddr> = all.filter(|address| !address.is_loopback()).collect();
        // Nodes behind one NAT share an address.
        for own in state.nodes.get(me).into_iter().flat_map(|node| addresses_of(node)) {
            nodes.remove(&own);
        }
        ClusterClients { pool: Some(state.pool()), nodes }
    }

    /// Returns true unless `client` is a container. `local` is the address that it has connected to.
    pub fn is_visitor(&self, client: IpAddr, local: IpAddr) -> bool {
        let client = client.to_canonical();
        let is_in_pool = match client {
            IpAddr::V4(client) => self.pool.is_some_and(|pool| pool.contains(&client)),
            IpAddr::V6(_) => false,
        };
        // The host has addresses in the pool too, and connects to each one from that same one.
        let is_this_host = client == local.to_canonical();
        is_this_host || !(is_in_pool || self.nodes.contains(&client))
    }
}

fn addresses_of(node: &Node) -> impl Iterator<Item = IpAddr> {
    let advertised = node.facts.address.parse::<SocketAddr>().ok();
    let all = advertised.into_iter().chain(node.facts.endpoints.iter().copied());
    all.map(|address| address.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_and_the_other_nodes_are_no_visitors() {
        let mut state = State::default();
        for (name, address) in
            [("me", "192.0.2.1:7000"), ("n2", "192.0.2.2:7000"), ("n3", "127.0.0.1:7000")]
        {
            let mut node = Node::new(name.into(), name.into(), 1);
            node.facts.address = address.to_owned();
            node.facts.endpoints.push("198.51.100.1:51820".parse().unwrap());
            state.nodes.insert(node.id.clone(), node.into());
        }
        let clients = ClusterClients::of(&state, &"me".into());
        for (client, local, is_visitor) in [
            ("10.80.3.4", "192.0.2.1", false),
            ("192.0.2.2", "192.0.2.1", false),
            ("::ffff:192.0.2.2", "192.0.2.1", false),
            ("203.0.113.9", "192.0.2.1", true),
            ("127.0.0.1", "127.0.0.2", true),
            ("192.0.2.1", "127.0.0.1", true),
            ("198.51.100.1", "192.0.2.1", true),
            ("10.80.0.1", "10.80.0.1", true),
        ] {
            let found = clients.is_visitor(client.parse().unwrap(), local.parse().unwrap());
            assert_eq!(found, is_visitor, "{client}");
        }
    }
}
