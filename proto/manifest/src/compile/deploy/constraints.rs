//! Placement constraints and preferences.

use super::service::Draft;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured};
use jaco_model::NodeName;
use jaco_model::spec::{Constraint, ConstraintKey, Preference};
use std::net::IpAddr;

const PREFERENCE: Schema = compose(&[honoured("spread")]);
const KEYS: [(&str, ConstraintKey); 5] = [
    ("node.hostname", ConstraintKey::Hostname),
    ("node.id", ConstraintKey::Id),
    ("node.role", ConstraintKey::Role),
    ("node.platform.os", ConstraintKey::Os),
    ("node.platform.arch", ConstraintKey::Arch),
];

/// Decodes the key `constraints`.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Vec<Constraint> {
    let Some(item) = fields.get("constraints") else { return Vec::new() };
    item.non_empty_items(cx).iter().filter_map(|item| constraint(cx, item)).collect()
}

fn constraint(cx: &mut Context, item: &Item<'_>) -> Option<Constraint> {
    let text = item.non_blank(cx)?;
    let split = |operator| text.split_once(operator);
    let (key, equal, value) = match (split("!="), split("==")) {
        (Some((key, value)), _) => (key, false, value),
        (None, Some((key, value))) => (key, true, value),
        (None, None) => {
            let message = format!("expected <key>==<value> or <key>!=<value>, got \"{text}\"");
            return cx.reject(&item.location, Reason::Format, message);
        }
    };
    let key = constraint_key(cx, item, key.trim())?;
    let value = value.trim();
    let lower = value.to_ascii_lowercase();
    // Swarm compares case-insensitively and uses the architecture names of `uname`.
    let value = match (&key, lower.as_str()) {
        (ConstraintKey::Arch, "x86_64") => "amd64",
        (ConstraintKey::Arch, "aarch64") => "arm64",
        (ConstraintKey::Arch | ConstraintKey::Os | ConstraintKey::Role, lower) => lower,
        (ConstraintKey::Hostname | ConstraintKey::Id | ConstraintKey::Label(_), _) => value,
    };
    if key == ConstraintKey::Role {
        check_role(cx, item, equal, value);
    }
    Some(Constraint { key, equal, value: value.to_owned(), data: [].into(), ignores_case: false })
}

/// Makes a service's constraints ignore the letter case of values, as Swarm does.
pub(crate) fn ignore_case(draft: &mut Draft) {
    let own = draft.options.constraints.iter_mut().flatten();
    for constraint in draft.deploy.constraints.iter_mut().chain(own) {
        // The values of the other keys are in lower case on both sides.
        constraint.ignores_case = matches!(
            constraint.key,
            ConstraintKey::Hostname | ConstraintKey::Id | ConstraintKey::Label(_)
        );
    }
}

/// Replaces the host names in a service's constraints and `hosts` with the names of their nodes.
pub(crate) fn shorten_hostnames(cx: &mut Context, draft: &mut Draft) {
    let mut notice = |host: &str, node: &str| {
        cx.notice(&draft.location, &format!("the host {host} is taken as the node {node}"));
    };
    let own = draft.options.constraints.iter_mut().flatten();
    for constraint in draft.deploy.constraints.iter_mut().chain(own) {
        if constraint.key == ConstraintKey::Hostname && is_qualified(&constraint.value) {
            let node = node_name(&constraint.value);
            notice(&constraint.value, &node);
            constraint.value = node;
        }
    }
    let Some(hosts) = &mut draft.options.hosts else { return };
    for host in std::mem::take(&mut hosts.value) {
        let node = NodeName::new(node_name(host.as_str()));
        if is_qualified(host.as_str()) {
            notice(host.as_str(), node.as_str());
        }
        if !hosts.value.contains(&node) {
            hosts.value.push(node);
        }
    }
}

fn is_qualified(host: &str) -> bool {
    host.find('.').is_some_and(|dot| dot > 0) && host.parse::<IpAddr>().is_err()
}

/// A node is named after its host, in lower case and up to the first dot.
fn node_name(host: &str) -> String {
    match host.split_once('.') {
        Some((first_label, _)) if is_qualified(host) => first_label.to_ascii_lowercase(),
        _ => host.to_ascii_lowercase(),
    }
}

fn constraint_key(cx: &mut Context, item: &Item<'_>, key: &str) -> Option<ConstraintKey> {
    if let Some(label) = label(cx, item, key) {
        return Some(ConstraintKey::Label(label));
    }
    let found = KEYS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
    if found.is_none() {
        let names = KEYS.map(|(name, _)| name);
        cx.unknown_value(&item.location, key, &[&names[..], &["node.labels.<label>"]].concat());
    }
    found.map(|(_, key)| key)
}

/// Extracts the label from `node.labels.<label>` or `engine.labels.<label>`.
fn label(cx: &mut Context, item: &Item<'_>, key: &str) -> Option<String> {
    let after = |prefix: &str| {
        let (head, label) = key.split_at_checked(prefix.len())?;
        (head.eq_ignore_ascii_case(prefix) && !label.is_empty()).then(|| label.to_owned())
    };
    let Some(label) = after("engine.labels.") else { return after("node.labels.") };
    cx.warn(&item.location, format!("engine labels are not supported; set the node label {label}"));
    Some(label)
}

fn check_role(cx: &mut Context, item: &Item<'_>, equal: bool, value: &str) {
    if !matches!(value, "manager" | "worker") {
        cx.unknown_value(&item.location, value, &["manager", "worker"]);
    } else if equal == (value == "worker") {
        let message = "only non-voting nodes count as workers, and a small cluster may have \
                       none; use a node label";
        cx.warn(&item.location, message);
    }
}

/// Decodes the key `preferences`.
pub(crate) fn decode_preferences(cx: &mut Context, fields: &Fields<'_>) -> Vec<Preference> {
    fields.list(cx, "preferences").iter().filter_map(|item| preference(cx, item)).collect()
}

fn preference(cx: &mut Context, item: &Item<'_>) -> Option<Preference> {
    let spread = item.map(cx, &PREFERENCE).require(cx, "spread")?;
    let text = spread.non_blank(cx)?;
    let label = label(cx, &spread, &text);
    // Spreading over nodes is the default and needs no warning. Swarm also ignores other keys.
    if label.is_none() && !matches!(text.as_str(), "node.id" | "node.hostname") {
        cx.warn(&spread.location, format!("ignored: expected node.labels.<label>, got \"{text}\""));
    }
    Some(Preference { label: label? })
}
