//! Reads the file of `jaco cluster set -f`, which has the syntax of jacod.yaml.

use crate::cluster_settings::{self, Settings, check_setting, invalid};
use crate::keys::{self, Key, Kind};
use crate::secret_settings::{ReadFile, pack};
use crate::sources;
use jaco_manifest::node::{Node, Value};
use jaco_model::entity::{ClusterBackup, SecretKey, SettingText};
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};

/// The keys of a file, divided into those of the cluster and those of one node.
#[derive(Debug, Default)]
pub struct SettingsFile {
    pub plain: Settings,
    pub secrets: BTreeMap<String, SettingText>,
    /// The keys that belong to one node.
    pub skipped: BTreeSet<String>,
}

/// Values by their dotted keys.
type Values = BTreeMap<String, Node>;

impl SettingsFile {
    /// Parses the text of the file called `name`, and reads the files that it names.
    ///
    /// # Errors
    /// `validation_failed` with the position and the key of one error.
    pub fn parse(text: &str, name: &str, read: ReadFile<'_>) -> Result<SettingsFile, Fault> {
        let root = jaco_manifest::parse_document(text, name).map_err(|problems| {
            let lines = Vec::from_iter(problems.errors.iter().map(|problem| problem.text(name)));
            Fault::new(ErrorCode::ValidationFailed, lines.join("; "))
        })?;
        if !matches!(root.value, Value::Map(_) | Value::Null) {
            return Err(Fault::new(ErrorCode::ValidationFailed, format!("{name}: expected a map")));
        }
        let mut values = Values::new();
        flatten("", &root, &mut values);
        let has_own_backups = !has_value(&values, ClusterBackup::TARGET)
            || has_value(&values, "backup.command")
            || has_value(&values, "backup.dir");
        let mut file = SettingsFile::default();
        for (path, node) in values {
            if has_own_backups && ClusterBackup::KEYS.contains(&path.as_str()) {
                file.skipped.insert(path);
                continue;
            }
            let place = format!("{name}:{}:{}", node.at.line, node.at.column);
            file.add(path, node, read).map_err(|fault| Fault {
                message: format!("{place}: {}", fault.message),
                ..fault
            })?;
        }
        Ok(file)
    }

    fn add(&mut self, path: String, node: Node, read: ReadFile<'_>) -> Result<(), Fault> {
        if SecretKey::parse(&path).is_some() {
            let text = pack(&path, node, read)?;
            self.secrets.insert(path, text);
        } else if is_section(&path) {
            return Err(invalid(&path, "format", "expected a map"));
        } else if let Some(key) = cluster_settings::find_settable(&path) {
            let text = plain_text(key, &node).map_err(|cause| invalid(&path, "format", &cause))?;
            check_setting(&path, Some(&text))?;
            self.plain.insert(path, text);
        } else if keys::find(&path).is_some() {
            self.skipped.insert(path);
        } else {
            let known = keys::all().map(|key| key.path);
            return Err(invalid(&path, "unknown", "unknown key").suggesting(&path, known));
        }
        Ok(())
    }
}

/// Collects the values of one nesting level. `prefix` is empty or ends with a dot.
fn flatten(prefix: &str, map: &Node, values: &mut Values) {
    for entry in map.entries() {
        let path = format!("{prefix}{}", entry.key);
        let node = &entry.value;
        let is_blank = node.is_null() || node.text() == Some("");
        let is_default = match keys::find(&path) {
            Some(_) if path == "acme_ca_root" || path.starts_with("acme_eab.") => is_blank,
            Some(_) => node.is_null(),
            None => node.is_null() && is_section(&path),
        };
        if is_default {
            continue;
        }
        if is_section(&path) && matches!(node.value, Value::Map(_)) {
            flatten(&format!("{path}."), node, values);
        } else if let Some(part) = path.strip_prefix("acme_eab.") {
            let empty = Node { value: Value::Null, at: node.at };
            values.entry("acme_eab".to_owned()).or_insert(empty).set(&[part], node.value.clone());
        } else if path == "dashboard" {
            values.insert(keys::DASHBOARD.to_owned(), node.clone());
        } else {
            values.insert(path, node.clone());
        }
    }
}

/// Returns true if further keys, or the names of channels or providers, are below `path`.
fn is_section(path: &str) -> bool {
    let below = format!("{path}.");
    matches!(path, "notify" | "acme_dns") || keys::all().any(|key| key.path.starts_with(&below))
}

fn has_value(values: &Values, key: &str) -> bool {
    values.get(key).is_some_and(|node| {
        !node.items().is_empty() || node.text().is_some_and(|text| !text.is_empty())
    })
}

/// Returns a value as it would be written after `KEY=`.
fn plain_text(key: &Key, node: &Node) -> Result<String, String> {
    let is_entry_list = key.kind == Kind::Entry && matches!(node.value, Value::List(_));
    let kind = if is_entry_list { Kind::List } else { key.kind };
    sources::value(kind, node).map(|(text, _)| text)
}
