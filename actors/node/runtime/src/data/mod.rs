//! Volumes and mounts, and the containers that write to them.

pub(crate) mod copies;
mod file_systems;
mod fstab;
pub(crate) mod host_paths;
pub(crate) mod left_volumes;
pub(crate) mod mount_points;
pub(crate) mod mount_table;
mod prune_guard;
pub(crate) mod replaced_mounts;
pub(crate) mod retired_volumes;
mod writers;
