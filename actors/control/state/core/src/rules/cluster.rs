//! The rules for nodes, settings, keys and recovery.

pub(crate) mod cluster_backup;
pub(crate) mod feature_level;
pub(crate) mod fitness;
pub(crate) mod recovery;
pub(crate) mod rekey;
pub(crate) mod secret_settings;
pub(crate) mod work;
