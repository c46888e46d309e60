//! Pure core of the mesh, the encrypted network between nodes.
//!
//! Computes the desired tunnel, address and routes of this node, compares them with the installed
//! ones, and emits the changes. It also probes the paths to all peers and repairs broken ones. It
//! uses neither netlink nor WireGuard: it emits operations as [`Effect`]s and receives their
//! results as [`Input`]s. TCP MSS clamping is done by the firewall.

#![forbid(unsafe_code)]

mod core;
mod desired;
mod installed;
mod effect;
mod input;
mod key;
mod mesh;
mod plan;
mod pool;
mod prefixes;
mod probe;
mod repair;
mod settings;
mod sizes;
mod track;
mod view;

pub use crate::core::NetmeshCore;
pub use desired::desired;
pub use installed::Refused;
pub use effect::{Effect, Notice};
pub use input::{Input, MeshFault};
pub use key::{NotAKey, PublicKey};
pub use mesh::{
    Device, Installed, InstalledPeer, KEEPALIVE_SECONDS, LAST_METRIC, Mesh, Peer, ROUTE_PROTOCOL,
    Route, Sysctl,
};
pub use plan::{Change, PeerChange, plan};
pub use pool::{InUse, conflict, connected_peers, free_pool, overlaps};
pub use prefixes::aggregated;
pub use probe::{PROBE_PORT, Probe};
pub use settings::Settings;
pub use view::{MeshView, PathCondition, PathView};
