//! Finds further servers for a context that was given only one, so that it outlasts that host.

use crate::cluster_view::own_node;
use crate::connect::access::Target;
use crate::connect::client::Client;
use crate::connect::server::{Address, Server, host_and_port};
use crate::connect::ssh::Destination;
use crate::{Globals, notice};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::{ClusterView, NodeState, NodeView, Suffrage};
use std::time::Duration;

/// The number of nodes that are tried. The user waits for each that is out of reach.
const NODES_MAX: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the servers of other nodes that answer with the login of `given`, and tells the user.
pub(super) fn find(
    globals: &Globals,
    target: &Target,
    given: &Server,
    cluster: &ClusterView,
) -> Vec<String> {
    let first_label = given.host().and_then(|host| host.split('.').next()).unwrap_or_default();
    let own_name =
        own_node(cluster, first_label).map_or(first_label, |node| node.hostname.as_str());
    let mut others = Vec::from_iter(cluster.nodes.iter().filter(|node| node.hostname != own_name));
    others.sort_by_key(|node| (node.status == NodeState::Down, node.suffrage != Suffrage::Voter));
    let mut found = Vec::new();
    for node in others.iter().take(NODES_MAX) {
        let is_member = |server: &Server| {
            server != given
                && ask(globals, target, server)
                    .is_some_and(|view| view.cluster_id == cluster.cluster_id)
        };
        if let Some(server) = candidates(given, own_name, node).into_iter().find(is_member) {
            notice(globals, &format!("Found another server: {server}"));
            found.push(server.to_string());
        }
    }
    if found.is_empty() && !others.is_empty() {
        let advice = "name several nodes with --server";
        notice(globals, &format!("warning: this context works only while {given} is up; {advice}"));
    }
    found
}

/// Returns `given` with the name of `node` in place of `own_name`, and with the address of `node`.
fn candidates(given: &Server, own_name: &str, node: &NodeView) -> Vec<Server> {
    let rest = given.host().and_then(|host| host.strip_prefix(own_name));
    let domain = rest.filter(|rest| rest.is_empty() || rest.starts_with('.'));
    let name = domain.map(|domain| format!("{}{domain}", node.hostname));
    let mut servers = Vec::new();
    for text in name.iter().chain([&node.address]) {
        let Ok((host, _)) = host_and_port(text) else { continue };
        match given {
            Server::Ssh(login) => servers.push(Server::Ssh(Destination { host, ..login.clone() })),
            Server::Tls(address) => servers.push(Server::Tls(Address { host, port: address.port })),
            Server::Socket(_) => {}
        }
    }
    servers
}

/// Asks a server for its cluster. `ssh` asks the user nothing.
fn ask(globals: &Globals, target: &Target, server: &Server) -> Option<ClusterView> {
    let target = Target { servers: vec![server.clone()], ..target.clone() };
    let client = Client::new(&globals.with_target(target)).ok()?;
    client.leave_unattended();
    client.call_within(TIMEOUT, GetCluster {})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_node_is_tried_by_a_similar_name_and_by_its_address() {
        let node = NodeView {
            hostname: "b".into(),
            address: "10.0.0.2:7001".into(),
            ..NodeView::default()
        };
        let tried = |given: &str| {
            let servers = candidates(&given.parse().unwrap(), "a", &node);
            Vec::from_iter(servers.iter().map(Server::to_string))
        };
        assert_eq!(tried("ssh://me@a:23"), ["ssh://me@b:23", "ssh://me@10.0.0.2:23"]);
        assert_eq!(tried("a.test"), ["b.test:7000", "10.0.0.2:7000"]);
        assert_eq!(tried("api.test"), ["10.0.0.2:7000"]);
    }
}
