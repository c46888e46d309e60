//! Hides decrypted values in a deployed document that is compared with the local one.
//!
//! A revision does not record which of its values were decrypted, and the files no longer have the
//! old ones. So each value that differs from the local one counts as secret.

use super::DecryptedValues;
use crate::node::{Node, Value};

/// The replacement for a value that differs. With the usual one, the comparison would miss it.
const OLD: &str = "*** (old)";

/// Hides values in `deployed`. Those in `local` must not be hidden yet.
pub fn redact_deployed(deployed: &mut Node, local: Option<&Node>, values: &DecryptedValues) {
    hide(deployed, local, values, &[]);
}

fn hide(deployed: &mut Node, local: Option<&Node>, values: &DecryptedValues, path: &[&str]) {
    match &mut deployed.value {
        Value::Null => {}
        Value::Scalar { text, .. } => {
            if let Some(hidden) = replacement(text, local, values, path) {
                deployed.value = Value::Scalar { text: hidden, plain: false };
            }
        }
        Value::List(items) => {
            let local_items = local.map(Node::items).unwrap_or_default();
            for (index, item) in items.iter_mut().enumerate() {
                let in_place = local_items.get(index);
                let equal = in_place.into_iter().chain(local_items).find(|other| other.same(item));
                hide(item, equal.or(in_place), values, path);
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                let counterpart = local.and_then(|local| local.get(&entry.key));
                hide(
                    &mut entry.value,
                    counterpart,
                    values,
                    &[path, &[entry.key.as_str()]].concat(),
                );
            }
        }
    }
}

/// Returns `None` if a scalar may be shown.
fn replacement(
    text: &str,
    local: Option<&Node>,
    values: &DecryptedValues,
    path: &[&str],
) -> Option<String> {
    let hidden_local = local.and_then(|local| values.hidden_scalar(local));
    if local.and_then(Node::text) == Some(text) {
        return hidden_local;
    }
    match (path, text.split_once('=')) {
        // `history` shows these to everybody.
        (["services", _, "image" | "ports"] | ["services", _, "deploy", "replicas"], _)
            if hidden_local.is_none() =>
        {
            None
        }
        (["services", _, "environment" | "labels"], Some((name, _))) => {
            Some(format!("{name}={OLD}"))
        }
        _ => Some(OLD.to_owned()),
    }
}
