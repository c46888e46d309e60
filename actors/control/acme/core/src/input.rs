//! Inputs and settings of the ACME core.

use super::effect::{CallFailure, CallResponse};
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::{Fault, NodeId};
use jaco_state::{AcmeSettings, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// An event or operation result for the ACME core.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    StateChanged(Arc<State>),
    /// The driver has these settings of the cluster, which give the core this configuration.
    Configured(AcmeSettings, Box<Settings>),
    /// The raft term in which this node is the leader; `None` if it is not.
    Leadership(Option<u64>),
    /// The replication progress of the peers; replaces the previous map.
    Progress(BTreeMap<NodeId, PeerProgress>),
    /// The log index of the table that this node's proxy has confirmed.
    ProxyConfirmed(u64),
    /// Result of `Effect::Propose`.
    Proposed {
        op: OpId,
        result: Result<(), Fault>,
    },
    /// Result of `Effect::Call`.
    CallFinished {
        op: OpId,
        result: Result<CallResponse, CallFailure>,
    },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged(_) => Policy::State,
            Input::Configured(..) => Policy::Newest("settings"),
            Input::Leadership(_) => Policy::Change("leadership"),
            Input::Progress(_) => Policy::Newest("progress"),
            Input::ProxyConfirmed(_) => Policy::Newest("proxy"),
            Input::Proposed { .. } | Input::CallFinished { .. } => Policy::Keep,
        }
    }
}

/// The replication progress and liveness of a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerProgress {
    /// The last log index that the peer has applied.
    pub applied: u64,
    pub up: bool,
}

/// Configuration of the ACME core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// This node.
    pub me: NodeId,
    /// If false, no certificates are ordered.
    pub enabled: bool,
    /// Directory URL of the CA.
    pub directory: String,
    /// Email address for deployments that set none; may be empty.
    pub contact: String,
    /// Order from production without a dry run against staging.
    pub skip_staging: bool,
    /// New accounts need an external account binding, whose key may be valid for only one account.
    pub has_binding: bool,
    /// The propagation timeout of each configured DNS provider, by name.
    pub providers: BTreeMap<String, Duration>,
    /// Seed for the jitter of renewal times.
    pub seed: u64,
}

impl Settings {
    /// Production directory of Let's Encrypt.
    pub const PRODUCTION: &'static str = "https://acme-v02.api.letsencrypt.org/directory";
    /// Staging directory of Let's Encrypt.
    pub const STAGING: &'static str = "https://acme-staging-v02.api.letsencrypt.org/directory";
}
