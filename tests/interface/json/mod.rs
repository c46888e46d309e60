//! Generates the lines of `json.txt` from types, for the tests of `jaco-cli` and `jaco-host`.

mod fill;

pub(crate) use fill::Fill;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The commands whose documents are types of `jaco-host`.
const HOST_COMMANDS: [&str; 5] =
    ["doctor --config", "install", "restore", "self-upgrade", "uninstall"];

pub(crate) fn is_of_host(line: &str) -> bool {
    line.split_once(": ").is_some_and(|(owner, _)| HOST_COMMANDS.contains(&owner))
}

/// Collects one line per field of each JSON document.
#[derive(Default)]
pub(crate) struct List {
    pub(crate) lines: BTreeSet<String>,
}

impl List {
    /// Adds a document that is also deserialised. Fields that must be present are `required`.
    pub(crate) fn read<T: Serialize + DeserializeOwned>(
        &mut self,
        owner: &str,
        make: impl Fn(Fill) -> T,
    ) {
        self.add(owner, make, |document| {
            serde_json::to_value(serde_json::from_value::<T>(document).ok()?).ok()
        });
    }

    /// Adds a document that is only printed.
    pub(crate) fn printed<T: Serialize>(&mut self, owner: &str, make: impl Fn(Fill) -> T) {
        self.add(owner, make, Some);
    }

    fn add<T: Serialize>(
        &mut self,
        owner: &str,
        make: impl Fn(Fill) -> T,
        round_trip: impl Fn(Value) -> Option<Value>,
    ) {
        let make = |is_full, lists| serde_json::to_value(make(Fill { is_full, lists })).unwrap();
        let full = make(true, usize::MAX);
        let least: Vec<_> = (0..4).map(|lists| fields(&make(false, lists))).collect();
        for (path, kind) in fields(&full) {
            let (object, key) = path.rsplit_once('.').unwrap_or(("", &path));
            let inside = format!("{object}.");
            let is_left_out = |fields: &BTreeMap<String, String>| {
                let has_object = object.is_empty() || fields.keys().any(|k| k.starts_with(&inside));
                has_object && !fields.contains_key(&path)
            };
            let mut without = full.clone();
            let pointer = format!("/{}", object.replace("[]", ".0").replace('.', "/"));
            let pointer = pointer.replace("//", "/");
            let map = without.pointer_mut(pointer.trim_end_matches('/'));
            map.and_then(Value::as_object_mut).map(|map| map.remove(key));
            let limit = match round_trip(without) {
                _ if least.iter().any(is_left_out) => " optional",
                None => " required",
                // The smallest documents lack optional objects, and so say nothing about their fields.
                Some(again) if owner.ends_with(" body") && is_left_out(&fields(&again)) => {
                    " optional"
                }
                Some(_) => "",
            };
            self.lines.insert(format!("{owner}: {path} {kind}{limit}"));
        }
    }
}

/// Maps the path of each field to its type, such as `services[].name` to `text`.
fn fields(document: &Value) -> BTreeMap<String, String> {
    fn collect(value: &Value, path: &str, found: &mut BTreeMap<String, String>) {
        match value {
            Value::Array(items) => {
                items.iter().for_each(|item| collect(item, &format!("{path}[]"), found));
            }
            Value::Object(map) => {
                for (key, value) in map.iter().filter(|(key, _)| *key != fill::TEXT) {
                    let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                    collect(value, &path, found);
                    found.insert(path, kind(value));
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
    let mut found = BTreeMap::new();
    collect(document, "", &mut found);
    found
}

fn kind(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(_) => "bool".to_owned(),
        Value::Number(_) => "number".to_owned(),
        Value::String(_) => "text".to_owned(),
        Value::Array(items) => format!("list of {}", items.first().map(kind).unwrap_or_default()),
        Value::Object(map) => match map.get(fill::TEXT) {
            Some(value) => format!("map of {}", kind(value)),
            None => "object".to_owned(),
        },
    }
}
