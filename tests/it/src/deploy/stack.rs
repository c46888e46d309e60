//! Temporary compose projects and the service definitions that tests use.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::node::IMAGE;

/// A temporary directory with a `compose.yaml`.
#[derive(Debug)]
pub struct Stack {
    name: String,
    dir: TempDir,
}

impl Stack {
    /// Creates the project of deployment `name`. The file holds JSON, which is valid YAML.
    pub fn new(name: &str, compose: Value) -> Result<Stack> {
        let stack = Stack { name: name.to_owned(), dir: tempfile::tempdir()? };
        stack.write(compose)?;
        Ok(stack)
    }

    /// Replaces the compose file.
    pub fn write(&self, mut compose: Value) -> Result<()> {
        compose["name"] = json!(self.name);
        let path = self.dir.path().join("compose.yaml");
        fs::write(&path, format!("{compose:#}\n")).context("cannot write the compose file")
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the directory as a command-line argument.
    #[must_use]
    pub fn path(&self) -> String {
        self.dir.path().display().to_string()
    }
}

/// Returns a service that runs the probe, with `more` merged in.
#[must_use]
pub fn probe(more: Value) -> Value {
    let service = json!({
        "image": IMAGE,
        "pull_policy": "never",
        "stop_grace_period": "2s",
        "deploy": { "update_config": quick_update() },
    });
    merge(service, more)
}

/// Like [`probe`], with a health check that passes within 500 ms. Each check is a `docker exec`, so
/// ten such containers saturate a CPU.
#[must_use]
pub fn checked(more: Value) -> Value {
    let check = json!({
        "healthcheck": {
            "test": ["CMD", "/probe", "check", "http://127.0.0.1:8080/health"],
            "interval": "500ms",
            "timeout": "3s",
            "retries": 3,
            "start_period": "10s",
            "start_interval": "200ms",
        },
    });
    merge(probe(check), more)
}

/// Like [`checked`] at a tenth of its cost, for containers that only need to stay healthy.
#[must_use]
pub fn seldom_checked(more: Value) -> Value {
    merge(checked(json!({ "healthcheck": { "interval": "5s" } })), more)
}

/// Like [`probe`], with a health check that the node sends, which costs no process.
#[must_use]
pub fn checked_by_node(more: Value) -> Value {
    let check = json!({ "http": { "port": 8080, "path": "/health" } });
    merge(probe(json!({ "x-jaco": { "probe": check } })), more)
}

/// Like [`probe`], but never rescheduled when its node is lost.
#[must_use]
pub fn resident(more: Value) -> Value {
    merge(probe(json!({ "x-jaco": { "on_node_loss": { "action": "wait" } } })), more)
}

/// Returns an update policy that monitors each replica for only 500 ms.
#[must_use]
pub fn quick_update() -> Value {
    json!({ "monitor": "500ms" })
}

/// Merges `top` into `base`. Maps merge recursively, null removes a key, other values replace.
fn merge(base: Value, top: Value) -> Value {
    match (base, top) {
        (Value::Object(mut base), Value::Object(top)) => {
            for (key, value) in top {
                let value = merge(base.remove(&key).unwrap_or(Value::Null), value);
                if !value.is_null() {
                    base.insert(key, value);
                }
            }
            Value::Object(base)
        }
        (_, top) => top,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_are_merged_and_null_removes() {
        let base = json!({ "a": { "b": 1, "c": 2 }, "d": [1] });
        let top = json!({ "a": { "b": null, "e": 3 }, "d": [2] });
        assert_eq!(merge(base, top), json!({ "a": { "c": 2, "e": 3 }, "d": [2] }));
    }
}
