//! Tests of jobs, runs, schedules and sessions.

pub(crate) mod run_logs;
pub(crate) mod runs;
pub(crate) mod schedules;
mod sessions;
mod views;
