//! The steps of the phases.

mod provisioning;
pub(crate) mod stopping;
