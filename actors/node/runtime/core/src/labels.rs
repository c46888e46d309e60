//! The labels that tie containers, networks and volumes to the replicated state.

/// A label that JACO sets in the engine.
///
/// The keys must never change: an upgraded daemon adopts existing containers by them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    /// Set on every container, network and volume. Observations list only objects that have it.
    ClusterId,
    Deployment,
    /// Set on containers and anonymous volumes.
    Service,
    ReplicaId,
    /// The slot's index, or its node for a global service.
    ReplicaIndex,
    Generation,
    Revision,
    /// The applied log index when the container was planned.
    RaftIndex,
    /// A container is adopted only if this matches its instance.
    SpecHash,
    /// Comma-separated names of the replica's anonymous volumes that a container mounts.
    AnonymousVolumes,
    /// The id of the run that a job's container was created for.
    Run,
    /// The compose key of a network.
    Network,
    Subnet,
    /// See [`crate::BridgePlan::revision`].
    BridgeRevision,
    /// The compose key of a named volume.
    Volume,
    /// The name of the volume that a restore has made this one a copy of.
    CopyOf,
}

impl Label {
    pub const fn key(self) -> &'static str {
        match self {
            Label::ClusterId => "jaco.cluster_id",
            Label::Deployment => "jaco.deployment",
            Label::Service => "jaco.service",
            Label::ReplicaId => "jaco.replica_id",
            Label::ReplicaIndex => "jaco.replica_index",
            Label::Generation => "jaco.generation",
            Label::Revision => "jaco.revision",
            Label::RaftIndex => "jaco.raft_index",
            Label::SpecHash => "jaco.spec_hash",
            Label::AnonymousVolumes => "jaco.anonymous_volumes",
            Label::Run => "jaco.run",
            Label::Network => "jaco.network",
            Label::Subnet => "jaco.subnet",
            Label::BridgeRevision => "jaco.bridge_rev",
            Label::Volume => "jaco.volume",
            Label::CopyOf => "jaco.copy_of",
        }
    }

    /// Returns the key and `value` as an entry of a label map.
    pub fn entry(self, value: impl ToString) -> (String, String) {
        (self.key().to_owned(), value.to_string())
    }
}
