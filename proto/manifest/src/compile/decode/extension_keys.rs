//! Notices about `x-…` keys that have no effect although their author probably expects one: a
//! misspelt or misplaced `x-jaco`, and the keys of Uncloud.
//!
//! Compose allows any such key, and most only hold an anchor, so all others pass in silence.

use super::schema::Schema;
use super::suggest::normalised;
use crate::node::{Entry, Node};
use jaco_model::suggest::edit_distance;

/// JACO's own extension key.
pub(crate) const OWN_KEY: &str = "x-jaco";

/// An extension key of Uncloud.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UncloudKey {
    name: &'static str,
    /// Tells Uncloud's use of the key from an anchor with the same name.
    has_form: fn(&Node) -> bool,
    /// The equivalent in JACO.
    advice: &'static str,
}

/// The keys at the top of a compose file.
pub(crate) const OF_FILE: &[UncloudKey] = &[UncloudKey {
    name: "x-context",
    has_form: is_plain_name,
    advice: "choose the cluster with `jaco context use NAME` or --context",
}];

/// The keys of a service.
pub(crate) const OF_SERVICE: &[UncloudKey] = &[
    uncloud(
        "x-ports",
        "write `x-jaco: {routes: [{domain: example.com, port: 80}]}` for HTTP and HTTPS, and \
         `ports` for TCP and UDP",
    ),
    uncloud("x-machines", "write `x-jaco: {placement: hosts, hosts: [NODE]}`"),
    uncloud(
        "x-caddy",
        "write `x-jaco: {routes: [{domain: example.com, port: 80}]}`; a route has options for \
         redirects, headers and passwords",
    ),
    uncloud(
        "x-pre_deploy",
        "make the command a service of its own, and wait for it with `depends_on` and `condition: \
         service_completed_successfully`",
    ),
];

/// The keys of a secret.
pub(crate) const OF_SECRET: &[UncloudKey] = &[uncloud(
    "x-command",
    "write `environment: NAME`, and set that variable to the command's output when you apply",
)];

const fn uncloud(name: &'static str, advice: &'static str) -> UncloudKey {
    UncloudKey { name, has_form: has_value, advice }
}

fn has_value(value: &Node) -> bool {
    !value.is_null()
}

/// Returns true for a name, as opposed to the path or URL of a build context.
fn is_plain_name(value: &Node) -> bool {
    value.text().is_some_and(|text| !text.starts_with('.') && !text.contains('/'))
}

/// Returns the notice for an extension key in a map of this schema, if it deserves one.
pub(crate) fn notice(entry: &Entry, schema: &Schema) -> Option<String> {
    let is_meant = |key: &&UncloudKey| key.name == entry.key && (key.has_form)(&entry.value);
    if let Some(key) = schema.uncloud.iter().find(is_meant) {
        return Some(format!("this key of Uncloud has no effect in JACO; {}", key.advice));
    }
    let (outer, inner) = match entry.key.split_once('.') {
        Some((outer, inner)) => (outer, Some(inner)),
        None => (entry.key.as_str(), None),
    };
    if !resembles_own_key(outer) {
        return None;
    }
    if schema.find(OWN_KEY).is_none() {
        return Some(format!(
            "this key has no effect here; write `{OWN_KEY}` directly below a service, or at the top \
             of the file, or in a volume, network, port or mount"
        ));
    }
    Some(match inner {
        Some(inner) => {
            format!("this key has no effect; write `{OWN_KEY}:`, and nest `{inner}` below it")
        }
        None => format!("this key has no effect; write `{OWN_KEY}` if you meant JACO's settings"),
    })
}

/// Returns true if at most one letter differs from [`OWN_KEY`], whatever the case and punctuation.
/// Two would include ordinary names such as `x-java`.
pub(crate) fn resembles_own_key(key: &str) -> bool {
    let key = normalised(key);
    let own = normalised(OWN_KEY);
    key.len().abs_diff(own.len()) <= 1 && edit_distance(&key, &own) <= 1
}
