//! Effects of the ingress core.

use crate::listeners::{ListenError, ListenKey};
use crate::table::Table;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An action for the HTTP proxy or the port balancer.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Replace the routing table. Requests in flight keep the table they started with.
    Serve(Arc<Table>),
    /// Open a listening socket, unless it is already open.
    Listen {
        /// Echoed in [`crate::Input::Listening`].
        op: OpId,
        key: ListenKey,
    },
    /// Open a TCP connection to the `host:port` of each node, then reply with
    /// [`crate::Input::PeersDialed`].
    DialPeers { op: OpId, peers: Vec<(NodeId, String)> },
    /// Close a listening socket. Accepted connections may finish.
    Unlisten { key: ListenKey },
    /// Report all sockets whose last bind failed. Emitted once at startup and on every change. The
    /// core keeps retrying them.
    ReportListenErrors(BTreeMap<ListenKey, ListenError>),
}
