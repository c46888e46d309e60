//! The form in which content is uploaded: archives of project paths, and chunks.
//!
//! The command line and the content store share this crate, so it builds on every Unix.

#![forbid(unsafe_code)]

mod chunks;
mod copies;
mod pack;
mod survey;
mod walk;

pub use chunks::{chunk_id, chunks};
pub use copies::unwanted_copies;
pub use pack::{TOP, pack};
pub use survey::{Survey, survey};
pub use walk::Excludes;
