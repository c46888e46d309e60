//! Snapshot format 2 (read-only): adds tombstones and join tokens.

use super::lines::{read_state, restore};
use super::{Section, SnapshotError, v1};
use crate::State;
use jaco_model::entity::{JoinToken, Tombstone};

pub(super) const FORMAT: u32 = 2;

pub(super) const TOMBSTONES: &str = "tombstones";
pub(super) const JOIN_TOKENS: &str = "join_tokens";

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    v1::NAMES.into_iter().chain([TOMBSTONES, JOIN_TOKENS])
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    read_state(sections, names(), read_into)
}

/// Reads the sections of this format. Later formats reuse this.
pub(super) fn read_into(state: &mut State, sections: &[Section]) -> Result<(), SnapshotError> {
    v1::read_into(state, sections)?;
    restore::<Tombstone>(state, sections, TOMBSTONES)?;
    restore::<JoinToken>(state, sections, JOIN_TOKENS)
}
