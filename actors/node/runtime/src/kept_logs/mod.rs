//! The logs of removed containers, as compressed files on their node (ADR 0104).
//!
//! | step | file | when |
//! |---|---|---|
//! | copy the engine's log as it is | `save`, `source` | before the container's removal |
//! | turn the copy into compressed parts | `pack`, `part` | after the rollout, or for a reader |
//! | select lines | `read`, `filter` | for `jaco logs` |
//! | remove what the core's retention names | `sweep` | every few seconds |
//! | remove all | `owner` | when the node leaves its cluster, or starts in another |

mod directory;
mod filter;
mod owner;
mod pack;
mod part;
mod read;
mod save;
mod source;
mod store;
mod sweep;
#[cfg(test)]
mod tests;

pub use filter::LineFilter;
pub use owner::{claim_logs, remove_logs};
pub use part::format_time;
pub use read::KeptStream;
pub(crate) use save::keep_container_log;
pub use store::LogStore;
