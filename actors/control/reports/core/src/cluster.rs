//! The reports about nodes, settings, keys and recovery.

pub(crate) mod nodes;
pub(crate) mod status;
