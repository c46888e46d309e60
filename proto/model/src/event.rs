//! Events that the state machine emits to watchers when it applies a command.

use crate::entity::{AuditEvent, InstanceState};
use crate::{DeploymentName, Fault, InstanceId, NodeId};

/// A change notification. Events only reduce latency; for correctness, watchers must read the
/// state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The cluster metadata or settings changed.
    ClusterChanged,
    /// A node was added, changed or removed.
    NodeChanged(NodeId),
    /// A deployment, its replicas or its rollouts changed.
    DeploymentChanged(DeploymentName),
    /// An instance changed state.
    InstanceChanged {
        id: InstanceId,
        /// `None` for a new instance.
        from: Option<InstanceState>,
        to: InstanceState,
    },
    /// A domain's certificate or challenge response changed.
    CertificateChanged { domain: String },
    /// An entry was added to the audit log.
    Audited(AuditEvent),
    /// Part of a command was stale and was skipped.
    Dropped { fault: Fault },
}
