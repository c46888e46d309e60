//! The refresh: sends the changed blocks of directories to their copies on another node (ADR 0069).
//!
//! Moves and standbys both use it. Like rsync, it skips files whose metadata is unchanged, and
//! compares the others by the hashes of their blocks.
//!
//! | term | meaning |
//! |---|---|
//! | part | one volume or bind mount of the services whose data is copied together |
//! | [`Listing`] | the entries of all parts, each with a [`Stamp`] that reveals changes |
//! | index | the entries and block hashes of the volume copies, which both sides hold |
//! | live pass | a transfer while the files change, which leaves the copies inconsistent |
//! | recovery point | a transfer of a consistent state of the files, which the copies take atomically |
//! | journal | the file in which the receiver collects a recovery point before it applies any of it |
//!
//! A [`Receiver`] starts each pass, and a [`Sender`] answers. They exchange messages over a [`Pipe`],
//! and reach their disks only through [`Files`] and [`Destination`]. After an error, a new pair
//! resumes from what has arrived. [`memory::pass`] shows the order of the calls.
//!
//! For a standby the source starts each refresh. A [`SourceSide`] and a [`StandbySide`] wrap the two,
//! as in [`memory::Standby`].
//!
//! Backups have another engine, and share only the [`ShortPause`].

#![forbid(unsafe_code)]

mod blocks;
mod change;
mod clone;
mod database;
mod database_stamps;
mod files;
mod history;
mod index;
mod listing;
pub mod memory;
mod message;
mod path;
mod plan;
mod reading;
mod receiver;
mod record;
mod sender;
mod short_pause;
mod standby;
mod survey;
#[cfg(test)]
mod tests;
mod work;
mod working_set;

pub use blocks::BLOCK_BYTES;
pub use change::{Change, Kind, Metadata, Xattr};
pub use clone::clone_files;
pub use database::{Database, Selection, data_directory_of, read_untorn};
pub use database_stamps::DatabaseStamps;
pub use files::{Destination, Files, OpenFile, Pipe, WorkFile};
pub use history::{History, HistoryFiles, RootId};
pub use listing::{DATA_BYTES_MAX, FILES_MAX, Listed, Listing, Stamp, check_limits, largest_entry};
pub use message::MESSAGE_BYTES_MAX;
pub use path::EntryPath;
pub use receiver::{Passed, Receiver};
pub use sender::{Demand, Sender};
pub use short_pause::{ALL_FILES, ShortPause, files_to_watch};
pub use standby::{
    Attempt, Comparison, Effort, Inheritance, Ledger, ListingCost, Need, Pace, PausedPoint, Point,
    QuiescentPoint, Rehearsal, Scope, Seal, SourceSide, SpooledPoint, StandbySide, Step, Timing,
    UnlabelledBackup, VerifiedPoint, delay_after,
};
pub use working_set::{Entry, WorkingSet};
