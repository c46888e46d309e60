//! [`RoutePorts`]: the result of a node's connections to the ports that routes name.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The ports of routes on which the process of an instance accepts connections, and the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutePorts {
    /// The ports that have accepted a connection, also those of earlier routes. They are not tried
    /// again.
    pub open: BTreeSet<u16>,
    /// The ports of the current routes that have accepted none.
    pub closed: BTreeSet<u16>,
    /// The first addresses on which it listens, if a port is closed and they could be read.
    pub listeners: Option<Vec<SocketAddr>>,
    /// The time for opening the closed ports is over.
    pub is_overdue: bool,
    /// It has a healthcheck or a probe, which passed while a port was closed.
    pub passes_checks: bool,
}
