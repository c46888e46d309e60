//! Normalises a resolved compose document to the long forms that `docker compose config` prints.
//!
//! The result must load to the same deployment. Relative paths therefore stay relative, and
//! networks and volumes get no generated `name`.

use crate::compile::decode::units;
use crate::load::Loaded;
use crate::node::{Entry, Node, Position, Value};
use serde_json::{Value as Json, json};

/// Returns the compose document with long forms, sorted keys and `$` escaped as `$$`. Values with
/// invalid syntax are left unchanged.
pub fn canonical(loaded: &Loaded) -> Node {
    let Json::Object(mut root) = to_json(&loaded.compose) else { return loaded.compose.clone() };
    root.remove("version");
    root.insert("name".into(), loaded.name.name.as_str().into());
    let mut has_default = false;
    let services = root.get_mut("services").and_then(Json::as_object_mut).into_iter().flatten();
    for (_, service) in services.filter(|(_, service)| service.is_object()) {
        if service["network_mode"].is_null() && service["networks"].is_null() {
            service["networks"] = json!(["default"]);
        }
        expand_short_forms(service, &mut Vec::new());
        has_default |= service["networks"].get("default").is_some();
    }
    if has_default && let Json::Object(networks) = root.entry("networks").or_insert(json!({})) {
        networks.entry("default").or_insert(Json::Null);
    }
    for section in ["configs", "networks", "secrets", "volumes"] {
        let all = root.get_mut(section).and_then(Json::as_object_mut).into_iter().flatten();
        all.for_each(|(_, value)| normalise_declaration(value));
    }
    to_node(&root.into())
}

/// Converts a tree to JSON. An unquoted scalar becomes a number or boolean if that preserves its
/// spelling.
pub fn to_json(node: &Node) -> Json {
    match &node.value {
        Value::Null => Json::Null,
        Value::Scalar { text, plain: true } => parse_scalar(text),
        Value::Scalar { text, plain: false } => text.as_str().into(),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Map(entries) => {
            entries.iter().map(|entry| (&entry.key, to_json(&entry.value))).collect()
        }
    }
}

fn to_node(json: &Json) -> Node {
    let at = Position::default();
    let value = match json {
        Json::Null => Value::Null,
        Json::Bool(_) | Json::Number(_) => Value::Scalar { text: json.to_string(), plain: true },
        Json::String(text) => {
            // Quote strings that a YAML 1.1 parser would read as a boolean or a number.
            let words = ["true", "false", "yes", "no", "on", "off", "y", "n"];
            let is_number = text.trim_start_matches(['-', '+', '.']).starts_with(char::is_numeric);
            let plain = !is_number && !words.contains(&text.to_lowercase().as_str());
            Value::Scalar { text: text.replace('$', "$$"), plain }
        }
        Json::Array(items) => Value::List(items.iter().map(to_node).collect()),
        Json::Object(map) => {
            let entry = |(key, value): (&String, _)| Entry {
                key: key.clone(),
                key_at: at,
                value: to_node(value),
            };
            Value::Map(map.iter().map(entry).collect())
        }
    };
    Node { value, at }
}

/// Normalises a top-level network, volume, secret or config.
fn normalise_declaration(value: &mut Json) {
    if value.is_null() {
        *value = json!({});
    }
    // `external: {name: x}` is the legacy form of `name: x` with `external: true`.
    if let Some(name) = value["external"].get("name").cloned() {
        *value = with_defaults(value, &json!({ "name": name }));
        value["external"] = true.into();
    }
    expand_short_forms(value, &mut Vec::new());
}

/// Recursively rewrites `value` to long forms. `path` is its key path within the service.
fn expand_short_forms(value: &mut Json, path: &mut Vec<String>) {
    if let Some(long) = long_form(value, &path.iter().map(String::as_str).collect::<Vec<_>>()) {
        *value = long;
    } else if let Json::Array(items) = value {
        items
            .iter_mut()
            .filter(|item| item.is_object())
            .for_each(|item| expand_short_forms(item, path));
    } else if let Json::Object(map) = value {
        for (key, value) in map.iter_mut().filter(|(key, _)| !key.starts_with("x-")) {
            path.push(key.clone());
            expand_short_forms(value, path);
            path.pop();
        }
    }
}

