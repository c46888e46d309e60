//! The rules for deployments, their replicas and their resources.

pub(crate) mod assessment;
pub(crate) mod converged;
pub(crate) mod crashes;
pub(crate) mod deleted;
pub(crate) mod dependency;
pub(crate) mod deployment_status;
pub(crate) mod eligible;
pub(crate) mod file_time;
pub(crate) mod instances;
pub(crate) mod lease;
pub(crate) mod new_code;
pub(crate) mod resource;
pub(crate) mod retired_deployments;
pub(crate) mod retirement;
pub(crate) mod rotation;
pub(crate) mod stopped;
pub(crate) mod way_back;
