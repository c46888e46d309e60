//! Ships PostgreSQL's write-ahead log (WAL) to a standby, and writes it into `pg_wal` at a promotion.
//!
//! No server runs on a standby. It has a **volume copy** of the primary's files at one **recovery
//! point** (see `jaco-standby`), and would lack every later commit. So it also stores the WAL since
//! that point, in files beside the copy. The promoted server replays it in its ordinary recovery.
//!
//! | | without `sync` (ADR 0073) | with `sync` (ADR 0100) |
//! |---|---|---|
//! | the recovery point is | crash-consistent, with its own `pg_wal` | a base backup |
//! | the WAL comes from | the segment files, through a [`Sender`] | the replication [`protocol`] |
//! | it travels as | one [`Batch`] each second | a stream, for which commits wait |
//! | the standby keeps it in | a [`Store`] | a [`StreamStore`] |
//!
//! A **run** of a server lasts from its start until it exits or its tablespaces change. A recovery
//! point is only continued by gapless WAL of the same run: between two runs, the files may have
//! changed in ways that the WAL does not record, as with `wal_level = minimal`.
//!
//! If a validation fails, WAL shipping stops until the next recovery point. The standby stays
//! consistent, but lacks later commits.
//!
//! A frequent backup continues the one before by the same rules, through a [`WalCopy`] (ADR 0108).
//! Only the search for the cut of a restore parses WAL records. All else reads just page headers.
//!
//! [`memory`] has a model of a server.

#![forbid(unsafe_code)]

mod archive;
mod chain;
mod control;
mod cut;
mod files;
mod fingerprint;
mod first_start;
mod geometry;
mod layout;
pub mod memory;
mod message;
mod obstacle;
pub mod protocol;
mod records;
mod recovery;
mod sender;
mod settings;
mod store;
mod stream;
pub mod sync_setting;
mod tail;
#[cfg(test)]
mod tests;
mod timeline;
mod wal_copy;
mod write_wal;

pub use cut::{CutSearch, check_cut, find_cut};
pub use files::{Pieces, Source};
pub use fingerprint::fingerprint;
pub use first_start::{prepare_base_backup, remove_sync_setting};
pub use geometry::segment_names;
pub use layout::{Layout, Mount};
pub use obstacle::Obstacle;
pub use records::Segments;
pub use sender::{BATCH_INTERVAL, Batch, Sender};
pub use store::Store;
pub use stream::{
    Received, StreamFiles, StreamStore, StreamedPoint, StreamedWal, Watermark, WrittenWal,
    encode_frame,
};
pub use sync_setting::without_sync_setting;
pub use timeline::{request_new_timeline, request_timeline_after};
pub use wal_copy::{Spool, SpooledSegment, WalCopy, WalSpan};
