//! Reads, validates and merges the configuration sources, tracking the origin of each value.

use crate::Config;
use crate::cluster_settings::{self, Settings};
use crate::dns_providers;
use crate::keys::{self, Key, Kind};
use crate::parse;
use figment::Figment;
use figment::providers::Serialized;
use figment::value::{Dict, Value};
use jaco_manifest::node::{self, Node};
use jaco_model::suggest::closest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// A configuration that passed every check.
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    /// Every key with its value and origin.
    pub effective: Vec<Effective>,
    /// Unknown variables and keys without effect, for the log.
    pub warnings: Vec<String>,
}

/// The effective value of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effective {
    /// Dotted path.
    pub key: &'static str,
    /// The value in its text form.
    pub value: String,
    /// `default`, `file:LINE`, `env:NAME` or `cluster`.
    pub origin: String,
}

/// Collects the values that override defaults.
#[derive(Default)]
struct Overrides {
    /// Text form, origin and parsed value by key.
    values: BTreeMap<&'static str, (String, String, Value)>,
    /// Line, column and message.
    faults: Vec<(u32, u32, String)>,
    warnings: Vec<String>,
}

/// Loads the configuration. Variables override the file, and `settings` override both. A missing
/// file is an error only if it was named explicitly.
///
/// # Errors
/// Returns all errors, one line each: `file:line:column: path: message`.
pub fn load_with(
    file: Option<&Path>,
    variables: &BTreeMap<String, String>,
    settings: &Settings,
) -> Result<Loaded, Vec<String>> {
    let mut overrides = Overrides::default();
    overrides.read_file(file, variables)?;
    overrides.read_variables(variables)?;
    overrides.read_settings(settings);
    merge(overrides)
}

/// Loads the text of a file called `name`, without variables and cluster settings.
///
/// # Errors
/// As [`load_with`].
pub fn load_text(text: &str, name: &str) -> Result<Loaded, Vec<String>> {
    let mut overrides = Overrides::default();
    overrides.read_text(text, name)?;
    merge(overrides)
}

/// Applies the overrides to the defaults.
fn merge(mut overrides: Overrides) -> Result<Loaded, Vec<String>> {
    let mut figment = Figment::new();
    let mut effective = Vec::new();
    for key in keys::all() {
        let default = || parse::text(key.kind, key.default).unwrap_or_else(Value::from);
        let (value, origin, parsed) = overrides
            .values
            .remove(key.path)
            .unwrap_or_else(|| (key.default.to_owned(), "default".to_owned(), default()));
        if key.is_reserved() && origin != "default" {
            overrides.warnings.push(format!("{}: is reserved and has no effect", key.path));
        }
        effective.push(Effective { key: key.path, value, origin });
        figment = figment.merge(Serialized::default(key.path, parsed));
    }
    require_both(&effective, ["acme_eab.key_id", "acme_eab.hmac_key_file"])?;
    let mut config: Config = figment.extract().map_err(|error| vec![error.to_string()])?;
    let is_explicit = |value: &Effective| value.key == "ipam_pool" && value.origin != "default";
    config.has_ipam_pool = effective.iter().any(is_explicit);
    Ok(Loaded { config, effective, warnings: overrides.warnings })
}

