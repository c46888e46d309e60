//! Effects of the liveness core.

use crate::Heartbeat;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use jaco_model::command::Command;
use std::collections::BTreeSet;

/// An instruction for the shell. `Probe` and `Propose` each produce exactly one input with their
/// `op`. The core times probes out by itself, and takes a late reply as a sign of life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a heartbeat to a peer. The result is `ProbeSucceeded` or `ProbeFailed`.
    Probe { op: OpId, peer: NodeId, heartbeat: Heartbeat },
    /// The peers that routing should avoid, because this node or at least half of their observers
    /// cannot reach them. Emitted only when the set changes.
    Suspects(BTreeSet<NodeId>),
    /// The peers that have announced a restart. They are no suspects, because their containers go
    /// on serving, but they start nothing. Emitted only when the set changes.
    Restarting(BTreeSet<NodeId>),
    /// Probe the default gateway or the configured witness. `WitnessProbed` follows within a
    /// second.
    ProbeWitness,
    /// True while this node leads a two-node cluster without a reachable witness. Emitted on
    /// change.
    WitnessMissing(bool),
    /// Propose to declare a node down or up. The result is `Proposed`.
    Propose { op: OpId, command: Command },
}
