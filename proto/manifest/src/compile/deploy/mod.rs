//! A service and its container: keys, builds, resources, placement, dependencies, health checks,
//! secrets and configs. `service` decodes a draft, and `resolve_service` makes it a spec.

pub(crate) mod build;
mod build_inputs;
pub(crate) mod build_plan;
pub(crate) mod constraints;
pub(crate) mod container;
pub(crate) mod dependency_graph;
mod depends_on;
pub(crate) mod deploy_section;
mod healthcheck;
mod probe;
pub(crate) mod probe_host;
pub(crate) mod resolve_service;
mod resources;
pub(crate) mod secrets_configs;
pub(crate) mod service;
pub(crate) mod service_index;
pub(crate) mod service_keys;
pub(crate) mod service_options;
pub(crate) mod templates;
