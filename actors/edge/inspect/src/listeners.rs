//! Checks which listeners a node has open, and identifies the holders of the others.

mod holders;

use futures_util::future::join_all;
use holders::{Holder, Socket};
use jaco_ingress_core::{ListenError, ListenKey, ListenKind};
use jaco_kit::task;
use jaco_model::NodeId;
use jaco_model::entity::NodeStatus;
use jaco_model::spec::Protocol;
use jaco_peers::rpc::{Call, Method, Rpc};
use jaco_runtime::Engine;
use jaco_state::State;
use jaco_why::{BindFailure, ClosedSocket, Listener, ListenerAnswers, ListenerStatus};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

/// The time for the engine to list its containers. Without them, the answer names a program.
const ENGINE_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks a node for the status of some listeners. [`ListenerSources::check`] answers.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckListeners(pub Vec<Listener>);

impl Call for CheckListeners {
    const METHOD: Method = Method::CheckListeners;
    const TIMEOUT: Duration = Duration::from_secs(2);
    type Reply = Vec<ListenerStatus>;
}

/// Returns the nodes that can be asked without waiting for a timeout.
pub fn responsive_nodes(state: &State, suspects: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let up = state.nodes.values().filter(|node| node.status != NodeStatus::Down);
    up.map(|node| node.id.clone()).filter(|node| !suspects.contains(node)).collect()
}

/// Asks `nodes`, and leaves out those that do not answer.
pub async fn check_listeners(
    rpc: Rpc,
    nodes: Vec<NodeId>,
    listeners: Vec<Listener>,
) -> ListenerAnswers {
    if listeners.is_empty() {
        return ListenerAnswers::new();
    }
    let calls = nodes.iter().map(|node| rpc.call(node, CheckListeners(listeners.clone())));
    let replies = join_all(Vec::from_iter(calls)).await;
    nodes.into_iter().zip(replies).filter_map(|(node, reply)| Some((node, reply.ok()?))).collect()
}

/// The sockets of this node's proxy and port balancer.
#[derive(Debug, Default)]
pub struct ListenerSources {
    pub open: BTreeSet<ListenKey>,
    /// The errors of the last attempts. A key that is also in `open` has failed in part.
    pub closed: BTreeMap<ListenKey, ListenError>,
    pub engine: Option<Engine>,
}

impl ListenerSources {
    /// Returns the status of each listener. The last attempt may be seconds old, so each closed
    /// socket is tried again.
    pub async fn check(self, listeners: Vec<Listener>) -> Vec<ListenerStatus> {
        let failed = listeners.iter().filter_map(|listener| self.failed_socket(*listener));
        let failed = BTreeSet::from_iter(failed);
        let mut obstacles = BTreeMap::new();
        if !failed.is_empty() {
            let containers = self.containers().await;
            obstacles = task::blocking(move || find_obstacles(failed, &containers)).await;
        }
        listeners.into_iter().map(|listener| self.status(listener, &obstacles)).collect()
    }

