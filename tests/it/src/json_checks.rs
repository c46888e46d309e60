//! Assertions on the structure of JSON output.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Checks that an object has all the whitespace-separated `keys`.
pub fn has_keys(value: &Value, keys: &str) -> Result<()> {
    let object = value.as_object().with_context(|| format!("no object: {value}"))?;
    for key in keys.split_whitespace() {
        ensure!(object.contains_key(key), "no key {key} in {value:#}");
    }
    Ok(())
}

/// Returns the elements of an array.
pub fn list(value: &Value) -> Result<&Vec<Value>> {
    value.as_array().with_context(|| format!("no list: {value}"))
}

/// Returns the element of an array of length one.
pub fn only(value: &Value) -> Result<&Value> {
    let list = list(value)?;
    ensure!(list.len() == 1, "one element wanted: {value:#}");
    Ok(&list[0])
}
