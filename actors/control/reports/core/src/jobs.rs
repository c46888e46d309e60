//! The reports about jobs, runs and schedules.

pub(crate) mod job_notices;
pub(crate) mod schedules;
