//! Deployments: apply, rollback, scale, stop and delete, the wait for them, and their files,
//! images, secrets and configs.

pub(crate) mod apply;
mod changes;
mod content;
mod delete;
pub(crate) mod deployments;
pub(crate) mod files;
mod images;
mod progress;
mod registries;
pub(crate) mod replicas;
mod rollback;
mod secrets_configs;
mod stop;
mod wait;
