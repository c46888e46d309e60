//! Decisions about a node's place in its cluster, as a pure core.
//!
//! [`MembershipCore`] chooses the peers that the transport accepts, searches for the members while
//! there is no leader, finds out that this node was removed or duplicated or its cluster was
//! rescued, keeps or changes its address, and times the renewal of its certificate. The requests of other nodes need no memory: [`View`], [`admission`] and [`names`] decide them.
//! [`rescue`] decides whether a survivor may become the only voter.
//! [`Life`] is the daemon's state between start and exit.
//!
//! Tested in `tests/` and by the simulator.

#![forbid(unsafe_code)]

pub mod admission;
mod announcement;
mod ca_change;
mod core;
mod discovery;
mod duplicate;
mod effect;
mod input;
mod lifecycle;
pub mod lineage;
pub mod messages;
pub mod names;
mod own_address;
mod renewal;
pub mod rescue;
mod roster;
mod view;

pub use crate::core::MembershipCore;
pub use effect::{Effect, Lookup, Notice};
pub use input::Input;
pub use lifecycle::{Fence, Life};
pub use own_address::{AddressCheck, KeptAddress};
pub use renewal::Certificate;
pub use roster::Peer;
pub use view::View;
