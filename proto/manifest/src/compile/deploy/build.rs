//! Translates a service's `build` into arguments for `docker build`.

use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured, ignored, no_effect};

const NOT_PASSED: &str =
    "not passed to docker build; if you need it, run docker compose build before applying";

/// `services.<name>.build`.
const BUILD: Schema = compose(&[
    honoured("additional_contexts"),
    honoured("args"),
    honoured("cache_from"),
    honoured("cache_to"),
    honoured("context"),
    honoured("dockerfile"),
    honoured("dockerfile_inline"),
    honoured("entitlements"),
    honoured("extra_hosts"),
    no_effect("isolation"),
    honoured("labels"),
    honoured("network"),
    honoured("no_cache"),
    honoured("no_cache_filter"),
    no_effect("platforms"),
    ignored("privileged", NOT_PASSED),
    honoured("provenance"),
    honoured("pull"),
    honoured("sbom"),
    honoured("secrets"),
    honoured("shm_size"),
    honoured("ssh"),
    honoured("tags"),
    honoured("target"),
    ignored("ulimits", NOT_PASSED),
]);

/// An entry of `build.secrets`. The `RUN --mount` of the Dockerfile sets owner and mode.
const SECRET: Schema = compose(&[
    no_effect("gid"),
    no_effect("mode"),
    honoured("source"),
    honoured("target"),
    no_effect("uid"),
]);

/// Compose keys and their `docker build` flags. The flag is repeated for each value.
const FLAGS: [(&str, &str); 17] = [
    ("additional_contexts", "build-context"),
    ("args", "build-arg"),
    ("cache_from", "cache-from"),
    ("cache_to", "cache-to"),
    ("entitlements", "allow"),
    ("extra_hosts", "add-host"),
    ("labels", "label"),
    ("network", "network"),
    ("no_cache", "no-cache"),
    ("no_cache_filter", "no-cache-filter"),
    ("provenance", "provenance"),
    ("pull", "pull"),
    ("sbom", "sbom"),
    ("shm_size", "shm-size"),
    ("ssh", "ssh"),
    ("tags", "tag"),
    ("target", "target"),
];

/// Parameters for building one image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// A directory relative to the compose file, or a URL.
    pub context: String,
    /// Relative to the context.
    pub dockerfile: Option<String>,
    /// Content of an inline Dockerfile.
    pub dockerfile_inline: Option<String>,
    /// Additional arguments for `docker build`.
    pub flags: Vec<String>,
    /// The id of each secret in the Dockerfile, and its key in the top-level `secrets`.
    pub(crate) secrets: Vec<(String, String)>,
}

impl Build {
    /// Returns the values of a flag, such as `--tag=`.
    pub fn values<'a>(&'a self, flag: &'a str) -> impl Iterator<Item = &'a str> {
        self.flags.iter().filter_map(move |argument| argument.strip_prefix(flag))
    }
}

pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Build> {
    let item = service.get("build")?;
    if item.is_scalar() {
        return Some(Build { context: item.string(cx)?, ..Build::default() });
    }
    let fields = item.map(cx, &BUILD);
    let mut flags = Vec::new();
    for (key, flag) in FLAGS {
        let values = fields.get(key).map(|item| values(cx, &item)).unwrap_or_default();
        flags.extend(
            values
                .iter()
                .filter(|value| !value.is_empty())
                .map(|value| format!("--{flag}={value}")),
        );
    }
    let secrets = fields.list(cx, "secrets").iter().filter_map(|entry| secret(cx, entry)).collect();
    let mut text = |key| fields.string(cx, key).filter(|text| !text.is_empty());
    Some(Build {
        context: text("context").unwrap_or_default(),
        dockerfile: text("dockerfile"),
        dockerfile_inline: text("dockerfile_inline"),
        flags,
        secrets,
    })
}

fn secret(cx: &mut Context, item: &Item<'_>) -> Option<(String, String)> {
    if !item.is_map() {
        return item.non_blank(cx).map(|key| (key.clone(), key));
    }
    let fields = item.map(cx, &SECRET);
    let key = fields.require(cx, "source")?.non_blank(cx)?;
    Some((fields.string_unless_empty(cx, "target").unwrap_or_else(|| key.clone()), key))
}

/// Flattens a scalar, list or map into flag values. Map entries become `key=value`.
fn values(cx: &mut Context, item: &Item<'_>) -> Vec<String> {
    if !item.is_map() {
        return item.one_or_more_strings(cx);
    }
    let mut values = Vec::new();
    for (key, _, value) in item.entries(cx) {
        values.extend(value.node.is_null().then(|| key.to_owned()));
        values.extend(value.one_or_more_strings(cx).iter().map(|value| format!("{key}={value}")));
    }
    values
}
