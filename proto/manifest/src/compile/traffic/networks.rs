//! Decodes top-level `networks`, and `networks` and `network_mode` of a service.

use crate::Reason;
use crate::compile::access::security::joined_service;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{
    Schema, closed, compose, honoured, honoured_with, ignored, no_effect, refused,
};
use crate::compile::decode::suggest::nearest;
use crate::compile::deploy::container::mac_address;
use crate::compile::deploy::service::{Draft, Join};
use crate::node::Node;
use jaco_model::DeploymentName;
use jaco_model::entity::CLUSTER_OWNER;
use jaco_model::name::is_deployment_name;
use jaco_model::spec::{NetworkAttachment, NetworkMode, NetworkSpec, Sharing};
use std::collections::{BTreeMap, BTreeSet};

const NO_STATIC_ADDRESSES: &str =
    "addresses come from per-node blocks and change when a replica moves; use the service name";
const ATTACHMENT: Schema = compose(&[
    honoured("aliases"),
    ignored("driver_opts", "the cluster network has no driver options"),
    honoured("gw_priority"),
    honoured("interface_name"),
    refused("ipv4_address", NO_STATIC_ADDRESSES),
    refused("ipv6_address", NO_STATIC_ADDRESSES),
    ignored("link_local_ips", "the cluster network assigns addresses"),
    honoured("mac_address"),
    honoured("priority"),
]);
const FROM_CLUSTER_POOL: &str = "addresses come from the cluster's pool";
const NETWORK: Schema = compose(&[
    no_effect("attachable"),
    honoured("driver"),
    ignored("driver_opts", "the cluster network has no driver options"),
    ignored("enable_ipv4", FROM_CLUSTER_POOL),
    ignored("enable_ipv6", FROM_CLUSTER_POOL),
    honoured("external"),
    honoured("internal"),
    ignored("ipam", FROM_CLUSTER_POOL),
    honoured("labels"),
    honoured_with("name", "applies only to external networks"),
    honoured("x-jaco"),
]);
const EXTENSION: Schema = closed(&[honoured("block_prefix"), honoured("shared")]);

/// Key of the implicit network, which services without `networks` join.
pub(crate) const DEFAULT: &str = "_default";

/// Maps `default`, the compose name of the implicit network, to [`DEFAULT`].
pub(crate) fn canonical_key(key: &str) -> &str {
    if key == "default" { DEFAULT } else { key }
}

/// Decodes `network_mode`. Stores any other word than a mode in `network`.
pub(crate) fn decode_mode(
    cx: &mut Context,
    fields: &Fields<'_>,
    joins: &mut Vec<Spanned<Join>>,
    network: &mut Option<Spanned<String>>,
) -> NetworkMode {
    let Some(item) = fields.unless_empty(cx, "network_mode") else { return NetworkMode::Networks };
    let Some(text) = item.text(cx) else { return NetworkMode::Networks };
    let has_any = |networks: &Item<'_>| {
        !networks.node.items().is_empty() || !networks.node.entries().is_empty()
    };
    let is_default = matches!(text, "default" | "bridge");
    if let Some(networks) = fields.get("networks")
        && has_any(&networks)
        && !is_default
    {
        let message = "networks and network_mode are mutually exclusive";
        cx.fail(&networks.location, Reason::Conflict, message);
    }
    if let Some(service) = joined_service(cx, &item, "network_mode", text, joins) {
        return NetworkMode::Service(service);
    }
    match text {
        "none" => NetworkMode::None,
        "host" => NetworkMode::Host,
        _ if is_default => NetworkMode::Networks,
        // `joined_service` has already reported the error.
        _ if text.starts_with("container:") || text.starts_with("service:") => {
            NetworkMode::Networks
        }
        _ => {
            *network = Some(item.spanned(text.to_owned()));
            NetworkMode::Networks
        }
    }
}

/// Attaches each service to the network that its `network_mode` names: one of this file, by its key
/// or its name under docker compose, or else a network of the cluster.
pub(crate) fn resolve_named_modes(
    cx: &mut Context,
    compose: &Node,
    deployment: &DeploymentName,
    declared: &mut BTreeMap<String, Spanned<NetworkSpec>>,
    drafts: &mut [Draft],
) {
    const MODES: [&str; 4] = ["bridge", "none", "host", "service:<name>"];
    let written = compose.get("networks").map_or(&[][..], Node::entries);
    for draft in drafts {
        let Some(Spanned { value: name, location }) = draft.mode_network.take() else { continue };
        let by_name = written
            .iter()
            .find(|network| network.value.get("name").and_then(Node::text) == Some(&name));
        let own = name.strip_prefix(&format!("{deployment}_"));
        let mut keys =
            [by_name.map(|network| network.key.as_str()), Some(&name), own].into_iter().flatten();
        let key = keys.find(|key| *key == "default" || declared.contains_key(*key));
        if key.is_none() {
            // A network of the cluster is made at its first use, so a typo would go unnoticed.
            if nearest(&name, MODES).is_some() || name.contains(':') {
                cx.unknown_value(&location, &name, &MODES);
                continue;
            }
            let external = Some(full_name(cx, &location, name.clone()));
            let network = NetworkSpec { external, ..NetworkSpec::default() };
            declared.insert(name.clone(), Spanned::new(network, &location));
        }
        draft.networks.push(Spanned::new(named(key.unwrap_or(&name)), &location));
    }
}

