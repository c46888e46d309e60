//! Tests of the views that show all topics.

mod dashboard;
mod events;
mod health;
mod kept_logs;
mod logs_and_stats;
mod monitoring;
mod overview;
mod survival;
pub(crate) mod usage;
