//! Reads nginx-proxy environment variables.
//!
//! nginx-proxy keeps passwords and per-host settings in its own files, so every candidate has a
//! doubt.

use super::candidate::{Candidate, Keys, Scheme, Translated, split, unknown};
use super::image_port::DefaultPort;
use super::labelled::LabelledService;
use crate::node::{Node, Value};

const HOST: &str = "VIRTUAL_HOST";
/// A YAML map from hosts to paths to [`TARGET`] settings. It replaces the other `VIRTUAL_` variables.
const MULTIPORTS: &str = "VIRTUAL_HOST_MULTIPORTS";
const PASSWORDS: &str = "/etc/nginx/htpasswd";

/// The settings of one path, as a variable and as a key in [`MULTIPORTS`].
const TARGET: [(&str, &str); 3] =
    [("VIRTUAL_PORT", "port"), ("VIRTUAL_DEST", "dest"), ("VIRTUAL_PROTO", "proto")];

/// Returns true if the service names a virtual host.
pub(super) fn is_used(service: &LabelledService<'_>) -> bool {
    variable(service, HOST).or(variable(service, MULTIPORTS)).is_some()
}

/// Returns the candidates of all services.
pub(super) fn read<'d>(all: &[LabelledService<'d>]) -> impl Iterator<Item = Candidate<'d>> {
    let password_holder =
        all.iter().find(|service| service.mounts(PASSWORDS)).map(|service| &service.draft.name);
    all.iter().flat_map(candidates).map(move |mut candidate| {
        if let Some(name) = password_holder {
            candidate.reject(format!("{PASSWORDS} of {name} may hold a password for it"));
        }
        candidate
    })
}

fn candidates<'d>(service: &LabelledService<'d>) -> Vec<Candidate<'d>> {
    let Some(text) = variable(service, MULTIPORTS) else {
        let path = variable(service, "VIRTUAL_PATH").unwrap_or("/");
        let keys = keys(service, TARGET.map(|(name, _)| variable(service, name)));
        let hosts = split(variable(service, HOST).unwrap_or_default());
        return hosts.map(|host| candidate(service, HOST, host, path, keys.clone())).collect();
    };
    let Some(hosts) =
        crate::parse_document(text, "").ok().filter(|hosts| !hosts.entries().is_empty())
    else {
        let keys = Err("it is not a map of hosts in YAML or JSON".to_owned());
        return vec![Candidate::new(service.draft, MULTIPORTS, None, "", keys)];
    };
    let mut found = Vec::new();
    for host in hosts.entries() {
        let mut add = |path: &str, target: &Node| {
            let keys = multiport_keys(service, target);
            found.push(candidate(service, MULTIPORTS, &host.key, path, keys));
        };
        match host.value.entries() {
            [] => add("/", &host.value),
            paths => paths.iter().for_each(|path| add(&path.key, &path.value)),
        }
    }
    found
}

fn multiport_keys(service: &LabelledService<'_>, target: &Node) -> Translated<Keys> {
    let is_known = |key: &str| TARGET.iter().any(|(_, known)| key == *known);
    if let Some(entry) = target.entries().iter().find(|entry| !is_known(&entry.key)) {
        return unknown(&format!("the key {}", entry.key));
    }
    if !matches!(target.value, Value::Null | Value::Map(_)) {
        return Err("the settings of a host or path are not a map".to_owned());
    }
    keys(service, TARGET.map(|(_, key)| target.get(key).and_then(Node::text)))
}

fn candidate<'d>(
    service: &LabelledService<'d>,
    label: &str,
    host: &str,
    path: &str,
    keys: Translated<Keys>,
) -> Candidate<'d> {
    let mut candidate = Candidate::new(service.draft, label, Some(host), path, keys);
    candidate.doubt = Some("nginx-proxy keeps passwords and rules in its own files".to_owned());
    if !path.starts_with('/') {
        // In nginx, a regular expression takes precedence over any prefix.
        candidate.priority = i64::MAX;
    }
    match variable(service, "HTTPS_METHOD") {
        Some("nohttps") => candidate.scheme = Scheme::Http,
        Some("nohttp") => candidate.is_never_plain = true,
        _ => {}
    }
    candidate
}

/// Returns the keys of one path, given the values of its [`TARGET`] settings.
fn keys(service: &LabelledService<'_>, [port, dest, proto]: [Option<&str>; 3]) -> Translated<Keys> {
    let is_read = |name: &str| {
        // `VIRTUAL_ENV` belongs to Python, not to nginx-proxy.
        [HOST, MULTIPORTS, "VIRTUAL_PATH", "VIRTUAL_ENV"].contains(&name)
            || TARGET.iter().any(|(known, _)| name == *known)
    };
    let variables = service.draft.container.environment.keys().map(String::as_str);
    let variables = variables.filter(|name| variable(service, name).is_some() && !is_read(name));
    let prefixes = ["com.github.nginx-proxy.", "NETWORK_ACCESS", "VIRTUAL_"];
    let mut names = service.labels().map(|(label, _)| label).chain(variables);
    if let Some(name) = names.find(|name| prefixes.iter().any(|prefix| name.starts_with(prefix))) {
        return unknown(name);
    }
    let mut keys = Keys::default();
    match dest {
        None | Some("") => {}
        Some("/") => keys.set(&["strip_path"], "true")?,
        Some(other) => return unknown(&format!("the destination {other}")),
    }
    match proto {
        None => {}
        Some(proto @ ("http" | "https")) => keys.set(&["upstream_protocol"], proto)?,
        Some(other) => return unknown(&format!("the protocol {other}")),
    }
    if variable(service, "HTTPS_METHOD") == Some("noredirect") {
        keys.set(&["https_redirect"], "false")?;
    }
    keys.set_port(port, DefaultPort::Only, service)?;
    Ok(keys)
}

fn variable<'d>(service: &LabelledService<'d>, name: &str) -> Option<&'d str> {
    let text = service.draft.container.environment.get(name)?.trim();
    if text.is_empty() { None } else { Some(text) }
}
