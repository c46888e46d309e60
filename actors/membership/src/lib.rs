//! The I/O of membership: files, addresses, keys and calls. `jaco-membership-core` decides.
//!
//! ```text
//! recovery, init, join, rejoin   the ways to obtain the storage of a member
//! admit, signing                 the requests of other nodes, and join tokens
//! peer_port, driver              the transport, and the effects of the core
//! node_dir, join_key, address    this node's files and addresses
//! ```
//!
//! The driver and the request handlers run on the daemon's main thread.

#![forbid(unsafe_code)]

mod address;
mod address_change;
mod admit;
pub mod calls;
mod cluster;
mod driver;
mod error;
mod host;
mod init;
mod join;
mod join_key;
mod node_dir;
mod peer_port;
mod recovery;
mod rejoin;
mod signing;

pub use address::{
    Addresses, Error as AddressError, connect, host_addresses, resolve as resolve_addresses,
};
pub use address_change::AddressWatcher;
pub use admit::{admit, list_members, readmit, standing};
pub use cluster::{Cluster, system_envelope};
pub use driver::Driver;
pub use error::Error;
pub use host::{Host, node_name};
pub use init::create_cluster;
pub use join::join;
pub use node_dir::NodeDir;
pub use peer_port::PeerPort;
pub use recovery::{Found, Storage, open};
pub use rejoin::rejoin;
pub use signing::{create_cluster_ca, join_token, renew};
