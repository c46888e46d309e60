//! Keeps the log that a tap streams, and lays it into a live point (ADR 0100).
//!
//! A **piece** is a file of records with checksums. A **span** is the log of consecutive pieces that
//! has no gap. A point needs the span of its run that covers it, so the two need no common write.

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

/// The files in which a standby keeps a streamed log.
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

    /// Fails with `no_space` unless the log may grow by this much.
    fn check_room(&mut self, bytes: u64) -> Result<(), Fault>;

    /// Returns no bytes if the [`Watermark`] is absent.
    fn read_watermark(&self) -> Result<Vec<u8>, Fault>;

    /// Overwrites the watermark, which has a fixed length below that of a sector.
    fn write_watermark(&mut self, bytes: &[u8]) -> Result<(), Fault>;

    fn sync_watermark(&mut self) -> Result<(), Fault>;
}