/// Decodes `networks` of a service: a list of names, or a map with options.
pub(crate) fn decode_attachments(
    cx: &mut Context,
    fields: &Fields<'_>,
) -> Vec<Spanned<NetworkAttachment>> {
    let Some(item) = fields.get("networks") else { return Vec::new() };
    let mut attachments: Vec<Spanned<NetworkAttachment>> = Vec::new();
    let mut seen = BTreeSet::new();
    if item.is_list() {
        for entry in item.list(cx) {
            let Some(key) = entry.non_blank(cx) else { continue };
            if !seen.insert(canonical_key(&key).to_owned()) {
                cx.fail(&entry.location, Reason::Conflict, format!("{key} is listed twice"));
                continue;
            }
            attachments.push(entry.spanned(named(&key)));
        }
        return attachments;
    }
    for (key, location, value) in item.entries(cx) {
        attachments.push(Spanned::new(attachment(cx, key, &value), &location));
    }
    attachments
}

/// Returns an attachment with default options.
pub(crate) fn named(key: &str) -> NetworkAttachment {
    NetworkAttachment { network: canonical_key(key).to_owned(), ..NetworkAttachment::default() }
}

fn attachment(cx: &mut Context, key: &str, item: &Item<'_>) -> NetworkAttachment {
    let fields = item.map(cx, &ATTACHMENT);
    NetworkAttachment {
        aliases: fields.strings(cx, "aliases"),
        priority: fields.int(cx, "priority", i64::MIN..=i64::MAX).unwrap_or_default(),
        gw_priority: fields.int(cx, "gw_priority", i64::MIN..=i64::MAX).unwrap_or_default(),
        interface_name: fields.string_unless_empty(cx, "interface_name"),
        mac_address: fields.unless_empty(cx, "mac_address").and_then(|item| mac_address(cx, &item)),
        ..named(key)
    }
}

/// Decodes top-level `networks`.
pub(crate) fn decode_declared(
    cx: &mut Context,
    root: &Fields<'_>,
) -> BTreeMap<String, Spanned<NetworkSpec>> {
    let mut networks = BTreeMap::new();
    for (key, location, value) in root.entries(cx, "networks") {
        let network = declared(cx, key, &location, &value);
        networks.insert(canonical_key(key).to_owned(), Spanned::new(network, &location));
    }
    networks
}

fn declared(cx: &mut Context, key: &str, location: &Location, item: &Item<'_>) -> NetworkSpec {
    let fields = item.map(cx, &NETWORK);
    let (block_prefix, shared) = decode_extension(cx, &fields);
    let external = fields.get("external").and_then(|item| external(cx, &item));
    let name = fields.string_unless_empty(cx, "name");
    if let Some(old_name) = external {
        if let Some(item) = fields.get("x-jaco") {
            let message = "an external network is configured by its owner; remove this key";
            cx.fail(&item.location, Reason::Conflict, message);
        }
        if let Some(item) = fields.get("internal").filter(|item| item.boolean(cx) == Some(true)) {
            cx.warn(&item.location, "ignored: an external network is configured by its owner");
        }
        let name = name.or(old_name).unwrap_or_else(|| key.to_owned());
        return NetworkSpec {
            external: Some(full_name(cx, location, name)),
            ..NetworkSpec::default()
        };
    }
    check_driver(cx, &fields);
    if let Some(item) = fields.get("name")
        && name.is_some()
    {
        let message = "ignored: this network is private to the deployment; set `external: true` to \
                       share it by name";
        cx.warn(&item.location, message);
    }
    NetworkSpec {
        internal: fields.boolean(cx, "internal").unwrap_or_default(),
        external: None,
        labels: fields.pairs(cx, "labels"),
        block_prefix,
        shared,
    }
}

