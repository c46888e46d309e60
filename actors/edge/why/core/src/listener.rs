//! The question which listeners a node has open, and its answer. Both are sent between nodes.

use jaco_model::NodeId;
use jaco_model::spec::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The sockets through which traffic for a deployment enters a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Listener {
    /// Those of the proxy for HTTP, wherever the node has them.
    Http,
    /// Those of the proxy for HTTPS.
    Https,
    /// Those of a published port.
    Port(Protocol, SocketAddr),
}

/// The status of a listener on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListenerStatus {
    Open,
    /// The node has yet to try it, or its next attempt will succeed.
    Opening,
    /// The node lacks the address, or runs no proxy.
    Absent,
    /// One socket is closed, such as that for IPv6, and the others serve.
    PartlyOpen(ClosedSocket),
    Closed(ClosedSocket),
}

/// A socket that a node cannot open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedSocket {
    pub address: SocketAddr,
    pub cause: BindFailure,
}

/// The reason why a socket cannot be opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindFailure {
    /// The program with this name has the address.
    Program(String),
    /// The container with this name publishes the address.
    Container(String),
    /// A process that the daemon cannot identify has the address.
    InUse,
    /// Any other error of the system.
    Other(String),
}

/// The statuses on each node that has answered, in the order of the listeners in the question.
pub type ListenerAnswers = BTreeMap<NodeId, Vec<ListenerStatus>>;
