//! Effects of the DNS core.

use crate::zones::Zones;
use jaco_kit_core::OpId;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// An instruction for the DNS driver.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Replace the zones that queries are answered from.
    Serve(Arc<Zones>),
    /// Listen on a gateway over UDP and TCP. Does nothing if the sockets are already open and the
    /// bridge is still the same interface.
    Listen {
        /// Returned in `Input::Listening`.
        op: OpId,
        /// Only packets that arrive on this interface are received.
        bridge: String,
        /// The bridge's address.
        gateway: Ipv4Addr,
    },
    /// Close the sockets of a gateway.
    Unlisten { gateway: Ipv4Addr },
}
