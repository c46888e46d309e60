//! Decodes the capabilities, namespaces and sysctls of a service.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::deploy::service::Join;
use crate::node::{Entry, Node};
use jaco_model::ServiceName;
use jaco_model::spec::{Isolation, Security};
use std::collections::BTreeMap;

/// Decodes the security settings. `admission.rs` decides which of them need privileges.
pub(crate) fn decode(
    cx: &mut Context,
    fields: &Fields<'_>,
    joins: &mut Vec<Spanned<Join>>,
) -> Security {
    Security {
        privileged: fields.boolean(cx, "privileged").unwrap_or_default(),
        cap_add: capabilities(cx, fields, "cap_add"),
        cap_drop: capabilities(cx, fields, "cap_drop"),
        security_opt: fields.strings_unless_empty(cx, "security_opt"),
        sysctls: fields.pairs(cx, "sysctls"),
        ipc: isolation(cx, fields, "ipc", joins),
        pid: isolation(cx, fields, "pid", joins),
        uts_host: host_only(cx, fields, "uts"),
        userns_host: host_only(cx, fields, "userns_mode"),
        cgroup_host: fields
            .choice_unless_empty(cx, "cgroup", &[("private", false), ("host", true)])
            .unwrap_or_default(),
        cgroup_parent: fields.string_unless_empty(cx, "cgroup_parent"),
    }
}

/// Decodes capability names to upper case without the optional `CAP_` prefix.
fn capabilities(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Vec<String> {
    let Some(item) = fields.get(key) else { return Vec::new() };
    item.non_empty_items(cx).iter().filter_map(|item| capability(cx, item)).collect()
}

fn capability(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let upper = item.non_blank(cx)?.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    if name != "ALL" && !CAPABILITIES.contains(&name) {
        let mut problem =
            item.location.invalid(Reason::Unknown, format!("unknown capability \"{name}\""));
        problem.suggestion = cx.nearest(name, CAPABILITIES.iter().copied());
        cx.push(problem);
    }
    Some(name.to_owned())
}

fn isolation(
    cx: &mut Context,
    fields: &Fields<'_>,
    key: &'static str,
    joins: &mut Vec<Spanned<Join>>,
) -> Isolation {
    let Some(item) = fields.unless_empty(cx, key) else { return Isolation::Default };
    let Some(text) = item.text(cx) else { return Isolation::Default };
    if let Some(service) = joined_service(cx, &item, key, text, joins) {
        return Isolation::Service(service);
    }
    let words: &[(&str, Isolation)] = &[
        ("private", Isolation::Private),
        ("shareable", Isolation::Shareable),
        ("none", Isolation::None),
        ("host", Isolation::Host),
    ];
    // Of these values, `pid` supports only `host`.
    let words = if key == "pid" { &words[3..] } else { words };
    // `joined_service` has already reported the error.
    if text.starts_with("container:") || text.starts_with("service:") {
        return Isolation::Default;
    }
    match words.iter().find(|(word, _)| *word == text) {
        Some((_, isolation)) => isolation.clone(),
        None => {
            let mut known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            known.push("service:<name>");
            cx.unknown_value(&item.location, text, &known);
            Isolation::Default
        }
    }
}

/// Maps each `container_name` to its service.
pub(crate) fn containers(services: &Node) -> BTreeMap<String, String> {
    let named = |service: &Entry| {
        Some((service.value.get("container_name")?.text()?.into(), service.key.clone()))
    };
    services.entries().iter().filter_map(named).collect()
}

/// Resolves `service:<name>`, or `container:<name>` with a `container_name` of this deployment, and
/// records the join.
pub(crate) fn joined_service(
    cx: &mut Context,
    item: &Item<'_>,
    field: &'static str,
    text: &str,
    joins: &mut Vec<Spanned<Join>>,
) -> Option<ServiceName> {
    let name = match text.strip_prefix("container:").map(|name| (name, cx.containers.get(name))) {
        Some((_, Some(service))) => service.clone(),
        Some((name, None)) => {
            let message = format!(
                "not supported: no service here has container_name \"{name}\"; \
                 add that service to this deployment and use service:<name>"
            );
            return cx.reject(&item.location, Reason::Unsupported, message);
        }
        None => text.strip_prefix("service:")?.to_owned(),
    };
    if name.is_empty() {
        return cx.reject(&item.location, Reason::Format, "expected service:<name>");
    }
    let service = ServiceName::new(name);
    joins.push(item.spanned(Join { field, service: service.clone() }));
    Some(service)
}

fn host_only(cx: &mut Context, fields: &Fields<'_>, key: &str) -> bool {
    fields.choice_unless_empty(cx, key, &[("host", true)]).unwrap_or_default()
}

const CAPABILITIES: &[&str] = &[
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "SYSLOG",
    "WAKE_ALARM",
];
