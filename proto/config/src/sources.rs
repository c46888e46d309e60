//! Reads, validates and merges the configuration sources, tracking the origin of each value.

use crate::Config;
use crate::channels::{self, Channels};
use crate::cluster_settings::{self, Settings};
use crate::dns_providers;
use crate::keys::{self, Key, Kind};
use crate::named_file::Files;
use crate::parse;
use figment::Figment;
use figment::providers::Serialized;
use figment::value::{Dict, Value};
use jaco_manifest::node::{self, Node};
use jaco_model::suggest::closest;
use jaco_text::Form;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

/// A configuration that passed every check.
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    /// Every key with its value and origin.
    pub effective: Vec<Effective>,
    /// Unknown variables and keys without effect, for the log.
    pub warnings: Vec<String>,
    /// The name of the file. It is empty without one.
    pub file: String,
}

impl Loaded {
    /// Returns the place at which a key is set: `FILE:LINE`, a variable, `cluster` or `default`.
    pub fn place_of(&self, key: &str) -> String {
        let found = self.effective.iter().find(|setting| setting.key == key);
        let origin = found.map_or("default", |setting| &setting.origin);
        match origin.strip_prefix("file:") {
            Some(line) => format!("{}:{line}", self.file),
            None => origin.trim_start_matches("env:").to_owned(),
        }
    }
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
    channels: Channels,
    overridden: Settings,
    file: String,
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
    let mut loaded = merge(overrides)?;
    loaded.warn_of_overridden_secrets(settings);
    Ok(loaded)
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
    overrides.warnings.extend(small_mtu_warning(config.wireguard.mtu));
    config.notify = overrides.channels;
    config.overridden = overrides.overridden;
    Ok(Loaded { config, effective, warnings: overrides.warnings, file: overrides.file })
}

/// A small MTU is no error, since it works where all nodes have it.
fn small_mtu_warning(mtu: u16) -> Option<String> {
    const DERIVED_MIN: u16 = 1_000;
    if mtu == 0 || mtu >= DERIVED_MIN {
        return None;
    }
    Some(format!(
        "wireguard.mtu: {mtu} is below {DERIVED_MIN}, the least that other nodes adapt to; remove \
         the key, and JACO finds the MTU"
    ))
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

/// Checks a value for `node_name` that comes from `origin`, such as a flag.
///
/// # Errors
/// Returns one line: `origin: node_name: message`.
pub fn check_node_name(origin: &str, name: &str) -> Result<(), String> {
    parse::text(Kind::Name, name)
        .map(drop)
        .map_err(|message| format!("{origin}: node_name: {message}"))
}

/// The default path; may be missing.
const DEFAULT_FILE: &str = "/etc/jaco/jacod.yaml";

/// Returns the error for a cluster-only key in the file or in a variable.
fn cluster_only(key: &Key) -> String {
    let value = if key.kind == Kind::Domain { "NAME" } else { "VALUE" };
    let path = key.path;
    format!("all nodes must agree on it; remove it here and run `jaco cluster set {path}={value}`")
}

impl Overrides {
    fn read_file(
        &mut self,
        file: Option<&Path>,
        variables: &BTreeMap<String, String>,
    ) -> Result<(), Vec<String>> {
        let named =
            file.map(Path::to_owned).or_else(|| variables.get("JACO_CONFIG").map(PathBuf::from));
        let path = named.clone().unwrap_or_else(|| PathBuf::from(DEFAULT_FILE));
        let read = File::open(&path).and_then(|file| jaco_text::read(file, Form::Document));
        let text = match read {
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
        name.clone_into(&mut self.file);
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
            let mut path = format!("{prefix}{}", entry.key);
            if path == "dashboard" && entry.value.text().is_some() {
                path = keys::DASHBOARD.to_owned();
            }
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
        let read = match (&node.value, key.kind) {
            _ if key.is_cluster_only() => Err(cluster_only(key)),
            (node::Value::Map(entries), Kind::Channels) => Ok(self.read_channels(entries)),
            _ => value(key.kind, node),
        };
        match read {
            Ok((text, value)) => {
                self.values.insert(key.path, (text, format!("file:{}", node.at.line), value));
            }
            Err(message) => self.fault(node, key.path, &message),
        }
    }

    /// Reads `notify`. Its text form has only names and types, because the URLs are secret.
    fn read_channels(&mut self, entries: &[node::Entry]) -> (String, Value) {
        let mut shown = Vec::new();
        for entry in entries {
            let name = &entry.key;
            match channels::channel(entry) {
                Ok(channel) => {
                    shown.push(format!("{name}={}", channel.kind()));
                    self.channels.insert(name.clone(), channel);
                }
                Err((at, message)) => {
                    let below = channels::is_name(name).then(|| format!(".{name}"));
                    let text = format!("notify{}: {message}", below.unwrap_or_default());
                    self.faults.push((at.line, at.column, text));
                }
            }
        }
        let text = if shown.is_empty() { "{}".to_owned() } else { shown.join(",") };
        (text, Value::from(Dict::new()))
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
            let own = self.values.get(key.path).map_or(key.default, |(own, ..)| own);
            self.overridden.insert(path.clone(), own.to_owned());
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
            let text = match (key.kind, text.as_str()) {
                _ if key.is_cluster_only() => {
                    faults.push(format!("{name}: {}: {}", key.path, cluster_only(key)));
                    continue;
                }
                (Kind::Bool, "1") => "true",
                (Kind::Bool, "0") => "false",
                (Kind::Bool, text) => parse::plain_boolean(text),
                (_, text) => text,
            };
            match parse::text(key.kind, text) {
                Ok(value) => {
                    self.values.insert(key.path, (text.to_owned(), format!("env:{name}"), value));
                }
                Err(message) => faults.push(format!("{name}: {}: {message}", key.path)),
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(faults) }
    }
}

/// Variables that belong to the command line or name the file itself.
const CLIENT_VARIABLES: [&str; 9] = [
    "JACO_CONFIG",
    "JACO_CONFIG_DIR",
    "JACO_CONTEXT",
    "JACO_OUTPUT",
    "JACO_SERVER",
    "JACO_TOKEN",
    "JACO_CA_CERT",
    "JACO_JOIN_TOKEN",
    "JACO_RELEASE_URL",
];

/// Parses a YAML value into its text form and its figment value.
pub(crate) fn value(kind: Kind, node: &Node) -> Result<(String, Value), String> {
    match (&node.value, kind) {
        (node::Value::Scalar { text, .. }, Kind::Levels) => {
            let dict = Dict::from([("default".to_owned(), parse::level(text)?)]);
            Ok((text.clone(), Value::from(dict)))
        }
        (node::Value::Scalar { text, .. }, Kind::Bool) => {
            let text = parse::plain_boolean(text);
            Ok((text.to_owned(), parse::text(kind, text)?))
        }
        // A tool for YAML 1.1 rewrites `off` as `false`.
        (node::Value::Scalar { text, .. }, Kind::Enum(words))
            if words.contains(&"off") && parse::plain_boolean(text) == "false" =>
        {
            Ok(("off".to_owned(), Value::from("off")))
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
                let provider = dns_providers::provider(&entry.value, Files::OnHost);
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
    kind.is_list() || matches!(kind, Kind::Map | Kind::Providers | Kind::Channels)
}

fn describe(kind: Kind) -> &'static str {
    match kind {
        _ if kind.is_list() => "a list",
        Kind::Map | Kind::Providers | Kind::Channels => "a map",
        Kind::Levels => "a level or a map of levels",
        _ => "text",
    }
}

#[cfg(test)]
mod tests;
