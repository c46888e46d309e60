//! The binaries of JACO and of the probe: their builds, and earlier releases.

pub(crate) mod artifacts;
pub(crate) mod build_paths;
pub(crate) mod dev_build;
pub(crate) mod release;
