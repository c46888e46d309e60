//! The I/O of membership: files, addresses, keys and calls. `jaco-membership-core` decides.
//!
//! ```text
//! open, init, join, rejoin       the ways to obtain the storage of a member
//! rescue, lineage, transition    a lost majority, and the return to a recovered cluster
//! duplicate                      another host with a copy of this node's files
//! admit, greeting, signing       the requests of other nodes, and join tokens
//! peer_port, driver              the transport, and the effects of the core
//! start_address                  the address with which a member starts
//! candidates, address_change     other addresses, while this node lacks its own
//! node_dir, join_key, address    this node's files and addresses
//! ```
//!
//! The driver and the request handlers run on the daemon's main thread.

#![forbid(unsafe_code)]

mod address;
mod address_change;
mod admit;
pub mod calls;
mod candidates;
mod cluster;
mod driver;
mod duplicate;
mod error;
mod greeting;
mod host;
mod init;
mod join;
mod join_key;
mod lineage;
mod node_dir;
mod open;
mod peer_port;
mod rejoin;
mod rescue;
mod signing;
mod start_address;
mod transition;

pub use address::{
    AddressFaults, Addresses, Error as AddressError, connect, host_addresses,
    resolve as resolve_addresses,
};
pub use address_change::AddressWatcher;
pub use admit::{admit, connect_back, list_members, readmit, report_lineage, standing};
pub use cluster::{Cluster, system_envelope};
pub use driver::{Driver, Exit};
pub use duplicate::fence_if_duplicate;
pub use error::Error;
pub use host::{Host, node_name};
pub use init::{create_cluster, first_member, new_lineage};
pub use join::{join, return_to};
pub use node_dir::NodeDir;
pub use open::{Found, Storage, open};
pub use peer_port::PeerPort;
pub use rejoin::rejoin;
pub use rescue::{Running, recover};
pub use signing::{create_cluster_ca, join_token, renew};
