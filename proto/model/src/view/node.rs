//! The settings of a node or the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Response to `cluster get` and `cluster set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsView {
    /// Settings by key.
    pub settings: BTreeMap<String, SettingView>,
}

/// A setting that can be set cluster-wide.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingView {
    /// The value in configuration file syntax.
    pub value: String,
    /// `cluster`, or the source within the responding node's own configuration.
    pub source: String,
    /// True if a new value takes effect only when the daemon restarts.
    pub at_restart: bool,
}
