//! [`StreamedPoint`]: the name by which the seal of a base backup refers to its WAL.

use crate::Layout;
use crate::layout::Owner;
use jaco_refresh::EntryPath;
use serde::{Deserialize, Serialize};

/// The WAL that a base backup needs, and its place in the copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamedPoint {
    /// As in [`jaco_wire::agent::ServerRun::id`].
    pub run: u64,
    /// The LSN at which a recovery starts.
    pub start: u64,
    /// The server refuses to start without the WAL before this LSN.
    pub end: u64,
    /// The part and the relative path of the data directory.
    data: (u16, Vec<u8>),
    /// The same for `pg_wal`.
    #[serde(rename = "log")]
    pub(super) wal: (u16, Vec<u8>),
    pub(super) owner: Owner,
}

impl StreamedPoint {
    pub fn new(run: u64, start: u64, end: u64, layout: &Layout) -> StreamedPoint {
        let stored = |path: &EntryPath| (path.part() as u16, path.relative());
        let Layout { data, wal, owner, .. } = layout;
        StreamedPoint { run, start, end, data: stored(data), wal: stored(wal), owner: *owner }
    }

    /// Returns the text for [`jaco_refresh::Seal::wal_name`].
    pub fn name(&self) -> String {
        serde_json::to_string(self).expect("it consists of numbers")
    }

    /// Returns `None` for the name of WAL that is shipped in batches.
    pub fn parse(name: &str) -> Option<StreamedPoint> {
        serde_json::from_str(name).ok()
    }

    pub(crate) fn data_directory(&self) -> Option<EntryPath> {
        EntryPath::new(self.data.0, &self.data.1)
    }

    pub(super) fn wal_directory(&self) -> Option<EntryPath> {
        EntryPath::new(self.wal.0, &self.wal.1)
    }
}
