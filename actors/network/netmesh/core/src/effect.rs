//! Effects of the mesh core.

use crate::{Change, InUse, MeshView, Probe};
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// An effect of the mesh core. Each operation is completed by exactly one input with the same `op`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Read the installed configuration. Completed by `Observed`.
    Observe {
        op: OpId,
        /// Endpoints of the peers, used to find the smallest underlay MTU.
        towards: BTreeSet<IpAddr>,
    },
    /// Apply changes in order, stopping at the first failure. Completed by `Applied`.
    Apply { op: OpId, changes: Vec<Change> },
    /// Bind the probe socket, replacing the previous one. Completed by `Listening`.
    Listen {
        op: OpId,
        /// This node's mesh address.
        address: Ipv4Addr,
    },
    /// Send a probe; it may be lost.
    SendProbe {
        /// Mesh address of the receiver.
        to: Ipv4Addr,
        probe: Probe,
        /// Size of the IP packet in bytes, for a full-size probe.
        size: Option<u16>,
    },
    /// Report an event to the operator.
    Notify(Notice),
    /// Publish the status of the mesh.
    PublishStatus(Arc<MeshView>),
}

/// An event for the operator, reported once when its condition begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A path drops all packets in at least one direction, although the control path works.
    PathDegraded {
        node: NodeId,
        /// `one_way` or `dead`.
        condition: &'static str,
    },
    /// Full-size probes to `node` were lost, so the MTU was lowered.
    MtuLowered {
        node: NodeId,
        /// The new MTU.
        mtu: u16,
    },
    /// Something else on this host uses addresses of the cluster's pool.
    PoolConflict(InUse),
    /// Most paths (`broken` out of `of`) are down, although their control paths work.
    DataplaneImpaired { broken: usize, of: usize },
}
