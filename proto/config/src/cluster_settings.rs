//! Cluster-wide settings: the configuration keys that `jaco cluster set` sets for all nodes.

use crate::keys::{self, Key};
use crate::secret_settings::{SecretValue, parse_key};
use crate::{Config, Loaded, parse};
use jaco_model::entity::{ClusterBackup, SecretKey};
use jaco_model::spec::EntrySettings;
use jaco_model::timetable::Timetable;
use jaco_model::view::{SettingView, SettingsView};
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;

/// Values by key, in their text form.
pub type Settings = BTreeMap<String, String>;

/// The plain keys that override those of a node. The flag is true if a change takes effect without
/// a restart.
const CLUSTER_KEYS: [(&str, bool); 25] = [
    ("acme_ca", true),
    ("acme_email", true),
    ("acme_enabled", true),
    ("acme_skip_staging", true),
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
    ("ingress.probes", true),
    ("ingress.proxy_protocol", false),
    ("ingress.trusted_proxies", false),
    ("logs.driver", true),
    ("logs.max_age", true),
    ("logs.max_size", true),
    ("raft_tick", false),
    ("rebalance", true),
    ("reschedule_grace", true),
];

/// Returns the key if the cluster's value overrides that of a node.
pub(crate) fn find(path: &str) -> Option<&'static Key> {
    CLUSTER_KEYS.iter().find(|(key, _)| *key == path).and_then(|(key, _)| keys::find(key))
}

/// Like [`find`], with the keys of the cluster's backup schedule, which is separate from a node's.
pub(crate) fn find_settable(path: &str) -> Option<&'static Key> {
    if ClusterBackup::KEYS.contains(&path) { keys::find(path) } else { find(path) }
}

/// Validates a cluster-wide key and, if given, its plain value.
pub fn check_setting(path: &str, value: Option<&str>) -> Result<(), Fault> {
    if SecretKey::parse(path).is_some() {
        parse_key(path)?;
        if value.is_none() {
            return Ok(());
        }
        let fault =
            invalid(path, "format", "was sent as a plain setting, which is not kept secret");
        return Err(fault.with("hint", "use `jaco cluster set`, or `secrets` in the API"));
    }
    let key = find_settable(path).ok_or_else(|| not_settable(path))?;
    let Some(value) = value else { return Ok(()) };
    EntrySettings::parse(&Settings::from([(path.to_owned(), value.to_owned())]))?;
    let checked = match path {
        ClusterBackup::SCHEDULE if !value.is_empty() => Timetable::parse(value, "UTC").map(drop),
        ClusterBackup::TARGET if value.contains('/') => {
            Err("expected the name of a target from `jaco volume target ls`".to_owned())
        }
        _ => parse::text(key.kind, value).map(drop),
    };
    checked.map_err(|message| invalid(path, "format", &message))
}

fn not_settable(path: &str) -> Fault {
    let refusal = |message: &str| invalid(path, "unknown", message);
    if matches!(path, "notify" | "acme_dns") {
        refusal(&format!("each is set by its name, as in '{path}.NAME={{type: …}}'"))
    } else if path.starts_with("acme_eab.") {
        refusal("the binding is set whole, as in 'acme_eab={key_id: ID, hmac_key_file: FILE}'")
    } else if path.starts_with("heartbeat.") {
        refusal("the heartbeat is set whole, as in 'heartbeat=URL'")
    } else if keys::find(path).is_some() {
        refusal("per-node setting; set it in jacod.yaml")
    } else {
        let plain = CLUSTER_KEYS.iter().map(|(key, _)| *key).chain(ClusterBackup::KEYS);
        let secret =
            [SecretKey::Heartbeat, SecretKey::Binding, SecretKey::Root].map(SecretKey::section);
        refusal("unknown key").suggesting(path, plain.chain(secret))
    }
}

/// Builds the `validation_failed` error for a key.
pub(crate) fn invalid(key: &str, reason: &str, message: &str) -> Fault {
    let fault = Fault::new(ErrorCode::ValidationFailed, format!("{key}: {message}"));
    fault.with("field", key).with("reason", reason)
}

impl Config {
    /// Applies the plain `acme_*` keys of the cluster. A key that `settings` lacks gets the value
    /// that this node had for it at its start.
    pub fn apply_acme_settings(&mut self, settings: &Settings) {
        for (key, value) in self.overridden.iter().chain(settings) {
            match key.as_str() {
                "acme_ca" => self.acme_ca.clone_from(value),
                "acme_email" => self.acme_email.clone_from(value),
                "acme_enabled" => self.acme_enabled = value == "true",
                "acme_skip_staging" => self.acme_skip_staging = value == "true",
                _ => {}
            }
        }
    }
}

