//! The logs of containers, their activity, and their use of resources.

mod activity;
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
