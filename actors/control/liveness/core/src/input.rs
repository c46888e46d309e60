//! Inputs of the liveness core.

use crate::Heartbeat;
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::{Fault, NodeId, NodeName};

/// An event or operation result for the liveness core.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// All members in the replicated state. If this node is not among them, it stops probing.
    Members(Vec<Peer>),
    /// This node gained or lost leadership.
    Leadership(bool),
    /// The last log index applied on this node.
    Applied(u64),
    /// This daemon is about to restart and will be back within 30 s. Notifies all peers at once.
    Pausing,
    /// This host is shutting down. Notifies all peers at once.
    Leaving,
    /// Result of [`crate::Effect::ProbeWitness`].
    WitnessProbed { is_reached: bool },
    /// A peer replied to a probe with its heartbeat, possibly after the timeout.
    ProbeSucceeded { op: OpId, from: NodeId, heartbeat: Heartbeat },
    /// A probe failed, for example because the connection was refused.
    ProbeFailed { op: OpId },
    /// A peer probed this node. The caller replies with [`crate::LivenessCore::heartbeat`].
    ProbeReceived {
        /// The sender, authenticated by its certificate.
        from: NodeId,
        heartbeat: Heartbeat,
    },
    /// A proposal was applied or rejected.
    Proposed { op: OpId, result: Result<(), Fault> },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::Members(_) => Policy::Newest("members"),
            Input::Applied(_) => Policy::Newest("index"),
            Input::Leadership(_) => Policy::Change("leadership"),
            Input::Pausing | Input::Leaving => Policy::Change("stop"),
            Input::ProbeReceived { .. } => Policy::Drop,
            Input::WitnessProbed { .. }
            | Input::ProbeSucceeded { .. }
            | Input::ProbeFailed { .. }
            | Input::Proposed { .. } => Policy::Keep,
        }
    }
}

/// A cluster member as recorded in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub node: NodeId,
    /// The hostname, listed as evidence when a node is declared down or up.
    pub name: NodeName,
    /// The node is a raft voter.
    pub voter: bool,
    /// The node is declared down.
    pub is_down: bool,
    /// The node is flapping, and its short returns would keep a standby from taking over.
    pub is_held_down: bool,
    /// Number of the node's transitions between up and down.
    pub epoch: u64,
}
