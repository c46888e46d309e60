//! The verbs for work that ends: commands in containers, runs and schedules.

pub(crate) mod cron;
pub(crate) mod exec;
pub(crate) mod job;
pub(crate) mod run;
