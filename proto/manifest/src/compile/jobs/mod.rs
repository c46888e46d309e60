//! Work that ends: jobs, schedules, and the services that only `jaco run` starts.

pub(crate) mod disabled;
pub(crate) mod job;
pub(crate) mod schedule;
mod schedule_labels;
