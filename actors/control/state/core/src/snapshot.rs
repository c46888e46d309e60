//! Encodes the state as named sections of JSON Lines, and decodes it.
//!
//! The formats differ only in their sections, which the list in `entities` gives. Formats 1 to 7
//! have a fixed set each. Format 8 has those that are not empty, so a new type of entity needs no
//! new format. Each format has a golden file in `testdata/`. Files, checksums and transfer are
//! handled by other crates.

use crate::State;
use crate::apply::replay;
use crate::entities::TABLES;
use jaco_codec::{Json, impl_json};
use serde::{Deserialize, Serialize};

/// The format of the first release. Older ones are only read.
const OLDEST_WRITTEN: u32 = 5;
/// The format that omits empty sections.
const SPARSE: u32 = 8;

/// The first section.
const HEADER: &str = "state";
/// The second section, with at most one line.
const CLUSTER: &str = "cluster";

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
    #[error("snapshot format {0} is unknown; this version reads 1 to {SPARSE}")]
    UnknownVersion(u32),
    #[error("snapshot has no section {0}")]
    MissingSection(&'static str),
    #[error("snapshot has an unknown section {0}")]
    UnknownSection(String),
    /// The number of lines differs from the section's `count`.
    #[error("section {section} has {found} lines instead of {expected}")]
    Count { section: String, expected: u64, found: u64 },
    /// A line cannot be parsed as an entity of its section.
    #[error("line {line} of section {section} is unreadable")]
    Line {
        section: String,
        /// Line number, starting at 1.
        line: u64,
        #[source]
        source: serde_json::Error,
    },
}

/// The only line of the first section.
#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    applied_index: u64,
}

/// The part of the header that every format has, including future ones.
#[derive(Serialize, Deserialize)]
struct Versioned {
    format: u32,
}

impl_json!(Header, Versioned);

impl State {
    /// Encodes the state. Below feature level 6 it uses the oldest format that can hold the state,
    /// as the releases of those levels did. Equal states produce equal bytes.
    pub fn to_sections(&self) -> Vec<Section> {
        let tables = TABLES.iter().map(|table| (table.since, (table.write)(self, table.section)));
        let tables: Vec<_> = tables.collect();
        let oldest = if self.predates(replay::SPARSE_SNAPSHOTS) { OLDEST_WRITTEN } else { SPARSE };
        let used = tables.iter().filter(|(_, section)| section.count > 0).map(|(since, _)| *since);
        let format = used.fold(oldest, u32::max);
        let header = Header { format, applied_index: self.applied_index };
        let first =
            [Section::encode(HEADER, [&header]), Section::encode(CLUSTER, self.cluster.as_deref())];
        let kept = tables
            .into_iter()
            .filter(|(since, section)| section.count > 0 || is_required(*since, format));
        first.into_iter().chain(kept.map(|(_, section)| section)).collect()
    }

    /// Decodes sections written by [`State::to_sections`] of this or an earlier version.
    pub fn from_sections(sections: &[Section]) -> Result<State, SnapshotError> {
        let find = |name: &'static str| {
            let section = sections.iter().find(|section| section.name == name);
            section.ok_or(SnapshotError::MissingSection(name))
        };
        let format = find(HEADER)?.header::<Versioned>()?.format;
        if !(1..=SPARSE).contains(&format) {
            return Err(SnapshotError::UnknownVersion(format));
        }
        let tables = || TABLES.iter().filter(|table| table.since <= format);
        let is_known = |name: &str| {
            name == HEADER || name == CLUSTER || tables().any(|table| table.section == name)
        };
        if let Some(unknown) = sections.iter().find(|section| !is_known(&section.name)) {
            return Err(SnapshotError::UnknownSection(unknown.name.clone()));
        }
        let applied_index = find(HEADER)?.header::<Header>()?.applied_index;
        let mut state = State { applied_index, ..State::default() };
        for cluster in find(CLUSTER)?.decode()? {
            state.put_cluster(cluster);
        }
        for table in tables() {
            match find(table.section) {
                Ok(section) => (table.read)(&mut state, section)?,
                Err(missing) if is_required(table.since, format) => return Err(missing),
                Err(_) => {}
            }
        }
        // `upgraded_since` is not part of the snapshot.
        state.update_upgraded_since();
        Ok(state)
    }
}

/// Returns true if `format` has the section that was added in format `since`, even if it is empty.
const fn is_required(since: u32, format: u32) -> bool {
    since <= format && format < SPARSE
}

impl Section {
    pub(crate) fn encode<'a, T: Json + 'a>(
        name: &str,
        values: impl IntoIterator<Item = &'a T>,
    ) -> Section {
        let mut section = Section { name: name.to_owned(), count: 0, bytes: Vec::new() };
        for value in values {
            section.bytes.extend(value.to_json());
            section.bytes.push(b'\n');
            section.count += 1;
        }
        section
    }

    pub(crate) fn decode<T: Json>(&self) -> Result<Vec<T>, SnapshotError> {
        let section = || self.name.clone();
        let mut values = Vec::new();
        for (text, line) in self.bytes.split_inclusive(|byte| *byte == b'\n').zip(1..) {
            let unreadable = |source| SnapshotError::Line { section: section(), line, source };
            values.push(T::from_json(text).map_err(unreadable)?);
        }
        let found = values.len() as u64;
        if found != self.count {
            return Err(SnapshotError::Count { section: section(), expected: self.count, found });
        }
        Ok(values)
    }

    fn header<T: Json>(&self) -> Result<T, SnapshotError> {
        self.decode()?.into_iter().next().ok_or(SnapshotError::MissingSection(HEADER))
    }
}
