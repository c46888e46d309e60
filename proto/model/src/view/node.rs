//! The settings of a node or the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Response to `cluster get` and `cluster set`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsView {
    /// Settings by key.
    pub settings: BTreeMap<String, SettingView>,
    /// Consequences of the change, or the secret settings that the responding node cannot open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A setting that can be set cluster-wide.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingView {
    /// The value in configuration file syntax. A secret setting has only its type here.
    pub value: String,
    /// `cluster`, or the source within the responding node's own configuration.
    pub source: String,
    /// True if a new value takes effect only when the daemon restarts.
    pub at_restart: bool,
    /// The time at which a secret setting of the cluster was last changed, as RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<String>,
}

impl SettingView {
    /// Describes a setting that needs no restart.
    pub fn live(value: impl Into<String>, source: &str) -> SettingView {
        SettingView { value: value.into(), source: source.to_owned(), ..SettingView::default() }
    }
}
