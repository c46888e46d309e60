//! The queries about deployments, their replicas and their resources.

pub(crate) mod blockers;
pub(crate) mod content;
pub(crate) mod given_up;
pub(crate) mod same_program;
pub(crate) mod services;
pub(crate) mod serving;
