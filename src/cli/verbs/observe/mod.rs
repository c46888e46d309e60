//! The verbs that show and explain the cluster across all topics, and the test of alerts.

pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod get;
pub(crate) mod inspect;
pub(crate) mod logs;
pub(crate) mod notify;
pub(crate) mod ps;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod survival;
pub(crate) mod ui;
pub(crate) mod why;
mod why_disk;
