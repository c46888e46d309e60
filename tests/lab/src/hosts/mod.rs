//! A host with its disks, engine and daemon, and their faults.

mod bare;
pub(crate) mod container_process;
pub(crate) mod daemon;
mod debian_server;
pub(crate) mod disk;
pub(crate) mod engine;
pub(crate) mod engine_api;
pub(crate) mod engine_release;
pub(crate) mod fd_store;
pub(crate) mod file_system;
pub(crate) mod host;
mod proxies;
mod reboot;
pub(crate) mod service_user;
pub(crate) mod ssh;
pub(crate) mod system_disk;
pub(crate) mod user_namespace;