    async fn containers(&self) -> BTreeMap<(Protocol, u16), String> {
        let Some(engine) = &self.engine else { return BTreeMap::new() };
        let listed = tokio::time::timeout(ENGINE_TIMEOUT, engine.published_ports()).await;
        listed.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Returns the first socket of a listener that has failed. IPv4 sorts before IPv6.
    fn failed_socket(&self, listener: Listener) -> Option<Socket> {
        let (key, error) = self.closed.iter().find(|(key, _)| belongs_to(key, listener))?;
        let protocol = match key.kind {
            ListenKind::Http | ListenKind::Https => Protocol::Tcp,
            ListenKind::Port(protocol) => protocol,
        };
        Some((protocol, error.part.unwrap_or(key.address)))
    }

    fn status(&self, listener: Listener, obstacles: &BTreeMap<Socket, Obstacle>) -> ListenerStatus {
        let has_open_socket = self.open.iter().any(|key| belongs_to(key, listener));
        let Some(socket) = self.failed_socket(listener) else {
            return match listener {
                _ if has_open_socket => ListenerStatus::Open,
                Listener::Http | Listener::Https => ListenerStatus::Absent,
                Listener::Port(..) => ListenerStatus::Opening,
            };
        };
        let (_, address) = socket;
        match obstacles.get(&socket) {
            None => ListenerStatus::Opening,
            Some(Obstacle::NoSuchAddress) if has_open_socket => ListenerStatus::Open,
            Some(Obstacle::NoSuchAddress) => ListenerStatus::Absent,
            Some(Obstacle::Failure(cause)) => {
                let closed = ClosedSocket { address, cause: cause.clone() };
                // IPv6 alone does not make a port that most clients can reach.
                let lacks_ipv4 = address.is_ipv4() && address.ip().is_unspecified();
                if has_open_socket && !lacks_ipv4 {
                    ListenerStatus::PartlyOpen(closed)
                } else {
                    ListenerStatus::Closed(closed)
                }
            }
        }
    }
}

fn belongs_to(key: &ListenKey, listener: Listener) -> bool {
    match listener {
        Listener::Http => key.kind == ListenKind::Http,
        Listener::Https => key.kind == ListenKind::Https,
        Listener::Port(protocol, address) => {
            *key == ListenKey { kind: ListenKind::Port(protocol), address }
        }
    }
}

/// The reason why a socket cannot be bound now.
enum Obstacle {
    NoSuchAddress,
    Failure(BindFailure),
}

/// Tries each socket, and leaves out those that are free or that this process has opened meanwhile.
/// Blocks.
fn find_obstacles(
    sockets: BTreeSet<Socket>,
    containers: &BTreeMap<(Protocol, u16), String>,
) -> BTreeMap<Socket, Obstacle> {
    let mut obstacles = BTreeMap::new();
    let mut in_use = Vec::new();
    for socket in sockets {
        let (protocol, address) = socket;
        let Err(error) = jaco_ingress::try_bind(protocol, address) else { continue };
        match error.kind() {
            io::ErrorKind::AddrInUse => in_use.push(socket),
            io::ErrorKind::AddrNotAvailable => {
                _ = obstacles.insert(socket, Obstacle::NoSuchAddress)
            }
            _ => {
                let cause = BindFailure::Other(error.to_string());
                obstacles.insert(socket, Obstacle::Failure(cause));
            }
        }
    }
    let mut holders = holders::find(&in_use);
    for socket in in_use {
        let (protocol, address) = socket;
        let cause = match (holders.remove(&socket), containers.get(&(protocol, address.port()))) {
            (Some(Holder::ThisProcess), _) => continue,
            (_, Some(container)) => BindFailure::Container(container.clone()),
            (Some(Holder::Program(name)), None) => BindFailure::Program(name),
            (None, None) => BindFailure::InUse,
        };
        obstacles.insert(socket, Obstacle::Failure(cause));
    }
    obstacles
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;
    use std::net::{SocketAddr, TcpListener};

    const TCP: ListenKind = ListenKind::Port(Protocol::Tcp);

    async fn status_after_failure(address: SocketAddr) -> ListenerStatus {
        let closed = [(ListenKey { kind: TCP, address }, ListenError::address_in_use())].into();
        let sources = ListenerSources { closed, ..ListenerSources::default() };
        sources.check(vec![Listener::Port(Protocol::Tcp, address)]).await.remove(0)
    }

    #[tokio::test]
    async fn a_failure_that_no_longer_applies_is_not_reported() {
        let own = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = own.local_addr().unwrap();
        assert_eq!(status_after_failure(address).await, ListenerStatus::Opening, "opened since");
        drop(own);
        assert_eq!(status_after_failure(address).await, ListenerStatus::Opening, "freed since");
    }

    #[test]
    fn only_ipv6_may_be_missing_from_a_listener_that_serves() {
        let status = |open: &str, closed: &str| {
            let key =
                |text: &str| ListenKey { kind: ListenKind::Http, address: text.parse().unwrap() };
            let sources = ListenerSources {
                open: [key(open)].into(),
                closed: [(key(closed), ListenError::address_in_use())].into(),
                engine: None,
            };
            let held =
                ((Protocol::Tcp, key(closed).address), Obstacle::Failure(BindFailure::InUse));
            let obstacles = BTreeMap::from([held]);
            assert_eq!(sources.status(Listener::Https, &obstacles), ListenerStatus::Absent);
            sources.status(Listener::Http, &obstacles)
        };
        assert_matches!(status("0.0.0.0:80", "[::]:80"), ListenerStatus::PartlyOpen(_));
        assert_matches!(status("[::]:80", "0.0.0.0:80"), ListenerStatus::Closed(_));
    }
}
