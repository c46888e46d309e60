//! Ships the write-ahead log of PostgreSQL between the points of a standby (ADR 0073).
//!
//! A [`Sender`] reads the log of one run of the server through a [`Source`]. A [`Store`] keeps its
//! messages beside the copy, and lays the pages into `pg_wal` at a promotion. The server then performs
//! its ordinary crash recovery. Any doubt ends the log, which only loses time.
//!
//! [`memory`] has a model of a server, and [`Sender`] states the order of the calls.

#![forbid(unsafe_code)]

mod archive;
mod chain;
mod control;
mod files;
mod fingerprint;
mod first_start;
mod geometry;
mod layout;
pub mod memory;
mod message;
mod obstacle;
pub mod protocol;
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
mod write_wal;

pub use files::{Pieces, Source};
pub use fingerprint::fingerprint;
pub use first_start::{prepare_base_backup, remove_sync_setting};
pub use geometry::segment_names;
pub use layout::{Layout, Mount};
pub use obstacle::Obstacle;
pub use sender::{BATCH_INTERVAL, Batch, Sender};
pub use store::Store;
pub use stream::{
    Received, StreamFiles, StreamStore, StreamedPoint, StreamedWal, Watermark, WrittenWal,
    encode_frame,
};
pub use sync_setting::without_sync_setting;
pub use timeline::request_new_timeline;