impl Loaded {
    /// Returns the effective values of the cluster-wide keys, with this node's own secret settings.
    pub fn into_settings_view(self, shared: &Settings) -> SettingsView {
        let mut settings = self.own_secret_settings();
        for one in self.effective {
            if let Some((key, is_live)) = CLUSTER_KEYS.iter().find(|(key, _)| *key == one.key) {
                let view = SettingView::live(one.value, &one.origin);
                settings.insert((*key).to_owned(), SettingView { at_restart: !is_live, ..view });
            }
        }
        for key in ClusterBackup::KEYS.into_iter().filter_map(keys::find) {
            let view = match shared.get(key.path) {
                Some(value) => SettingView::live(value, "cluster"),
                None => SettingView::live(key.default, "default"),
            };
            settings.insert(key.path.to_owned(), view);
        }
        // Only the cluster can have a heartbeat.
        settings.insert(SecretKey::Heartbeat.to_string(), SettingView::live("", "default"));
        SettingsView { settings, warnings: Vec::new() }
    }

    /// Warns of each secret setting of this node in whose place the cluster has one.
    pub(crate) fn warn_of_overridden_secrets(&mut self, shared: &Settings) {
        for (key, own) in self.own_secret_settings() {
            if shared.contains_key(&key) && !own.value.is_empty() {
                self.warnings.push(format!("{key}: the cluster's value overrides {}", own.source));
            }
        }
    }

    /// Returns the type and the origin of each. A binding or root that is not set has no type.
    fn own_secret_settings(&self) -> BTreeMap<String, SettingView> {
        let Config { notify, acme_dns, acme_eab, acme_ca_root, .. } = &self.config;
        let mut settings = BTreeMap::new();
        let mut add = |key: SecretKey<'_>, type_name: &str| {
            let found = self.effective.iter().find(|one| one.key.starts_with(key.section()));
            let origin = found.map_or("default", |one| &one.origin);
            settings.insert(key.to_string(), SettingView::live(type_name, origin));
        };
        for (name, channel) in notify {
            add(SecretKey::Channel(name), channel.kind());
        }
        for (name, provider) in acme_dns {
            add(SecretKey::Provider(name), provider.method.type_name());
        }
        let has_binding = !acme_eab.key_id.is_empty();
        add(SecretKey::Binding, if has_binding { SecretValue::BINDING_TYPE } else { "" });
        let has_root = !acme_ca_root.as_os_str().is_empty();
        add(SecretKey::Root, if has_root { SecretValue::ROOT_TYPE } else { "" });
        settings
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
        assert!(CLUSTER_KEYS.is_sorted_by(|a, b| a.0 < b.0));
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
    fn the_file_keeps_its_schedule_and_its_other_values_for_later() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "acme_email: a@example.org
backup: {schedule: '@weekly', keep: 3}
notify: {ops: {type: slack, url: http://a}, own: {type: ntfy, url: http://b}}";
        std::fs::write(&file, text).unwrap();
        let shared = [
            ("acme_email", "b@example.org"),
            ("acme_enabled", "false"),
            ("acme_eab", "binding"),
            ("backup.schedule", "@daily"),
            ("notify.ops", "email"),
        ];
        let shared = shared.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let loaded = load_with(Some(file.path()), &BTreeMap::new(), &shared).unwrap();
        assert_eq!(loaded.warnings[1..], ["notify.ops: the cluster's value overrides file:3"]);
        let mut config = loaded.config.clone();
        assert_eq!((config.backup.schedule.as_str(), config.notify.len()), ("@weekly", 2));
        config.apply_acme_settings(&Settings::new());
        assert_eq!((config.acme_email.as_str(), config.acme_enabled), ("a@example.org", true));
        let view = loaded.into_settings_view(&shared).settings;
        assert_eq!(view["notify.own"], SettingView::live("ntfy", "file:3"));
        assert_eq!(view["backup.schedule"], SettingView::live("@daily", "cluster"));
        assert_eq!(view["backup.keep"].value, ClusterBackup::KEEP_DEFAULT.to_string());
    }

    #[test]
    fn invalid_settings_are_rejected() {
        check_setting("acme_email", Some("ops@example.org")).unwrap();
        check_setting("acme_email", None).unwrap();
        let invalid = |key, value| check_setting(key, Some(value)).unwrap_err();
        assert!(invalid("raft_tick", "2h").message.starts_with("raft_tick: "));
        assert!(invalid("entry.address", "192.0.2.5/24").message.contains("prefix length"));
        assert!(invalid("entry.command", "/bin/true").message.contains("per-node setting"));
        assert!(invalid("logs.driver", "journald").message.contains("json-file, host"));
        assert!(invalid("logs.max_age", "14").message.contains("a duration"));
        assert!(invalid("logs.max_size", "-1GB").message.contains("a size"));
        assert!(invalid("logs.max_size", "10KB").message.contains("letter case"));
        assert!(invalid("data_dir", "/x").message.contains("per-node setting"));
        assert_eq!(invalid("acme_emial", "x").detail("suggestion"), Some("acme_email"));
    }
}
