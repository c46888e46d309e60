//! The rules of every wait: its pauses, its deadline, an outage of the server, and Ctrl-C.
//!
//! A verb says what it waits for, and a [`Waiter`] decides when to look again and when to give up.
//! `cargo xtask tidy` refuses a sleep in a verb, and `tests` has the table of the verbs that wait.
//!
//! The other files have the waits that several verbs share: for rollouts, runs, operations on
//! volumes, moves, upgrades of data and the entry.

pub(crate) mod entry;
pub(crate) mod failed_revision;
mod interrupt;
pub(crate) mod moves;
pub(crate) mod operations;
mod outage;
mod pace;
pub(crate) mod progress;
pub(crate) mod runs;
#[cfg(test)]
mod tests;
pub(crate) mod upgrades;
mod waiter;

pub(crate) use interrupt::{canceled, or_leave};
pub(crate) use outage::{is_away, passing};
pub use pace::Pace;
pub use waiter::Waiter;
pub(crate) use waiter::within;
