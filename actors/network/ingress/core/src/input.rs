//! Inputs of the ingress core.

use crate::listeners::ListenError;
use crate::readiness::Dialed;
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An event or an operation result for [`crate::IngressCore`].
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    /// The nodes that liveness suspects to be down. Other replicas are preferred immediately, even
    /// if there is no leader.
    Suspects(BTreeSet<NodeId>),
    /// Outcome of [`crate::Effect::DialPeers`].
    PeersDialed {
        op: OpId,
        peers: BTreeMap<NodeId, Dialed>,
    },
    /// Addresses of the local containers by network key, available before they are replicated.
    /// Replaces the previous value.
    LocalAddresses(BTreeMap<InstanceId, BTreeMap<String, String>>),
    /// The loopback port of this node's dashboard server, while it listens.
    DashboardPort(Option<u16>),
    /// The driver has lost its proxy, and the next one must open all listeners.
    ProxyLost,
    /// Outcome of [`crate::Effect::Listen`].
    Listening {
        op: OpId,
        result: Result<(), ListenError>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::Suspects(_) => Policy::Newest("suspects"),
            Input::PeersDialed { .. } => Policy::Keep,
            Input::LocalAddresses(_) => Policy::Newest("addresses"),
            Input::DashboardPort(_) => Policy::Newest("dashboard"),
            Input::ProxyLost | Input::Listening { .. } => Policy::Keep,
        }
    }
}
