//! Work that ends: runs, schedules, and sessions with containers.

pub(crate) mod runs;
pub(crate) mod schedules;
pub(crate) mod sessions;