fn long_form(value: &Json, path: &[&str]) -> Option<Json> {
    let each = |long: &dyn Fn(&Json) -> Option<Json>| {
        let elements = value.as_array()?.iter();
        Some(elements.map(|element| long(element).unwrap_or_else(|| element.clone())).collect())
    };
    match path {
        [.., "annotations" | "args" | "driver_opts" | "environment" | "labels" | "options"]
        | ["storage_opt" | "sysctls"] => pairs(value),
        [.., "command" | "entrypoint"] if !value.is_array() => {
            Some(units::split_command(&text(value)?).ok()?.words.into())
        }
        ["healthcheck", "test"] if value == "NONE" => Some(json!([value])),
        ["healthcheck", "test"] if !value.is_array() => Some(json!(["CMD-SHELL", text(value)?])),
        [.., "command" | "entrypoint" | "expose" | "group_add" | "test"] => {
            each(&|item| Some(text(item)?.into()))
        }
        ["dns" | "dns_search" | "tmpfs"] => Some(json!([text(value)?])),
        ["build"] => Some(json!({ "context": text(value)?, "dockerfile": "Dockerfile" })),
        ["gpus"] if value == "all" => Some(json!([{ "count": -1 }])),
        [.., "count"] if value == "all" => Some(json!(-1)),
        [.., "cpus" | "gw_priority" | "pids_limit" | "priority" | "replicas" | "retries"]
        | ["attachable" | "external" | "init" | "internal" | "privileged" | "read_only"]
        | ["cpu_shares" | "scale" | "stdin_open" | "tty"] => {
            Some(parse_scalar(&text(value)?.to_lowercase()))
        }
        [.., "cpuset" | "user"] => Some(text(value)?.into()),
        [
            ..,
            "mem_limit" | "mem_reservation" | "memory" | "memswap_limit" | "rate" | "shm_size",
        ] => Some(units::size(&text(value)?)?.to_string().into()),
        [.., "extra_hosts"] => hosts(value),
        ["networks"] => names(value, &Json::Null),
        ["depends_on"] => {
            names(value, &json!({ "condition": "service_started", "required": true }))
        }
        ["ports"] => ports(value.as_array()?),
        ["volumes"] => each(&|item| mount(item.as_str()?)),
        ["devices"] => each(&|item| {
            let path = item.as_str().filter(|text| text.starts_with('/'))?;
            let [source, target, permissions] = units::split_device(path)?;
            Some(json!({ "source": source, "target": target, "permissions": permissions }))
        }),
        ["configs"] => each(&|item| Some(json!({ "source": text(item)? }))),
        ["secrets"] => each(&|item| {
            Some(json!({ "source": item, "target": format!("/run/secrets/{}", text(item)?) }))
        }),
        _ => None,
    }
}

/// Converts a map, or a list of `key=value`, to a map of strings.
fn pairs(value: &Json) -> Option<Json> {
    if let Json::Object(map) = value {
        return Some(
            map.iter().map(|(key, setting)| (key, text(setting).unwrap_or_default())).collect(),
        );
    }
    let pair = |line: String| {
        let (key, value) = line.split_once('=').unwrap_or((&line, ""));
        (key.to_owned(), value.to_owned())
    };
    value.as_array()?.iter().filter(|item| *item != "").map(|item| text(item).map(pair)).collect()
}

/// Converts a list of names, or a map by name, to a map with `defaults` filled in.
fn names(value: &Json, defaults: &Json) -> Option<Json> {
    if let Json::Object(map) = value {
        return Some(
            map.iter().map(|(key, options)| (key, with_defaults(options, defaults))).collect(),
        );
    }
    value.as_array()?.iter().map(|item| Some((text(item)?, defaults.clone()))).collect()
}

