//! Pure core of the mesh, the encrypted network between nodes.
//!
//! Computes the desired tunnel, address and routes of this node, compares them with the installed
//! ones, and emits the changes. It also probes the paths to all peers and repairs broken ones. It
//! uses neither netlink nor WireGuard: it emits operations as [`Effect`]s and receives their
//! results as [`Input`]s. TCP MSS clamping is done by the firewall.

#![forbid(unsafe_code)]

mod core;
mod desired;
mod effect;
mod input;
mod key;
mod mtu;
mod path_monitor;
mod plan;
mod pool_conflict;
mod prefixes;
mod probe;
mod repair;
mod settings;
mod size_probe;
mod status;
mod types;

pub use crate::core::NetmeshCore;
pub use desired::desired;
pub use effect::{Effect, Notice};
pub use input::{Input, MeshError};
pub use key::{InvalidKey, PublicKey};
pub use plan::{Change, PeerChange, plan};
pub use pool_conflict::{InUse, conflict, connected_peers, free_pool, overlaps};
pub use prefixes::aggregated;
pub use probe::{PROBE_PORT, Probe};
pub use settings::Settings;
pub use status::{MeshView, PathCondition, PathView};
pub use types::{
    Device, Installed, InstalledPeer, KEEPALIVE_SECONDS, Mesh, Peer, ROUTE_PROTOCOL, Route, Sysctl,
    UNREACHABLE_METRIC,
};