/// Qualifies a bare external network name as `<owner>/<network>` and checks the syntax of other
/// names. Only the cluster can check that the network exists.
fn full_name(cx: &mut Context, location: &Location, name: String) -> String {
    const FORM: &str = "expected the name of a network of the cluster, or <deployment>/<network>";
    if builtin(&name).is_some() {
        return name;
    }
    let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
    if is_plain && !name.starts_with("jaco_") {
        return format!("{CLUSTER_OWNER}/{name}");
    }
    let owner = match name.split_once('/') {
        Some((owner, key)) if !key.is_empty() && !key.contains('/') => Some(owner),
        Some(_) => None,
        None => name.strip_prefix("jaco_").and_then(|rest| Some(rest.split_once('_')?.0)),
    };
    if !owner.is_some_and(is_deployment_name) {
        cx.fail(location, Reason::Format, format!("{FORM}, got \"{name}\""));
    }
    name
}

/// Returns the network mode equivalent to one of Docker's built-in networks.
fn builtin(name: &str) -> Option<NetworkMode> {
    match name {
        "host" => Some(NetworkMode::Host),
        "none" => Some(NetworkMode::None),
        "bridge" => Some(NetworkMode::Networks),
        _ => None,
    }
}

/// Replaces attachments to Docker's built-in networks with the equivalent `network_mode`.
pub(crate) fn resolve_builtin(
    cx: &mut Context,
    declared: &mut BTreeMap<String, Spanned<NetworkSpec>>,
    drafts: &mut [Draft],
) {
    let mode_of = |network: &Spanned<NetworkSpec>| builtin(network.value.external.as_deref()?);
    for draft in
        drafts.iter_mut().filter(|draft| draft.container.network_mode == NetworkMode::Networks)
    {
        // The implicit network may itself be declared as one of the built-in networks.
        if draft.networks.is_empty() {
            draft.networks.push(Spanned::new(named(DEFAULT), &draft.location));
        }
        let is_alone = draft.networks.len() == 1;
        for Spanned { value, location } in &mut draft.networks {
            match declared.get(&value.network).and_then(mode_of) {
                None => {}
                Some(NetworkMode::Networks) => DEFAULT.clone_into(&mut value.network),
                Some(mode) if is_alone => draft.container.network_mode = mode,
                Some(_) => {
                    let message =
                        "the networks host and none cannot be combined with other networks";
                    DEFAULT.clone_into(&mut value.network);
                    cx.fail(location, Reason::Conflict, message);
                }
            }
        }
        // Several attachments may have been mapped to the implicit network.
        let mut seen = BTreeSet::new();
        draft.networks.retain(|spanned| seen.insert(spanned.value.network.clone()));
    }
    declared.retain(|_, network| mode_of(network).is_none());
}

/// Decodes `external`: a boolean, or the legacy map with a name. Returns `None` if not external,
/// otherwise the optional legacy name.
pub(crate) fn external(cx: &mut Context, item: &Item<'_>) -> Option<Option<String>> {
    const EXTERNAL: Schema = compose(&[honoured("name")]);
    if item.is_map() {
        return Some(item.map(cx, &EXTERNAL).string_unless_empty(cx, "name"));
    }
    item.boolean(cx)?.then_some(None)
}

fn check_driver(cx: &mut Context, fields: &Fields<'_>) {
    let Some(item) = fields.get("driver") else { return };
    let Some(text) = item.text(cx) else { return };
    if !matches!(text, "" | "bridge" | "overlay" | "default") {
        let message = format!("not supported: driver {text} bypasses isolation; remove it");
        cx.fail(&item.location, Reason::Unsupported, message);
    }
}

/// Decodes `block_prefix` and `shared` from a network's `x-jaco`.
fn decode_extension(cx: &mut Context, fields: &Fields<'_>) -> (Option<u8>, Sharing) {
    let fields = fields.section(cx, "x-jaco", &EXTENSION);
    let shared = fields.get("shared").map(|item| sharing(cx, &item)).unwrap_or_default();
    let prefix = fields.get("block_prefix").and_then(|item| item.int(cx, 22..=28));
    (prefix.and_then(|prefix| u8::try_from(prefix).ok()), shared)
}

/// Decodes `shared`: a boolean or a list of deployments.
fn sharing(cx: &mut Context, item: &Item<'_>) -> Sharing {
    if !item.is_list() {
        return match item.boolean(cx) {
            Some(true) => Sharing::Everybody,
            Some(false) | None => Sharing::Nobody,
        };
    }
    let mut names = BTreeSet::new();
    for entry in item.list(cx) {
        let Some(name) = entry.non_blank(cx) else { continue };
        if !is_deployment_name(&name) {
            cx.fail(
                &entry.location,
                Reason::Format,
                format!("\"{name}\" is not a valid deployment name"),
            );
            continue;
        }
        names.insert(DeploymentName::new(name));
    }
    if names.is_empty() { Sharing::Nobody } else { Sharing::Deployments(names) }
}
