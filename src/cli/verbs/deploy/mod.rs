//! The verbs that check, apply and change deployments, and those for their images, secrets and
//! configs.

pub(crate) mod apply;
pub(crate) mod config;
pub(crate) mod delete;
pub(crate) mod diff;
pub(crate) mod history;
pub(crate) mod image;
pub(crate) mod plan;
pub(crate) mod registry;
pub(crate) mod restart;
pub(crate) mod rollback;
pub(crate) mod scale;
pub(crate) mod secret;
pub(crate) mod secrets_configs;
pub(crate) mod stop;
pub(crate) mod validate;
pub(crate) mod wait;
