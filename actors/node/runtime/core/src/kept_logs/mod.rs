//! The logs of removed containers: a node's record of each, and their retention (ADR 0104).

mod record;
mod retention;

pub use record::{Gap, GapCause, KeptLog, KeptRun, Part, Span};
pub use retention::{Change, disk_shortfall, is_time_to_pack, retain};
