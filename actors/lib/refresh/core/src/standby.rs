//! The protocol that takes the volume copies of a standby from one recovery point to the next.
//!
//! The source starts each exchange, and `jaco-standby` decides which. Once the copies have a recovery
//! point, they are **whole**, and change only through a journal that has a [`Seal`]. The source sends
//! the seal once it has verified that the point is consistent, and [`ledger`] applies it atomically.
//!
//! | the [`SourceSide`] sends | the [`StandbySide`] | and answers |
//! |---|---|---|
//! | `Greeting` | checks the histories | `Ready` |
//! | `Prepare` | examines its copies | its index if needed, and `Ready` |
//! | `Confirm`, `ConfirmWithCutoff` | stores the time | `Ready` |
//! | `Begin`, and a live pass | writes it to copies that are filling | `Ready` |
//! | `Begin`, a pass and its `Seal` | journals and applies the point | `Ready` |
//! | `Abort` | drops the open journal | nothing |
//!
//! [`crate::memory::Standby`] shows the order of the calls.

mod base_backup;
mod comparison;
mod delay;
mod draft;
pub(crate) mod ledger;
pub(crate) mod note;
mod paused;
mod quiescent;
mod source_side;
mod standby_side;

pub use base_backup::{Need, UnlabelledBackup};
pub use comparison::Comparison;
pub use delay::{Effort, ListingCost, Pace, delay_after};
pub use ledger::{Inheritance, Ledger, Point};
pub use note::{Scope, Seal, Timing};
pub use paused::{PausedPoint, Rehearsal, SpooledPoint, VerifiedPoint};
pub use quiescent::{Attempt, QuiescentPoint};
pub use source_side::SourceSide;
pub use standby_side::{StandbySide, Step};
