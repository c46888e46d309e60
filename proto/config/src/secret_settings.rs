//! Packs a secret setting with its files on the client, and parses it on a node.
//!
//! Errors quote neither a URL nor a path, because users put secrets in both places.

use crate::channels::{self, Channel, Endpoint, is_name};
use crate::cluster_settings::invalid;
use crate::dns_providers;
use crate::named_file::Files;
use jaco_manifest::node::{Node, Position, Value};
use jaco_model::Fault;
use jaco_model::entity::{SecretKey, SecretSetting, SettingText};
use jaco_model::spec::{DnsProvider, SecretText};
use jaco_text::Form;
use std::collections::BTreeMap;
use std::io;

/// Reads the file at a path as the user has written it.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<Vec<u8>>;

/// All keys of secret settings that name a file.
const FILE_KEYS: [&str; 8] = [
    "ca_file",
    "credentials_file",
    "headers_file",
    "hmac_key_file",
    "key_file",
    "password_file",
    "token_file",
    "url_file",
];

/// The parsed value of a secret setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretValue {
    Channel(Channel),
    Heartbeat(Endpoint),
    /// A provider, and the content of its file.
    Provider(DnsProvider, Option<SecretText>),
    Binding {
        key_id: String,
        key: SecretText,
    },
    /// Certificates as PEM.
    Root(SecretText),
}

impl SecretValue {
    pub(crate) const BINDING_TYPE: &str = "binding";
    pub(crate) const ROOT_TYPE: &str = "certificate";

    /// Parses a setting. It opens no file.
    ///
    /// # Errors
    /// `validation_failed` with the key.
    pub fn parse(key: &str, text: &SettingText) -> Result<SecretValue, Fault> {
        let parsed_key = parse_key(key)?;
        if text.size() > SecretSetting::BYTES_MAX {
            let limit = SecretSetting::BYTES_MAX >> 10;
            let message = format!("the value and its files have more than {limit} KiB");
            return Err(invalid(key, "range", &message));
        }
        if text.files.keys().any(|name| !FILE_KEYS.contains(&name.as_str())) {
            return Err(invalid(key, "unknown", "a file is sent under its key, such as url_file"));
        }
        let node = || parse_yaml(key, text.value.reveal());
        let value = match parsed_key {
            SecretKey::Channel(_) => channels::channel_with(&node()?, Files::Stored(&text.files))
                .map(SecretValue::Channel)
                .map_err(|(_, message)| message),
            SecretKey::Heartbeat => channels::heartbeat(&node()?, Files::Stored(&text.files))
                .map(SecretValue::Heartbeat)
                .map_err(|(_, message)| message),
            SecretKey::Provider(_) => provider(&node()?, text),
            SecretKey::Binding => binding(&node()?, text),
            SecretKey::Root => Ok(SecretValue::Root(text.value.clone())),
        };
        value.map_err(|message| invalid(key, "format", &message))
    }

    /// Returns the only fact about the value that is shown.
    pub const fn type_name(&self) -> &'static str {
        match self {
            SecretValue::Channel(channel) => channel.kind(),
            SecretValue::Heartbeat(_) => "url",
            SecretValue::Provider(provider, _) => provider.method.type_name(),
            SecretValue::Binding { .. } => SecretValue::BINDING_TYPE,
            SecretValue::Root(_) => SecretValue::ROOT_TYPE,
        }
    }
}

/// Reads the files that the argument `KEY=VALUE` names, and checks the result.
///
/// # Errors
/// `validation_failed` with the key.
pub fn pack_setting(key: &str, value: &str, read: ReadFile<'_>) -> Result<SettingText, Fault> {
    let as_written = Node { value: quoted(value), at: Position::default() };
    let node = match parse_key(key)? {
        SecretKey::Root => as_written,
        // In YAML, some characters of a URL would have a meaning.
        SecretKey::Heartbeat if !value.trim_start().starts_with('{') => as_written,
        _ => parse_yaml(key, value)?,
    };
    pack(key, node, read)
}

