//! Tests of the scheduler, which all run in the cluster of `world`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod broken_paths;
mod data;
mod data_model;
mod deploy_backups;
mod displaced;
mod golden;
mod large_deployments;
mod manifests;
mod new_data;
mod project_groups;
mod properties;
mod route_ports;
mod schedules;
mod standbys;
mod undo;
mod used_services;
mod world;
