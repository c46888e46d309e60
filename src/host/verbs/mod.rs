//! The verbs that act on this machine instead of calling the API.

pub(super) mod configuration;
pub(super) mod daemon;
pub(super) mod install;
pub(super) mod node_check;
pub(super) mod restore;
pub(super) mod self_upgrade;
pub(super) mod up;
