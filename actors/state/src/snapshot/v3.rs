//! Snapshot format 3 (read-only): adds scopes, address blocks and the quarantine.

use super::lines::{read_state, restore};
use super::{Section, SnapshotError, v2};
use crate::State;
use jaco_model::entity::{Block, Quarantine, ScopeRecord};

pub(super) const FORMAT: u32 = 3;

pub(super) const SCOPES: &str = "scopes";
pub(super) const BLOCKS: &str = "blocks";
pub(super) const QUARANTINE: &str = "quarantine";

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    v2::names().chain([SCOPES, BLOCKS, QUARANTINE])
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    read_state(sections, names(), read_into)
}

/// Reads the sections of this format. Later formats reuse this.
pub(super) fn read_into(state: &mut State, sections: &[Section]) -> Result<(), SnapshotError> {
    v2::read_into(state, sections)?;
    restore::<ScopeRecord>(state, sections, SCOPES)?;
    restore::<Block>(state, sections, BLOCKS)?;
    restore::<Quarantine>(state, sections, QUARANTINE)
}
