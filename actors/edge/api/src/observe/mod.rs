//! Views across all topics: status, problems and advice, events, logs, metrics and use, the
//! dashboard, and the test of alerts.

mod advice;
pub(crate) mod dashboard;
mod disk;
mod events;
pub(crate) mod logs;
pub(crate) mod metrics;
mod notify;
pub(crate) mod overview;
mod problems;
mod stats;
mod status;
pub(crate) mod survival;
mod usage;
mod why;
