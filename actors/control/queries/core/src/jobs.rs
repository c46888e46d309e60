//! The queries about jobs, runs and schedules.

pub(crate) mod progress;
