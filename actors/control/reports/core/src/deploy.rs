//! The reports about deployments, their replicas and their resources.

pub(crate) mod converged;
pub(crate) mod deleted;
pub(crate) mod goal;
pub(crate) mod replicas;
