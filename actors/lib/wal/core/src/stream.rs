//! Stores the WAL that is streamed to a standby with `sync`, and adds it to a base backup (ADR 0100).
//!
//! The standby's confirmation lets commits return on the primary. Confirmed WAL must therefore
//! survive a power cut, and a promotion must notice if any is missing.
//!
//! 1. [`StreamStore`] appends the frames to numbered files with checksums, called **pieces**.
//! 2. It syncs them, writes their end LSN to the [`Watermark`], and only then confirms that LSN.
//! 3. At a promotion, [`StreamedWal`] writes the segments into `pg_wal`. It reports WAL that ends
//!    before the watermark as incomplete, which rules out an automatic failover.
//!
//! A **span** is the gapless WAL of consecutive pieces. A base backup uses the span of its run that
//! covers its start and end LSNs, so the two need not be written atomically.

mod frame;
mod point;
mod sectors;
mod span;
mod store;
mod wal;
mod watermark;
mod write_wal;

pub use frame::encode_frame;
pub use point::StreamedPoint;
pub(crate) use sectors::SECTOR_BYTES;
pub use store::{Received, StreamStore};
pub use wal::{StreamedWal, WrittenWal};
pub use watermark::Watermark;

use jaco_model::Fault;

/// The files in which a standby keeps the streamed WAL.
pub trait StreamFiles {
    /// Returns the numbers of all pieces, in any order.
    fn numbers(&self) -> Result<Vec<u64>, Fault>;

    /// Returns a whole piece, which may end with zeros. An absent one is empty.
    fn read(&self, number: u64) -> Result<Vec<u8>, Fault>;

    /// Creates a piece without records, whose name is durable.
    fn create(&mut self, number: u64) -> Result<(), Fault>;

    /// Adds sectors to the piece that was created last.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault>;

    /// Makes the contents of a piece durable.
    fn sync(&mut self, number: u64) -> Result<(), Fault>;

    fn remove(&mut self, number: u64) -> Result<(), Fault>;

    /// Fails with `no_space` unless the WAL may grow by this much.
    fn check_room(&mut self, bytes: u64) -> Result<(), Fault>;

    /// Returns no bytes if the [`Watermark`] is absent.
    fn read_watermark(&self) -> Result<Vec<u8>, Fault>;

    /// Overwrites the watermark, which has a fixed length below that of a sector.
    fn write_watermark(&mut self, bytes: &[u8]) -> Result<(), Fault>;

    fn sync_watermark(&mut self) -> Result<(), Fault>;
}
