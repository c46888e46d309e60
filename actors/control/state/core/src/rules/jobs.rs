//! The rules for jobs, runs and schedules.

pub(crate) mod finished;
pub(crate) mod job;
pub(crate) mod repeated_jobs;
pub(crate) mod runs;
pub(crate) mod schedules;
