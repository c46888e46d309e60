//! Cluster-wide settings: the configuration keys that `jaco cluster set` sets for all nodes.
//!
//! They are stored in the replicated state. Each node caches them in a file, because it needs them
//! before it has replayed its log.

use super::keys::{self, KEYS, Key};
use super::sources::load_with;
use super::{Loaded, parse};
use crate::daemon::node_files::{SETTINGS, node_dir};
use jaco_kit::write_atomic;
use jaco_model::suggest::closest;
use jaco_model::view::{SettingView, SettingsView};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Values by key, in their text form.
pub(crate) type Settings = BTreeMap<String, String>;

/// The cluster-wide keys. The flag is true if a change takes effect without a restart.
const CLUSTER_KEYS: [(&str, bool); 15] = [
    ("acme_ca", false),
    ("acme_email", false),
    ("acme_enabled", false),
    ("acme_skip_staging", false),
    ("admission.bind_paths", false),
    ("admission.require_label", false),
    ("auto_feature_level", true),
    ("history_limit", true),
    ("ingress.access_log", false),
    ("ingress.header_timeout", false),
    ("ingress.proxy_protocol", false),
    ("ingress.trusted_proxies", false),
    ("raft_tick", false),
    ("rebalance", true),
    ("reschedule_grace", true),
];

/// Returns the key if it can be set cluster-wide.
pub(super) fn find(path: &str) -> Option<&'static Key> {
    CLUSTER_KEYS.iter().find(|(key, _)| *key == path).and_then(|(key, _)| keys::find(key))
}

/// Validates a cluster-wide key and, if given, its value.
pub(crate) fn check_setting(path: &str, value: Option<&str>) -> Result<(), Fault> {
    let invalid = |message: String, reason| {
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        fault.with("field", path).with("reason", reason)
    };
    let Some(key) = find(path) else {
        let is_known = KEYS.iter().any(|key| key.path == path);
        let message = match is_known {
            true => format!("{path}: per-node setting; set it in jacod.yaml"),
            false => format!("{path}: unknown key"),
        };
        let near = closest(path, CLUSTER_KEYS.iter().map(|(key, _)| *key)).filter(|_| !is_known);
        let fault = invalid(message, "unknown");
        return Err(match near {
            Some(near) => fault.with("suggestion", near),
            None => fault,
        });
    };
    let checked = value.map_or(Ok(()), |value| parse::text(key.kind, value).map(drop));
    checked.map_err(|message| invalid(format!("{path}: {message}"), "format"))
}

/// Returns the effective values on this node. Cluster settings override the file.
pub(crate) fn view(file: Option<&Path>, settings: &Settings) -> Result<SettingsView, Fault> {
    let loaded = load_with(file, &crate::daemon::variables(), settings);
    let loaded = loaded.map_err(|faults| {
        Fault::new(ErrorCode::ValidationFailed, faults.join("; ")).with("field", "jacod.yaml")
    })?;
    let shown = loaded.effective.into_iter().filter_map(|one| {
        let (key, is_live) = CLUSTER_KEYS.iter().find(|(key, _)| *key == one.key)?;
        let view = SettingView { value: one.value, source: one.origin, at_restart: !is_live };
        Some(((*key).to_owned(), view))
    });
    Ok(SettingsView { settings: shown.collect() })
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shared_key_is_one_of_the_configuration() {
        assert!(CLUSTER_KEYS.iter().all(|(key, _)| keys::find(key).is_some_and(|key| key.used)));
        assert!(CLUSTER_KEYS.windows(2).all(|pair| pair[0].0 < pair[1].0));
    }

    #[test]
    fn cluster_settings_override_the_file_with_a_warning() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jacod.yaml");
        std::fs::write(&file, "acme_email: a@example.org\nreschedule_grace: 1m\n").unwrap();
        let settings = [("acme_email", "b@example.org"), ("raft_tick", "an hour"), ("later", "1")];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let loaded = load_with(Some(&file), &BTreeMap::new(), &settings).unwrap();
        let Loaded { config, effective, warnings } = loaded;
        assert_eq!(config.acme_email, "b@example.org");
        assert_eq!((config.reschedule_grace, config.raft_tick), (60_000, 100));
        let origin = |key| effective.iter().find(|one| one.key == key).unwrap().origin.clone();
        assert_eq!(
            (origin("acme_email"), origin("reschedule_grace")),
            ("cluster".into(), "file:2".into())
        );
        let warnings = warnings.join("\n");
        assert!(warnings.contains("acme_email: the cluster's value overrides file:1"));
        assert!(warnings.contains("raft_tick: the cluster's value is invalid"), "{warnings}");
    }

    #[test]
    fn invalid_settings_are_rejected() {
        check_setting("acme_email", Some("ops@example.org")).unwrap();
        check_setting("acme_email", None).unwrap();
        let invalid = |key, value| check_setting(key, Some(value)).unwrap_err();
        assert!(invalid("raft_tick", "2h").message.starts_with("raft_tick: "));
        assert!(invalid("data_dir", "/x").message.contains("per-node setting"));
        assert_eq!(invalid("acme_emial", "x").detail("suggestion"), Some("acme_email"));
    }
}
