//! The data of services: volumes, mounts and project paths, backups and standbys.

pub(crate) mod backup;
pub(crate) mod backup_checks;
pub(crate) mod binds;
pub(crate) mod capture;
mod deployed_mounts;
mod exclude;
mod file_names;
mod frequent_checks;
pub(crate) mod host_data;
pub(crate) mod mounts;
mod path_advice;
mod path_nodes;
mod path_uses;
mod postgres_checks;
pub(crate) mod project_data;
pub(crate) mod project_paths;
mod project_pins;
pub(crate) mod resolve_mounts;
pub(crate) mod standby;
pub(crate) mod standby_checks;
pub(crate) mod volume_devices;
pub(crate) mod volumes;
