//! Inputs of the membership core.

use crate::messages::{LineageReport, MemberList, PeerRecord, Standing};
use crate::{AddressCheck, Certificate, Lookup, View};
use jaco_kit_core::{Policy, Queued};
use jaco_model::NodeId;
use jaco_model::entity::Lineage;
use std::net::IpAddr;

/// An event, or the result of an effect. A missing result is a failure or a timeout.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// An entry was applied, the node caught up, or the leader changed.
    Observed(View),
    /// The cluster ports were opened, with the members in the peers file.
    PortsOpened(Vec<PeerRecord>),
    /// The transport uses this certificate: at its start, or as the result of
    /// [`crate::Effect::Renew`].
    CertificateChanged(Certificate),
    /// The transport advertises this `host:port`.
    AddressSet(String),
    /// The host's addresses were read. A node with an automatic address does so every few seconds.
    AddressesChecked(AddressCheck),
    /// The result of [`crate::Effect::RequestConnections`]: the candidates that a peer has reached.
    ReachedAt(Vec<IpAddr>),
    /// A peer answers at the `host:port` that it has stated, and not at the one in the roster.
    PeerMoved(NodeId, String),
    /// The result of [`crate::Effect::QueryDuplicate`]: its record, if another daemon has answered.
    DuplicateReported(Option<PeerRecord>),
    /// The transport belongs to this lineage. Peers are asked for theirs from now on.
    LineageSet(Lineage),
    /// The result of [`crate::Effect::QueryLineage`].
    LineageReported(NodeId, Option<LineageReport>),
    /// An authenticated member has sent or rejected a hello with this epoch.
    EpochSeen(u64),
    /// The result of [`crate::Effect::QueryMembers`].
    MembersReported(NodeId, Option<MemberList>),
    /// The result of [`crate::Effect::LookUp`]: the lookups that found another address.
    LookedUp(Vec<(Lookup, String)>),
    /// The result of [`crate::Effect::QueryStanding`].
    StandingReported(NodeId, Option<Standing>),
    /// The other result of [`crate::Effect::Renew`].
    RenewalFailed,
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::Observed(_) => Policy::State,
            Input::PortsOpened(_) => Policy::Newest("ports"),
            Input::CertificateChanged(_) => Policy::Newest("certificate"),
            Input::LineageSet(_) => Policy::Newest("lineage"),
            Input::AddressSet(_) => Policy::Newest("address"),
            // The peer dials again.
            Input::EpochSeen(_) => Policy::Drop,
            Input::AddressesChecked(_) => Policy::Drop,
            Input::MembersReported(..)
            | Input::ReachedAt(_)
            | Input::PeerMoved(..)
            | Input::LineageReported(..)
            | Input::DuplicateReported(_)
            | Input::LookedUp(_)
            | Input::StandingReported(..)
            | Input::RenewalFailed => Policy::Keep,
        }
    }
}
