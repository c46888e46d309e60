//! Inputs of the mesh core.

use crate::{Installed, Probe};
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::NodeId;
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// An input of the mesh core. A variant with an `op` completes the operation with that id.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// The replicated state changed.
    StateChanged(Arc<State>),
    /// True if the following states may lack acknowledged writes. While it is true, the peers of an
    /// existing tunnel are not changed, and no route or address is removed.
    StateMayBeStale(bool),
    /// The peers that liveness probes cannot reach over the control path.
    Suspected(BTreeSet<NodeId>),
    /// The interface, its addresses or our routes may have been changed.
    KernelChanged,
    /// Outcome of `Effect::Observe`.
    Observed { op: OpId, result: Result<Installed, MeshError> },
    /// Outcome of `Effect::Apply`.
    Applied {
        op: OpId,
        /// `Ok` when all changes were made.
        result: Result<(), MeshError>,
    },
    /// Outcome of `Effect::Listen`.
    Listening { op: OpId, result: Result<(), MeshError> },
    /// A probe arrived through the tunnel.
    Probed {
        /// Mesh address of the sender, authenticated by WireGuard.
        from: Ipv4Addr,
        probe: Probe,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::StateMayBeStale(_) => Policy::Change("staleness"),
            Input::Suspected(_) => Policy::Newest("suspects"),
            Input::KernelChanged | Input::Probed { .. } => Policy::Drop,
            Input::Observed { .. } | Input::Applied { .. } | Input::Listening { .. } => {
                Policy::Keep
            }
        }
    }
}

/// The error of a failed operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshError {
    /// The step that failed, such as `apply`.
    pub op: &'static str,
    pub reason: String,
}
