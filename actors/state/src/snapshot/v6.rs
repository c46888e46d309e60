//! Snapshot format 6: adds slot addresses.

use super::lines::{HEADER, Header, check_names, entities, restore, section};
use super::{Section, SnapshotError, v5};
use crate::State;
use jaco_model::entity::SlotAddress;

pub(super) const FORMAT: u32 = 6;

const SLOT_ADDRESSES: &str = "slot_addresses";

pub(super) fn write(state: &State) -> Vec<Section> {
    let mut sections = v5::write(state);
    sections[0] = section(HEADER, [Header { format: FORMAT, applied_index: state.applied_index }]);
    sections.push(entities(SLOT_ADDRESSES, &state.slot_addresses));
    sections
}

pub(super) fn read(sections: &[Section]) -> Result<State, SnapshotError> {
    check_names(sections, &v5::names().chain([SLOT_ADDRESSES]).collect::<Vec<_>>())?;
    let mut state = State::default();
    v5::read_into(&mut state, sections)?;
    restore::<SlotAddress>(&mut state, sections, SLOT_ADDRESSES)?;
    Ok(state)
}