/// Converts either form of `extra_hosts` to a list of `host=address`.
fn hosts(value: &Json) -> Option<Json> {
    let mut lines = Vec::new();
    for (host, addresses) in value.as_object().into_iter().flatten() {
        for address in addresses.as_array().map_or(std::slice::from_ref(addresses), Vec::as_slice) {
            lines.push(format!("{host}={}", text(address)?));
        }
    }
    for line in value.as_array().into_iter().flatten() {
        let line = line.as_str()?;
        let (host, addresses) = line.split_once('=').or_else(|| line.split_once(':'))?;
        lines.extend(addresses.split(',').map(|address| format!("{host}={address}")));
    }
    Some(lines.into())
}

fn ports(items: &[Json]) -> Option<Json> {
    /// A service with more ports than this keeps its short forms.
    const MAX_PORTS: usize = 2_000;
    let defaults = json!({ "mode": "ingress", "protocol": "tcp" });
    let mut ports = Vec::new();
    for item in items {
        let long = if item.is_object() { vec![item.clone()] } else { port_range(&text(item)?)? };
        if ports.len() + long.len() > MAX_PORTS {
            return None;
        }
        for mut port in long.iter().map(|port| with_defaults(port, &defaults)) {
            if let Some(published) = text(&port["published"]) {
                port["published"] = published.into();
            }
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
    }
    Some(ports.into())
}

/// Expands a short form, which may be a range, to one long form per port.
fn port_range(short: &str) -> Option<Vec<Json>> {
    let range = |text: &str| {
        let (from, to) = text.split_once('-').unwrap_or((text, text));
        Some(from.parse::<u16>().ok()?..=to.parse().ok()?)
    };
    let [address, published, targets, protocol] = units::split_port(short);
    let targets = range(targets)?;
    let mut hosts =
        range(published).filter(|hosts| hosts.len() == targets.len()).into_iter().flatten();
    let port = |target: u16| {
        let mut port = json!({ "target": target, "protocol": protocol.to_lowercase() });
        if !published.is_empty() {
            port["published"] = hosts.next().map_or(published.into(), Json::from);
        }
        if !address.is_empty() {
            port["host_ip"] = address.into();
        }
        port
    };
    Some(targets.map(port).collect())
}

/// The long form of `[source:]target[:options]`.
fn mount(short: &str) -> Option<Json> {
    let (source, target, options) = match *short.split(':').collect::<Vec<_>>() {
        [target] => return Some(json!({ "type": "volume", "target": target })),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return None,
    };
    let is_bind = source.starts_with(['/', '.', '~']);
    let kind = if is_bind { "bind" } else { "volume" };
    let mut mount = json!({ "type": kind, "source": source, "target": target });
    mount[kind] = if is_bind { json!({ "create_host_path": true }) } else { json!({}) };
    for option in options.split(',') {
        match (option, is_bind) {
            ("ro", _) => mount["read_only"] = true.into(),
            ("nocopy", false) => mount[kind]["nocopy"] = true.into(),
            ("z" | "Z", true) => mount[kind]["selinux"] = option.into(),
            ("private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave", true) => {
                mount[kind]["propagation"] = option.into();
            }
            _ => {}
        }
    }
    Some(mount)
}

fn with_defaults(value: &Json, defaults: &Json) -> Json {
    match (defaults, value) {
        (Json::Object(defaults), Json::Object(own)) => {
            defaults.clone().into_iter().chain(own.clone()).collect()
        }
        _ => value.clone(),
    }
}

/// Returns a scalar of any type as a string.
fn text(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text.clone()),
        Json::Bool(_) | Json::Number(_) => Some(value.to_string()),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

/// Parses a number or boolean if it round-trips unchanged; otherwise returns a string.
fn parse_scalar(written: &str) -> Json {
    let value = written.parse().ok().filter(|value| text(value).as_deref() == Some(written));
    value.unwrap_or_else(|| written.into())
}
