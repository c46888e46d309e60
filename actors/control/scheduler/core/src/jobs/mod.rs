//! Rules for work that ends: the jobs of a revision, runs and schedules.

pub(crate) mod revision_jobs;
pub(crate) mod runs;
pub(crate) mod schedules;
