//! The logs of containers, their state at the start of the daemon, and their use of resources.

pub(crate) mod first_listing;
pub(crate) mod json_log;
pub(crate) mod load_sampler;
mod log_api;
mod log_assembler;
mod log_driver;
pub(crate) mod logs;
pub(crate) mod meters;
pub(crate) mod runs;
pub(crate) mod saved_logs;
pub(crate) mod shortages;
pub(crate) mod usage;