pub(crate) fn pack(key: &str, mut node: Node, read: ReadFile<'_>) -> Result<SettingText, Fault> {
    let content = |subject: &str, path: &str| {
        let unreadable = |error| invalid(key, "format", &format!("cannot read {subject}: {error}"));
        read(path).and_then(as_text).map_err(unreadable)
    };
    if parse_key(key)? == SecretKey::Heartbeat && node.text().is_some() {
        let url = std::mem::replace(&mut node.value, Value::Null);
        node.set(&["url"], url);
    }
    let mut files = BTreeMap::new();
    let value = if parse_key(key)? == SecretKey::Root {
        let path = node.text().ok_or_else(|| invalid(key, "format", "expected a path"))?;
        content("the file", path)?
    } else {
        for name in FILE_KEYS {
            if let Some(path) = node.get(name).and_then(Node::text) {
                files.insert(name.to_owned(), content(name, path)?);
                // The same content from another path is no change.
                node.set(&[name], quoted(name));
            }
        }
        SecretText::new(jaco_manifest::emit(&node))
    };
    let text = SettingText { value, files };
    SecretValue::parse(key, &text)?;
    Ok(text)
}

/// Returns a file for `cluster set -f` that has this setting, and the files that belong beside it.
///
/// # Errors
/// As [`SecretValue::parse`].
pub fn unpack_setting(key: &str, text: &SettingText) -> Result<SettingText, Fault> {
    let mut document = Node { value: Value::Null, at: Position::default() };
    let mut files = text.files.clone();
    if let SecretValue::Root(pem) = SecretValue::parse(key, text)? {
        document.set(&[key], quoted("root.pem"));
        files.insert("root.pem".to_owned(), pem);
    } else {
        document.set(&[key], parse_yaml(key, text.value.reveal())?.value);
        for name in files.keys() {
            document.set(&[key, name], quoted(name));
        }
    }
    Ok(SettingText { value: SecretText::new(jaco_manifest::emit(&document)), files })
}

/// Parses a key, and checks its name.
pub(crate) fn parse_key(key: &str) -> Result<SecretKey<'_>, Fault> {
    let parsed = SecretKey::parse(key);
    let parsed = parsed.ok_or_else(|| invalid(key, "unknown", "not a secret setting"))?;
    let is_valid = match parsed {
        SecretKey::Channel(name) => is_name(name),
        // A provider is often named after its zone.
        SecretKey::Provider(name) => is_name(&name.replace('.', "-")),
        SecretKey::Heartbeat | SecretKey::Binding | SecretKey::Root => true,
    };
    if is_valid {
        return Ok(parsed);
    }
    let section = parsed.section();
    let message = format!(
        "a name has 1 to 63 letters, digits, - and _, and is set whole: '{section}.NAME={{type: …}}'"
    );
    Err(invalid(section, "format", &message))
}

fn parse_yaml(key: &str, text: &str) -> Result<Node, Fault> {
    jaco_manifest::parse_document(text, key).map_err(|_| {
        let hint = format!("quote the whole argument, as in '{key}={{KEY: VALUE, KEY: VALUE}}'");
        invalid(key, "format", "the value is not a YAML map").with("hint", hint)
    })
}

fn quoted(text: &str) -> Value {
    Value::Scalar { text: text.to_owned(), plain: false }
}

/// Keeps UTF-8 as it is, so that a node reads it exactly as it would read the file.
fn as_text(bytes: Vec<u8>) -> io::Result<SecretText> {
    let text = String::from_utf8(bytes)
        .or_else(|other| jaco_text::read(other.as_bytes(), Form::Document))?;
    Ok(SecretText::new(text))
}

fn provider(node: &Node, text: &SettingText) -> Result<SecretValue, String> {
    if node.get("type").and_then(Node::text) == Some("exec") {
        return Err("type exec runs a program of one host, so only jacod.yaml can have it".into());
    }
    let provider = dns_providers::provider(node, Files::Stored(&text.files))?;
    let secret = provider.method.secret().map(|name| read_stored(text, name, Form::Document));
    Ok(SecretValue::Provider(provider, secret.transpose()?))
}

fn binding(node: &Node, text: &SettingText) -> Result<SecretValue, String> {
    let value = |name| node.get(name).and_then(Node::text).filter(|value| !value.is_empty());
    let (Some(key_id), Some(_), 2) =
        (value("key_id"), value("hmac_key_file"), node.entries().len())
    else {
        return Err("expected {key_id: ID, hmac_key_file: FILE}".to_owned());
    };
    let key = read_stored(text, "hmac_key_file", Form::Value)?;
    Ok(SecretValue::Binding { key_id: key_id.to_owned(), key })
}

fn read_stored(text: &SettingText, name: &str, form: Form) -> Result<SecretText, String> {
    let file = Files::Stored(&text.files).find(name, name);
    let file = file.map_err(|message| format!("{name}: {message}"))?;
    let content = file.read().and_then(|bytes| jaco_text::read(bytes.as_slice(), form));
    content.map(SecretText::new).map_err(|error| format!("cannot read {name}: {error}"))
}

#[cfg(test)]
mod tests;
