//! Encodes the state as named sections of bytes, and decodes it.
//!
//! Each format version has its own module and a golden file in `testdata/`, and never changes once
//! released. Older formats stay readable; unknown ones are rejected. Files, checksums and transfer
//! are handled by other crates.

mod lines;
mod v1;
mod v2;
mod v3;
mod v4;
mod v5;
mod v6;
mod v7;

use crate::State;

/// One part of a snapshot: the entities of one type, one JSON value per line, in key order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The entity type, such as `nodes`. The first section is `state`.
    pub name: String,
    /// Number of lines in `bytes`.
    pub count: u64,
    /// UTF-8; every line ends with a newline.
    pub bytes: Vec<u8>,
}

/// An error while decoding a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The snapshot was written by a newer version or by another program.
    #[error("snapshot format {0} is unknown; this version reads 1 to 7")]
    UnknownVersion(u32),
    /// A required section is missing or out of order.
    #[error("snapshot has no section {0}")]
    MissingSection(&'static str),
    #[error("snapshot has an unknown section {0}")]
    UnknownSection(String),
    /// The number of lines differs from the section's `count`.
    #[error("section {section} has {found} lines instead of {expected}")]
    Count { section: &'static str, expected: u64, found: u64 },
    /// A line cannot be parsed as an entity of its section.
    #[error("line {line} of section {section} is unreadable")]
    Line {
        section: &'static str,
        /// Line number, starting at 1.
        line: u64,
        #[source]
        source: serde_json::Error,
    },
}

impl State {
    /// Encodes the state in the oldest format that can hold it, so that older nodes can read it.
    /// Equal states produce equal bytes.
    pub fn to_sections(&self) -> Vec<Section> {
        if v7::is_needed(self) {
            v7::write(self)
        } else if self.slot_addresses.is_empty() {
            v5::write(self)
        } else {
            v6::write(self)
        }
    }

    /// Decodes sections written by [`State::to_sections`] of this or an earlier version.
    pub fn from_sections(sections: &[Section]) -> Result<State, SnapshotError> {
        let mut state = match lines::format(sections)? {
            v1::FORMAT => v1::read(sections),
            v2::FORMAT => v2::read(sections),
            v3::FORMAT => v3::read(sections),
            v4::FORMAT => v4::read(sections),
            v5::FORMAT => v5::read(sections),
            v6::FORMAT => v6::read(sections),
            v7::FORMAT => v7::read(sections),
            other => Err(SnapshotError::UnknownVersion(other)),
        }?;
        // `upgraded_since` is not part of the snapshot.
        state.update_upgraded_since();
        Ok(state)
    }
}
