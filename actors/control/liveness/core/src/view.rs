//! The liveness of peers, for status pages.

use jaco_kit_core::Mono;

/// One peer as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// This node or a quorum of observers cannot reach the peer.
    pub suspect: bool,
    /// Time of the last heartbeat, by this node's clock.
    pub last_contact: Option<Mono>,
    /// The peer reported that its own observations are unreliable.
    pub impaired: bool,
    /// The applied index in the last heartbeat; 0 before the first one.
    pub applied_index: u64,
}
