//! Loads the configuration together with this node's copy of the cluster's settings.
//!
//! The settings are stored in the replicated state. Each node caches them in a file, because it
//! needs them before it has replayed its log.

pub(crate) use jaco_config::*;

use super::node_files::{SETTINGS, node_dir};
use jaco_kit::write_atomic;
use jaco_model::view::SettingsView;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// This node's copy of the cluster's settings.
pub(crate) struct SettingsFile(PathBuf);

impl SettingsFile {
    pub(crate) fn of(data_dir: &Path) -> SettingsFile {
        SettingsFile(node_dir(data_dir).join(SETTINGS))
    }

    /// Reads the cached settings. A missing or corrupt file counts as empty.
    pub(crate) fn read(&self) -> Settings {
        let bytes = std::fs::read(&self.0).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Stores the settings for the next start. A failure is only logged.
    pub(crate) fn write(&self, settings: &Settings) {
        let bytes = serde_json::to_vec_pretty(settings).unwrap_or_default();
        if let Err(error) = write_atomic(&self.0, &bytes) {
            tracing::warn!(path = %self.0.display(), %error, "cannot store the cluster's settings");
        }
    }
}

/// Loads the configuration, including the cluster settings cached in the data directory.
///
/// # Errors
/// Returns all errors, one line each: `file:line:column: path: message`.
pub(crate) fn load(
    file: Option<&Path>,
    variables: &BTreeMap<String, String>,
) -> Result<Loaded, Vec<String>> {
    // The first pass finds the data directory, which holds the cached settings.
    let loaded = load_with(file, variables, &Settings::new())?;
    let settings = SettingsFile::of(&loaded.config.data_dir).read();
    if settings.is_empty() { Ok(loaded) } else { load_with(file, variables, &settings) }
}

/// Returns the effective values on this node. Cluster settings override the file.
pub(crate) fn view(file: Option<&Path>, settings: &Settings) -> Result<SettingsView, Fault> {
    let loaded = load_with(file, &super::variables(), settings).map_err(|faults| {
        Fault::new(ErrorCode::ValidationFailed, faults.join("; ")).with("field", "jacod.yaml")
    })?;
    Ok(loaded.into_settings_view())
}
