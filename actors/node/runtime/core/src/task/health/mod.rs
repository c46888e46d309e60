//! The checks of a process.

pub(crate) mod checks;
pub(crate) mod failing_check;
pub(crate) mod port_readiness;
