//! The queries about nodes, settings, keys and recovery.

pub(crate) mod broken_paths;
pub(crate) mod drain;
pub(crate) mod fitness;
pub(crate) mod log_driver;
pub(crate) mod quorum;
pub(crate) mod recovery;
pub(crate) mod secrets;
