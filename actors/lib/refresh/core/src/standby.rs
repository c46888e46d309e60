//! The refreshes of a standby, each of which the source starts.
//!
//! | the [`SourceSide`] sends | the [`StandbySide`] | and answers |
//! |---|---|---|
//! | `Greeting` | checks the histories | `Ready` |
//! | `Prepare` | examines its copies | its index if needed, and `Ready` |
//! | `Confirm`, `ConfirmMarked` | stores the time | `Ready` |
//! | `Begin`, and a live pass | writes it to copies that are filling | `Ready` |
//! | `Begin`, a pass and its `Seal` | journals and applies the point | `Ready` |
//! | `Abort` | drops the open journal | nothing |
//!
//! [`crate::memory::Standby`] shows the order of the calls.

mod base_backup;
mod comparison;
mod delay;
pub(crate) mod ledger;
pub(crate) mod note;
mod quiescent;
mod source_side;
mod standby_side;

pub use base_backup::{Need, UnlabelledBackup};
pub use comparison::Comparison;
pub use delay::{Effort, ListingCost, Pace, delay_after};
pub use ledger::{Inheritance, Ledger, Point};
pub use note::{Scope, Seal, Timing};
pub use quiescent::{Attempt, QuiescentPoint};
pub use source_side::{Rehearsal, SourceSide};
pub use standby_side::{StandbySide, Step};
