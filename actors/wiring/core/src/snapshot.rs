//! Encodes the state as a snapshot file and decodes it.

use crate::step::Error;
use jaco_raft_core::{Members, Position, SnapshotFile, SnapshotMeta};
use jaco_state::State;
use jaco_wire::{Section, SnapshotHeader, decode_snapshot, encode_snapshot};

/// Encodes the state as a snapshot file.
///
/// # Errors
/// If a section is too large for the format.
pub fn encode_state(
    state: &State,
    at: Position,
    members: &Members,
) -> Result<Vec<u8>, jaco_wire::Error> {
    let cluster = state.cluster.as_ref();
    let header = SnapshotHeader {
        feature_level: cluster.map_or(1, |cluster| cluster.feature_level),
        cluster_id: cluster.and_then(|cluster| cluster.cluster_id.to_bytes()).unwrap_or_default(),
        epoch: cluster.map_or(1, |cluster| cluster.epoch),
        index: at.index,
        term: at.term,
        voters: members.voters.clone(),
        learners: members.learners.clone(),
        state_hash: state.hash(),
    };
    encode_snapshot(&header, &sections(state))
}

/// Builds the snapshot with which a lineage begins. It has one voter, and lies at the applied index.
///
/// # Errors
/// As [`encode_state`].
pub fn first_snapshot(state: &State, term: u64, raft_id: u64) -> Result<SnapshotFile, Error> {
    let at = Position { index: state.applied_index, term };
    let members = Members { voters: vec![raft_id], learners: Vec::new() };
    let data = encode_state(state, at, &members);
    let data = data.map_err(|source| Error::Decode { index: at.index, source })?;
    Ok(SnapshotFile { meta: SnapshotMeta { at, members }, data: data.into() })
}

/// Converts the state to snapshot sections.
fn sections(state: &State) -> Vec<Section> {
    let sections = state.to_sections().into_iter();
    sections
        .map(|section| Section { name: section.name, count: section.count, body: section.bytes })
        .collect()
}

/// Decodes the state from a snapshot file.
///
/// # Errors
/// If the file is corrupt or has an unknown format.
pub fn decode_state(index: u64, bytes: &[u8]) -> Result<State, Error> {
    let snapshot = decode_snapshot(bytes).map_err(|source| Error::Decode { index, source })?;
    let sections = snapshot.sections.into_iter().map(|section| jaco_state::Section {
        name: section.name,
        count: section.count,
        bytes: section.body,
    });
    State::from_sections(&sections.collect::<Vec<_>>())
        .map_err(|source| Error::Snapshot { index, source })
}