/// Checks that either both keys are set or neither.
fn require_both(effective: &[Effective], pair: [&'static str; 2]) -> Result<(), Vec<String>> {
    let is_set = |key: &str| effective.iter().any(|one| one.key == key && !one.value.is_empty());
    match pair.map(is_set) {
        [true, false] => Err(vec![format!("{}: {} is required with it", pair[0], pair[1])]),
        [false, true] => Err(vec![format!("{}: {} is required with it", pair[1], pair[0])]),
        _ => Ok(()),
    }
}

/// The default path; may be missing.
const DEFAULT_FILE: &str = "/etc/jaco/jacod.yaml";

impl Overrides {
    fn read_file(
        &mut self,
        file: Option<&Path>,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), Vec<String>> {
        let named =
            file.map(Path::to_owned).or_else(|| variables.get("JACO_CONFIG").map(PathBuf::from));
        let path = named.clone().unwrap_or_else(|| PathBuf::from(DEFAULT_FILE));
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && named.is_none() => {
                return Ok(());
            }
            Err(error) => return Err(vec![format!("{}: {error}", path.display())]),
        };
        self.read_text(&text, &path.display().to_string())
    }

    fn read_text(&mut self, text: &str, name: &str) -> Result<(), Vec<String>> {
        let root = jaco_manifest::parse_document(text, name).map_err(|problems| {
            problems.errors.iter().map(|problem| problem.text(name)).collect::<Vec<_>>()
        })?;
        self.read_map("", &root);
        self.faults.sort();
        if self.faults.is_empty() {
            return Ok(());
        }
        let faults = self.faults.iter();
        Err(faults.map(|(line, column, text)| format!("{name}:{line}:{column}: {text}")).collect())
    }

    /// Reads one nesting level. `prefix` is empty at the top level and otherwise ends with a dot.
    fn read_map(&mut self, prefix: &str, node: &Node) {
        let entries = match &node.value {
            node::Value::Map(entries) => entries,
            node::Value::Null => return,
            _ => return self.fault(node, prefix.trim_end_matches('.'), "expected a map"),
        };
        for entry in entries {
            let path = format!("{prefix}{}", entry.key);
            let below = format!("{path}.");
            if let Some(key) = keys::find(&path) {
                self.read_value(key, &entry.value);
            } else if keys::all().any(|key| key.path.starts_with(&below)) {
                self.read_map(&below, &entry.value);
            } else {
                let known = keys::all().map(|key| key.path);
                let hint = closest(&path, known).map(|key| format!(" (did you mean \"{key}\"?)"));
                let at = entry.key_at;
                let text = format!("{path}: unknown key{}", hint.unwrap_or_default());
                self.faults.push((at.line, at.column, text));
            }
        }
    }

    fn read_value(&mut self, key: &'static Key, node: &Node) {
        if node.is_null() {
            return;
        }
        match value(key.kind, node) {
            Ok((text, value)) => {
                self.values.insert(key.path, (text, format!("file:{}", node.at.line), value));
            }
            Err(message) => self.fault(node, key.path, &message),
        }
    }

    fn fault(&mut self, node: &Node, path: &str, message: &str) {
        self.faults.push((node.at.line, node.at.column, format!("{path}: {message}")));
    }

    /// Applies the cluster settings. A value that does not parse may come from another version, so
    /// it causes a warning and the local value stays.
    fn read_settings(&mut self, settings: &Settings) {
        for (path, text) in settings {
            let Some(key) = cluster_settings::find(path) else { continue };
            let Ok(value) = parse::text(key.kind, text) else {
                self.warnings.push(format!("{path}: the cluster's value is invalid: {text}"));
                continue;
            };
            let shared = (text.clone(), "cluster".to_owned(), value);
            if let Some((own, origin, _)) = self.values.insert(key.path, shared)
                && own != *text
            {
                let warning = format!("{path}: the cluster's value overrides {origin}");
                self.warnings.push(warning);
            }
        }
    }

    fn read_variables(&mut self, variables: &BTreeMap<String, String>) -> Result<(), Vec<String>> {
        let mut faults = Vec::new();
        for (name, text) in variables.iter().filter(|(name, _)| name.starts_with("JACO_")) {
            let Some(key) = keys::of_variable(name) else {
                if !CLIENT_VARIABLES.contains(&name.as_str()) {
                    self.warnings.push(format!("{name}: unknown variable"));
                }
                continue;
            };
            match parse::text(key.kind, text) {
                Ok(value) => {
                    self.values.insert(key.path, (text.clone(), format!("env:{name}"), value));
                }
                Err(message) => faults.push(format!("{name}: {}: {message}", key.path)),
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(faults) }
    }
}

/// Variables that belong to the command line or name the file itself.
const CLIENT_VARIABLES: [&str; 8] = [
    "JACO_CONFIG",
    "JACO_CONFIG_DIR",
    "JACO_CONTEXT",
    "JACO_OUTPUT",
    "JACO_SERVER",
    "JACO_TOKEN",
    "JACO_CA_CERT",
    "JACO_JOIN_TOKEN",
];

/// Parses a YAML value into its text form and its figment value.
fn value(kind: Kind, node: &Node) -> Result<(String, Value), String> {
    match (&node.value, kind) {
        (node::Value::Scalar { text, .. }, Kind::Levels) => {
            let dict = Dict::from([("default".to_owned(), parse::level(text)?)]);
            Ok((text.clone(), Value::from(dict)))
        }
        (node::Value::Scalar { text, .. }, kind) if !is_collection(kind) => {
            Ok((text.clone(), parse::text(kind, text)?))
        }
        (node::Value::List(items), kind) if kind.is_list() => {
            let texts = items.iter().map(scalar).collect::<Result<Vec<_>, _>>()?;
            Ok((texts.join(","), parse::list(kind, texts.iter().copied())?))
        }
        (node::Value::Map(entries), Kind::Map | Kind::Levels) => {
            let mut dict = Dict::new();
            let mut shown = Vec::new();
            for entry in entries {
                let text = scalar(&entry.value)?;
                let value = if kind == Kind::Map { Value::from(text) } else { parse::level(text)? };
                shown.push(format!("{}={text}", entry.key));
                dict.insert(entry.key.clone(), value);
            }
            Ok((shown.join(","), Value::from(dict)))
        }
        (node::Value::Map(entries), Kind::Providers) => {
            let mut read = BTreeMap::new();
            for entry in entries {
                let provider = dns_providers::provider(&entry.value);
                let named = provider.map_err(|fault| format!("{}: {fault}", entry.key))?;
                read.insert(entry.key.clone(), named);
            }
            let names: Vec<&str> = read.keys().map(String::as_str).collect();
            let shown = names.join(",");
            let value = Value::serialize(&read).map_err(|error| error.to_string())?;
            Ok((shown, value))
        }
        (_, kind) => Err(format!("expected {}, found {}", describe(kind), node.kind())),
    }
}

fn scalar(node: &Node) -> Result<&str, String> {
    match &node.value {
        node::Value::Scalar { text, .. } => Ok(text),
        _ => Err(format!("expected text, found {}", node.kind())),
    }
}

fn is_collection(kind: Kind) -> bool {
    kind.is_list() || matches!(kind, Kind::Map | Kind::Providers)
}

fn describe(kind: Kind) -> &'static str {
    match kind {
        _ if kind.is_list() => "a list",
        Kind::Map | Kind::Providers => "a map",
        Kind::Levels => "a level or a map of levels",
        _ => "text",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_text(text: &str, variables: &[(&str, &str)]) -> Result<Loaded, Vec<String>> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jacod.yaml");
        std::fs::write(&file, text).unwrap();
        let variables = variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        let loaded = load_with(Some(&file), &variables.collect(), &Settings::new());
        loaded.map_err(|faults| {
            let dir = format!("{}/", dir.path().display());
            faults.iter().map(|fault| fault.replace(&dir, "")).collect()
        })
    }

    #[test]
    fn defaults_hold_without_a_file() {
        let loaded = load_text("", &[]).unwrap();
        assert_eq!(loaded.config.data_dir, Path::new("/var/lib/jaco"));
        assert_eq!(loaded.config.raft_tick, 100);
        assert_eq!(loaded.config.admission.bind_paths, ["/srv", "/mnt", "/media"]);
        assert!(loaded.warnings.is_empty());
        let ingress = loaded.config.ingress;
        let both = |port| [format!("0.0.0.0:{port}"), format!("[::]:{port}")];
        assert_eq!(ingress.http_addr, both(80).map(|at| at.parse().unwrap()));
        assert_eq!(ingress.https_addr, both(443).map(|at| at.parse().unwrap()));
        assert_eq!((ingress.connections_per_client, ingress.idle_timeout), (0, 75_000));
    }

    #[test]
    fn proxies_in_front_may_have_addresses_of_ipv6() {
        let text = "ingress: {trusted_proxies: [10.0.0.0/8, 192.0.2.7, \"2001:db8::/32\"]}\n";
        let networks = load_text(text, &[]).unwrap().config.ingress.trusted_proxies;
        assert_eq!(networks, ["10.0.0.0/8", "192.0.2.7", "2001:db8::/32"]);
    }

    #[test]
    fn the_environment_wins_over_the_file() {
        let text = "data_dir: /a\nlog_level: {default: warn, raft: debug}\n";
        let loaded =
            load_text(text, &[("JACO_DATA_DIR", "/b"), ("JACO_RAFT_TICK", "250ms")]).unwrap();
        assert_eq!(loaded.config.data_dir, Path::new("/b"));
        assert_eq!(loaded.config.raft_tick, 250);
        assert_eq!(loaded.config.log_level["raft"], "debug");
        let origin = |key| loaded.effective.iter().find(|e| e.key == key).unwrap().origin.clone();
        assert_eq!(origin("data_dir"), "env:JACO_DATA_DIR");
        assert_eq!(origin("log_level"), "file:2");
        assert_eq!(origin("wg_port"), "default");
    }

    #[test]
    fn all_errors_are_reported_with_positions() {
        let text = "data_dirr: /a\nraft_tick: 2s\ningress:\n  http_adr: [x]\n  https_addr: [\"[::]:443\", lb.example:443]\nwitness: yes\n";
        assert_eq!(
            load_text(text, &[]).unwrap_err(),
            [
                "jacod.yaml:1:1: data_dirr: unknown key (did you mean \"data_dir\"?)",
                "jacod.yaml:2:12: raft_tick: expected a duration from 50ms to 500ms",
                "jacod.yaml:4:3: ingress.http_adr: unknown key (did you mean \"ingress.http_addr\"?)",
                "jacod.yaml:5:15: ingress.https_addr: \"lb.example:443\" is not a listen \
                 address: write an IP address and a port, such as 0.0.0.0:80 for all interfaces \
                 or [::]:80 with IPv6; names are not looked up",
                "jacod.yaml:6:10: witness: expected a list, found text",
            ]
        );
    }

    #[test]
    fn a_reserved_key_is_validated_and_warns() {
        let loaded = load_text("dashboard: false\n", &[("JACO_NOPE", "1")]).unwrap();
        assert_eq!(
            loaded.warnings,
            ["JACO_NOPE: unknown variable", "dashboard: is reserved and has no effect"]
        );
        assert!(load_text("dashboard: 7\n", &[]).is_err());
    }

    #[test]
    fn an_account_binding_needs_both_keys() {
        let text = "acme_eab: {key_id: customer-7, hmac_key_file: /etc/jaco/eab}\n";
        let loaded = load_text(text, &[]).unwrap();
        assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
        assert_eq!(loaded.config.acme_eab.key_id, "customer-7");
        for (text, fault) in [
            (
                "acme_eab: {key_id: customer-7}",
                "acme_eab.key_id: acme_eab.hmac_key_file is required with it",
            ),
            (
                "acme_eab: {hmac_key_file: /etc/jaco/eab}",
                "acme_eab.hmac_key_file: acme_eab.key_id is required with it",
            ),
        ] {
            assert_eq!(load_text(text, &[]).unwrap_err(), [fault]);
        }
        assert!(load_text("acme_eab: {key_id: a, hmac_key_file: eab}", &[]).is_err());
    }

    #[test]
    fn the_pool_of_addresses_is_taken_as_it_is_written() {
        let loaded = load_text("ipam_pool: 10.244.0.0/16\n", &[("JACO_BLOCK_PREFIX", "24")]);
        let config = loaded.unwrap().config;
        assert_eq!(
            (config.ipam_pool.to_string().as_str(), config.block_prefix),
            ("10.244.0.0/16", 24)
        );
        assert!(load_text("ipam_pool: 10.244.0.0/30\n", &[]).is_err());
        assert!(load_text("block_prefix: 30\n", &[]).is_err());
    }
}
