//! The inputs of the core.

use crate::{HostNetwork, Mac};
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::Fault;
use jaco_model::address_records::AddressRecords;
use jaco_model::request_hold::AddressUse;
use jaco_state::{AcmeSettings, State};
use std::net::IpAddr;
use std::sync::Arc;

/// An event for [`crate::EntryCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    LeaderChanged(Leader),
    /// The driver has the DNS providers of these settings of the cluster.
    Configured(AcmeSettings),
    /// This node has ceased to apply the log, or has resumed. Meanwhile it counts as having no
    /// leader, even if it leads.
    Stalled(bool),
    /// This node's proxy has begun or ceased to serve.
    ProxyChanged(bool),
    /// The ingress has failed to open its HTTP or HTTPS port, or has them again.
    HttpClosed(bool),
    /// The same for the ports for IPv6.
    Ipv6Closed(bool),
    /// The daemon stops, and no other follows.
    Stopping,
    /// The driver sends this at its start, and after each change, its own changes included. The
    /// core does nothing for the node before the first.
    HostChanged(HostNetwork),
    /// A packet about an address of [`crate::Effect::Listen`] has arrived.
    Received(Packet),
    /// The result of [`crate::Effect::Propose`].
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
    /// The result of [`crate::Effect::ConfirmState`].
    StateConfirmed {
        op: OpId,
        is_current: bool,
    },
    /// The result of [`crate::Effect::CallProvider`]: the records that the name has after the call.
    ProviderAnswered {
        op: OpId,
        result: Result<AddressRecords, String>,
    },
    /// The result of [`crate::Effect::Quiesce`].
    Quiesced {
        op: OpId,
        usage: AddressUse,
    },
    /// The result of an operation of the driver.
    Finished {
        op: OpId,
        result: Result<(), String>,
    },
}

/// The leader, as this node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leader {
    #[default]
    Unknown,
    Other,
    /// This node, in a raft term.
    Me(u64),
}

/// A packet with which a host claims an address. An ordinary request for the address is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet {
    pub kind: PacketKind,
    pub address: IpAddr,
    pub from: Mac,
}

/// The meaning of a [`Packet`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketKind {
    /// The host is about to take the address.
    Probe,
    /// The host has the address: it answers for it, or announces it.
    Answer,
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::LeaderChanged(_) => Policy::Change("leader"),
            Input::Configured(_) => Policy::Newest("settings"),
            Input::Stalled(_) => Policy::Change("stall"),
            Input::ProxyChanged(_) => Policy::Change("proxy"),
            Input::HttpClosed(_) => Policy::Newest("http"),
            Input::Ipv6Closed(_) => Policy::Newest("ipv6"),
            Input::Stopping => Policy::Change("stop"),
            // Its order among the results tells whether an address was removed or not added yet.
            Input::HostChanged(_) => Policy::Change("host"),
            Input::Received(_) => Policy::Drop,
            Input::Proposed { .. }
            | Input::StateConfirmed { .. }
            | Input::ProviderAnswered { .. }
            | Input::Quiesced { .. }
            | Input::Finished { .. } => Policy::Keep,
        }
    }
}
