//! Snapshot format 1 (read-only): a single-node cluster.

use super::lines::{HEADER, Header, ServiceLine, lines, read_state, restore};
use super::{Section, SnapshotError};
use crate::State;
use jaco_model::Generation;
use jaco_model::entity::ClusterMeta;

pub(super) const FORMAT: u32 = 1;

pub(super) const NAMES: [&str; 13] = [
    HEADER,
    "cluster",
    "nodes",
    "deployments",
    "revisions",
    "replicas",
    "instances",
    "rollouts",
    "counters",
    "floors",
    "volumes",
    "requests",
    "audit",
];

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    read_state(sections, NAMES, read_into)
}

/// Reads the sections in [`NAMES`]. Later formats reuse this.
pub(super) fn read_into(state: &mut State, sections: &[Section]) -> Result<(), SnapshotError> {
    for header in lines::<Header>(sections, HEADER)? {
        state.applied_index = header.applied_index;
    }
    for cluster in lines::<ClusterMeta>(sections, "cluster")? {
        state.put_cluster(cluster);
    }
    restore::<jaco_model::entity::Node>(state, sections, "nodes")?;
    restore::<jaco_model::entity::Deployment>(state, sections, "deployments")?;
    restore::<jaco_model::entity::RevisionRecord>(state, sections, "revisions")?;
    restore::<jaco_model::entity::Replica>(state, sections, "replicas")?;
    restore::<jaco_model::entity::Instance>(state, sections, "instances")?;
    restore::<jaco_model::entity::Rollout>(state, sections, "rollouts")?;
    for line in lines::<ServiceLine<u32>>(sections, "counters")? {
        state.put_counter((line.deployment, line.service), line.value);
    }
    for line in lines::<ServiceLine<Generation>>(sections, "floors")? {
        state.raise_floor((line.deployment, line.service), line.value);
    }
    restore::<jaco_model::entity::Volume>(state, sections, "volumes")?;
    restore::<crate::RequestRecord>(state, sections, "requests")?;
    restore::<crate::AuditLine>(state, sections, "audit")
}
