//! Inputs of the scheduler core.

use crate::Settings;
use jaco_kit_core::OpId;
use jaco_model::load::NodeLoad;
use jaco_model::{DeploymentName, Fault, NodeId};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An event that the scheduler reacts to.
#[derive(Clone, Debug)]
pub enum Input {
    /// Log entries were applied.
    StateChanged { state: Arc<State>, dirty: Dirty },
    /// This node gained or lost leadership.
    Leadership(bool),
    /// The cluster settings changed.
    Settings(Settings),
    /// A load sample of this node or of a peer.
    LoadSampled(NodeId, NodeLoad),
    /// A proposal was applied or rejected.
    Proposed { op: OpId, result: Result<(), Fault> },
}

/// The deployments affected by a state change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dirty {
    /// All deployments, for example after a node changed.
    All,
    Deployments(BTreeSet<DeploymentName>),
}
