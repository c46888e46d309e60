//! Tests of nodes, settings and the cluster's clock.

mod clock;
mod defects;
pub(crate) mod incidents;
pub(crate) mod members;
mod settings;
