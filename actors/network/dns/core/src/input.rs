//! Inputs of the DNS core.

use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::{InstanceId, NodeId};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An event or operation result for the DNS core.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    /// The nodes suspected to be down. Services resolve to other replicas immediately, even if there
    /// is no leader.
    Suspects(BTreeSet<NodeId>),
    /// The addresses of local containers by network key; replaces the previous map. They arrive
    /// ahead of the replicated state, so a container can send queries as soon as it starts.
    LocalAddresses(BTreeMap<InstanceId, BTreeMap<String, String>>),
    /// Result of [`crate::Effect::Listen`].
    Listening {
        op: OpId,
        /// The error is a human-readable reason why the sockets could not be opened.
        result: Result<(), String>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::Suspects(_) => Policy::Newest("suspects"),
            Input::LocalAddresses(_) => Policy::Newest("addresses"),
            Input::Listening { .. } => Policy::Keep,
        }
    }
}
