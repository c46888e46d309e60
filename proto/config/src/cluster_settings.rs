//! Cluster-wide settings: the configuration keys that `jaco cluster set` sets for all nodes.

use crate::keys::{self, Key};
use crate::{Loaded, parse};
use jaco_model::spec::EntrySettings;
use jaco_model::view::{SettingView, SettingsView};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;

/// Values by key, in their text form.
pub type Settings = BTreeMap<String, String>;

/// The cluster-wide keys. The flag is true if a change takes effect without a restart.
const CLUSTER_KEYS: [(&str, bool); 21] = [
    ("acme_ca", false),
    ("acme_email", false),
    ("acme_enabled", false),
    ("acme_skip_staging", false),
    ("admission.bind_paths", false),
    ("admission.require_label", false),
    ("auto_feature_level", true),
    ("dashboard.domain", true),
    ("dashboard.enabled", true),
    ("entry.address", true),
    ("entry.dns", true),
    ("entry.names", true),
    ("entry.nodes", true),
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
pub(crate) fn find(path: &str) -> Option<&'static Key> {
    CLUSTER_KEYS.iter().find(|(key, _)| *key == path).and_then(|(key, _)| keys::find(key))
}

/// Validates a cluster-wide key and, if given, its value.
pub fn check_setting(path: &str, value: Option<&str>) -> Result<(), Fault> {
    let invalid = |message: String, reason| {
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        fault.with("field", path).with("reason", reason)
    };
    let Some(key) = find(path) else {
        if keys::find(path).is_some() {
            return Err(invalid(
                format!("{path}: per-node setting; set it in jacod.yaml"),
                "unknown",
            ));
        }
        let fault = invalid(format!("{path}: unknown key"), "unknown");
        return Err(fault.suggesting(path, CLUSTER_KEYS.map(|(key, _)| key)));
    };
    if let Some(value) = value {
        EntrySettings::parse(&Settings::from([(path.to_owned(), value.to_owned())]))?;
    }
    let checked = value.map_or(Ok(()), |value| parse::text(key.kind, value).map(drop));
    checked.map_err(|message| invalid(format!("{path}: {message}"), "format"))
}

impl Loaded {
    /// Returns the effective values of the cluster-wide keys.
    pub fn into_settings_view(self) -> SettingsView {
        let shown = self.effective.into_iter().filter_map(|one| {
            let (key, is_live) = CLUSTER_KEYS.iter().find(|(key, _)| *key == one.key)?;
            let view = SettingView { value: one.value, source: one.origin, at_restart: !is_live };
            Some(((*key).to_owned(), view))
        });
        SettingsView { settings: shown.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load_with;

    #[test]
    fn every_shared_key_is_one_of_the_configuration() {
        assert!(
            CLUSTER_KEYS
                .iter()
                .all(|(key, _)| keys::find(key).is_some_and(|key| !key.is_reserved()))
        );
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
        let Loaded { config, effective, warnings, .. } = loaded;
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
        assert!(invalid("entry.address", "192.0.2.5/24").message.contains("prefix length"));
        assert!(invalid("entry.command", "/bin/true").message.contains("per-node setting"));
        assert!(invalid("data_dir", "/x").message.contains("per-node setting"));
        assert_eq!(invalid("acme_emial", "x").detail("suggestion"), Some("acme_email"));
    }
}
