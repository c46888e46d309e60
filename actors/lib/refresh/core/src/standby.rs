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

mod comparison;
pub(crate) mod ledger;
mod live;
pub(crate) mod note;
mod quiet;
mod rest;
mod source_side;
mod standby_side;

pub use comparison::Comparison;
pub use ledger::{Inheritance, Ledger, Point};
pub use live::{Need, UnlabelledBackup};
pub use note::{Scope, Seal, Timing};
pub use quiet::{Attempt, QuietPoint};
pub use rest::{Effort, ListingCost, Pace, rest_after};
pub use source_side::{Rehearsal, SourceSide};
pub use standby_side::{StandbySide, Step};
