//! The effects of the core.

use crate::Binding;
use jaco_kit_core::OpId;
use jaco_model::command::Command;
use jaco_model::spec::EntryAddress;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

/// An action that [`crate::EntryCore`] requests. The driver performs those with a [`Binding`] in
/// their order, and replies to each of its operations with [`crate::Input::Finished`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Propose the command, then reply with [`crate::Input::Proposed`].
    Propose { op: OpId, command: Box<Command> },
    /// Wait until the core has a state with all that the cluster has committed by now, then reply
    /// with [`crate::Input::StateConfirmed`].
    ConfirmState { op: OpId },
    /// Send [`crate::Input::Received`] for these addresses, and no longer for earlier ones.
    Listen(Vec<Binding>),
    /// Ask the link who has the address. Fails if an answer could not be received.
    Ask {
        op: OpId,
        binding: Binding,
        /// The sender's address in an ordinary ARP request. Without one, the request is a probe of
        /// RFC 5227. An IPv6 address always gets an ordinary neighbour solicitation.
        sender: Option<Ipv4Addr>,
    },
    /// Add the address with [`crate::LIFETIME`], or renew it.
    Assign {
        op: OpId,
        binding: Binding,
        /// Then announce it to the link.
        announces: bool,
        /// Fail if the host has lost the address, and send [`crate::Input::HostChanged`].
        is_renewal: bool,
    },
    /// Remove the address. After a failure, its lifetime ends it.
    Unassign(Binding),
    /// Have the proxy close its connections to the address, and let new ones wait. Then reply with
    /// [`crate::Input::Quiesced`]. The proxy serves again unless this is repeated.
    Quiesce { op: OpId, address: EntryAddress },
    /// Ping these addresses. Fails unless one of them answers within a second.
    Ping { op: OpId, targets: Vec<Ipv4Addr> },
    /// Run this program with its arguments, for up to [`crate::COMMAND_TIMEOUT`].
    RunCommand { op: OpId, command: Vec<String> },
    /// Call the DNS provider, then reply with [`crate::Input::ProviderAnswered`].
    CallProvider { op: OpId, call: ProviderCall },
}

/// A request about the A and AAAA records of one name or wildcard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderCall {
    /// The provider's name in `acme_dns`.
    pub provider: String,
    pub name: String,
    pub action: RecordAction,
}

/// The purpose of a [`ProviderCall`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordAction {
    Read,
    /// Give the name the addresses `to` with JACO's TTL. Fails if it has other records than `from`.
    Change {
        from: BTreeSet<IpAddr>,
        to: BTreeSet<IpAddr>,
    },
}
