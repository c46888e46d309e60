//! Loads the configuration together with this node's copy of the cluster's settings.
//!
//! The settings are stored in the replicated state. Each node caches them in a file, because it
//! needs them before it has replayed its log.

pub(crate) mod files;
mod review;

pub use jaco_config::*;
pub use review::{invalid_values, unusable_files};

use jaco_endpoints::view::SettingsView;
use jaco_membership::NodeDir;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::path::Path;

/// Loads the configuration, including the cluster settings cached in the data directory.
///
/// # Errors
/// Returns all errors, one line each: `file:line:column: path: message`.
pub fn load(
    file: Option<&Path>,
    variables: &BTreeMap<String, String>,
) -> Result<Loaded, Vec<String>> {
    // The first pass finds the data directory, which holds the cached settings.
    let loaded = load_with(file, variables, &Settings::new())?;
    let settings = NodeDir::of(&loaded.config.data_dir).settings();
    if settings.is_empty() { Ok(loaded) } else { load_with(file, variables, &settings) }
}

/// Returns true if this node's own file or environment turns the dashboard off. That value applies
/// again when the cluster's setting is removed.
pub(crate) fn disables_dashboard(file: Option<&Path>) -> bool {
    let own = load_with(file, &super::variables(), &Settings::new());
    own.is_ok_and(|loaded| !loaded.config.dashboard.enabled)
}

/// Returns the effective values on this node. Cluster settings override the file.
pub(crate) fn view(file: Option<&Path>, settings: &Settings) -> Result<SettingsView, Fault> {
    let loaded = load_with(file, &super::variables(), settings).map_err(|faults| {
        Fault::new(ErrorCode::ValidationFailed, faults.join("; ")).with("field", "jacod.yaml")
    })?;
    Ok(loaded.into_settings_view(settings))
}
