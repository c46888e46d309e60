//! Decodes the service fields that are passed to Docker unchanged: image, process, user, hosts and
//! DNS, hooks and logging.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured, privileged};
use jaco_model::Millis;
use jaco_model::spec::{ContainerSpec, Hook, Logging, PullPolicy};
use std::collections::BTreeMap;

const HOOK: Schema = compose(&[
    honoured("command"),
    honoured("environment"),
    privileged("privileged"),
    honoured("user"),
    honoured("working_dir"),
]);
const LOGGING: Schema = compose(&[honoured("driver"), honoured("options")]);

/// Default of `stop_grace_period`.
const STOP_GRACE: Millis = Millis::secs(10);

/// Decodes the self-contained fields. Mounts, networks, healthcheck, resources and security have
/// their own modules.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> ContainerSpec {
    check_isolation(cx, fields);
    ContainerSpec {
        image: image(cx, fields),
        pull_policy: pull_policy(cx, fields),
        platform: fields.unless_empty(cx, "platform").and_then(|item| platform(cx, &item)),
        command: fields.get("command").and_then(|item| item.command(cx)),
        entrypoint: fields.get("entrypoint").and_then(|item| item.command(cx)),
        environment: environment(cx, fields),
        labels: labels(cx, fields),
        annotations: fields.pairs(cx, "annotations"),
        user: fields.string_unless_empty(cx, "user"),
        group_add: fields.strings_unless_empty(cx, "group_add"),
        working_dir: fields.string_unless_empty(cx, "working_dir"),
        hostname: fields.unless_empty(cx, "hostname").and_then(|item| hostname(cx, &item)),
        domainname: fields.string_unless_empty(cx, "domainname"),
        init: fields.boolean(cx, "init"),
        stdin_open: fields.boolean(cx, "stdin_open").unwrap_or_default(),
        tty: fields.boolean(cx, "tty").unwrap_or_default(),
        read_only: fields.boolean(cx, "read_only").unwrap_or_default(),
        extra_hosts: extra_hosts(cx, fields),
        dns: dns(cx, fields),
        dns_opt: fields.one_or_more_strings(cx, "dns_opt"),
        dns_search: fields.one_or_more_strings(cx, "dns_search"),
        mac_address: fields.unless_empty(cx, "mac_address").and_then(|item| mac_address(cx, &item)),
        stop_signal: fields.unless_empty(cx, "stop_signal").and_then(|item| signal(cx, &item)),
        stop_grace_period: fields.duration(cx, "stop_grace_period").unwrap_or(STOP_GRACE),
        post_start: hooks(cx, fields, "post_start"),
        pre_stop: hooks(cx, fields, "pre_stop"),
        logging: logging(cx, fields),
        runtime: fields.string_unless_empty(cx, "runtime"),
        storage_opt: fields.pairs(cx, "storage_opt"),
        ..ContainerSpec::default()
    }
}

fn image(cx: &mut Context, fields: &Fields<'_>) -> String {
    let Some(item) = fields.get("image") else { return String::new() };
    let text = item.non_blank(cx).unwrap_or_default();
    let name = text.split(['@', ':']).next().unwrap_or_default();
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-/:@[]+".contains(c);
    if text.is_empty() {
        return text;
    }
    if text.starts_with("http://") || text.starts_with("https://") {
        cx.fail(
            &item.location,
            Reason::Format,
            "an image reference must not start with http:// or https://",
        );
    } else if text.ends_with(':') {
        let message =
            format!("\"{text}\" has an empty tag; add a tag, or set its variable in .env");
        cx.fail(&item.location, Reason::Format, message);
    } else if !text.chars().all(legal) || text.ends_with([':', '@', '/']) || name.is_empty() {
        let message = format!("\"{text}\" is not an image reference such as nginx:1.27");
        cx.fail(&item.location, Reason::Format, message);
    } else if !text.contains('/')
        && text.chars().any(|c| c.is_ascii_uppercase())
        && name != name.to_ascii_lowercase()
    {
        let message = format!("image name \"{name}\" must be lower case");
        let suggestion = text.replacen(name, &name.to_ascii_lowercase(), 1);
        cx.push(item.location.invalid(Reason::Format, message).suggest(suggestion));
    }
    text
}

fn pull_policy(cx: &mut Context, fields: &Fields<'_>) -> PullPolicy {
    let Some(item) = fields.unless_empty(cx, "pull_policy") else { return PullPolicy::default() };
    let Some(text) = item.text(cx) else { return PullPolicy::default() };
    if matches!(text, "daily" | "weekly" | "refresh") || text.starts_with("every_") {
        cx.warn(
            &item.location,
            "periodic pulls are not supported; the tag is resolved at each apply",
        );
        return PullPolicy::default();
    }
    if text == "build" {
        let message =
            "the image is built only if it is missing; `jaco apply --build` always builds";
        cx.notice_at(&item.location, message);
    }
    let words = [
        ("always", PullPolicy::Always),
        ("missing", PullPolicy::Missing),
        ("if_not_present", PullPolicy::Missing),
        ("build", PullPolicy::Missing),
        ("never", PullPolicy::Never),
    ];
    item.choice(cx, &words).unwrap_or_default()
}

fn platform(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    if matches!(text.as_str(), "amd64" | "x86_64" | "arm64" | "aarch64" | "arm") {
        return Some(format!("linux/{text}"));
    }
    let parts = text.split('/').count();
    if !(1..=3).contains(&parts) || text.split('/').any(str::is_empty) {
        let message = format!("expected os/arch such as linux/amd64, got \"{text}\"");
        cx.fail(&item.location, Reason::Format, message);
    } else if text.split('/').next() == Some("windows") {
        let message = "not supported: nodes run Linux; use a linux/… image";
        cx.fail(&item.location, Reason::Unsupported, message);
    }
    Some(text)
}

fn environment(cx: &mut Context, fields: &Fields<'_>) -> BTreeMap<String, String> {
    let Some(item) = fields.get("environment") else { return BTreeMap::new() };
    let environment = item.pairs(cx);
    for (name, value) in &environment {
        super::templates::check_variable(cx, &item.location, name, value);
    }
    for key in environment.keys().filter(|key| key.ends_with(' ')) {
        let message = format!("\"{key}\" is not a variable name; remove the trailing space");
        cx.fail(&item.location, Reason::Format, message);
    }
    environment
}

/// Decodes `labels`, dropping those with the reserved prefix `jaco.` (except `jaco.io/`).
fn labels(cx: &mut Context, fields: &Fields<'_>) -> BTreeMap<String, String> {
    let Some(item) = fields.get("labels") else { return BTreeMap::new() };
    let mut labels = item.pairs(cx);
    labels.retain(|key, _| {
        let is_reserved = key.starts_with("jaco.") && !key.starts_with("jaco.io/");
        if is_reserved {
            cx.warn(&item.location, format!("ignored: label {key} is reserved for JACO"));
        }
        !is_reserved
    });
    labels
}

fn hostname(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    let sample = super::templates::sample(cx, &item.location, &text)?;
    // Deliberately lenient: the engine accepts any string, and media servers use the hostname as a
    // display name.
    if sample.len() > 253 || sample.contains(char::is_control) {
        cx.fail(&item.location, Reason::Format, format!("\"{text}\" is not a hostname"));
    }
    Some(text)
}

/// Decodes a list of `host:address` or `host=address`, or a map. A host may have several addresses.
fn extra_hosts(cx: &mut Context, fields: &Fields<'_>) -> Vec<String> {
    let Some(item) = fields.get("extra_hosts") else { return Vec::new() };
    let mut hosts = Vec::new();
    if item.is_list() {
        for entry in item.non_empty_items(cx) {
            let Some(text) = entry.text(cx) else { continue };
            // Try `=` first, because IPv6 addresses contain colons.
            let pair = text.split_once('=').or_else(|| text.split_once(':'));
            let Some((host, address)) = pair else {
                let message = format!("expected host:address, got \"{text}\"");
                cx.fail(&entry.location, Reason::Format, message);
                continue;
            };
            hosts.extend(address.split(',').filter_map(|one| extra_host(cx, &entry, host, one)));
        }
        return hosts;
    }
    for (host, _, value) in item.entries(cx) {
        for address in value.one_or_more_strings(cx) {
            hosts.extend(extra_host(cx, &value, host, &address));
        }
    }
    hosts
}

fn extra_host(cx: &mut Context, item: &Item<'_>, host: &str, address: &str) -> Option<String> {
    let bare = address.trim().trim_start_matches('[').trim_end_matches(']');
    if bare.is_empty() {
        cx.warn(&item.location, format!("ignored: {host} has no address"));
        return None;
    }
    if bare != "host-gateway" && bare.parse::<std::net::IpAddr>().is_err() {
        let message = format!("\"{bare}\" is neither an address nor host-gateway");
        return cx.reject(&item.location, Reason::Format, message);
    }
    Some(format!("{}:{bare}", host.trim()))
}

fn dns(cx: &mut Context, fields: &Fields<'_>) -> Vec<String> {
    let mut servers = Vec::new();
    for server in fields.one_or_many("dns") {
        let Some(text) = server.text(cx).filter(|text| !text.is_empty()) else { continue };
        servers.push(text.to_owned());
        if text.parse::<std::net::IpAddr>().is_err() {
            let message = format!("a name server must be an IP address, got \"{text}\"");
            cx.fail(&server.location, Reason::Format, message);
        }
    }
    servers
}

/// Decodes a MAC address and normalises it to lower case with colons.
pub(crate) fn mac_address(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    let parts: Vec<&str> = text.split([':', '-']).collect();
    let hex = |part: &&str| part.len() == 2 && part.bytes().all(|b| b.is_ascii_hexdigit());
    if parts.len() != 6 || !parts.iter().all(hex) {
        let message = format!("expected a MAC address such as 02:42:ac:11:00:02, got \"{text}\"");
        return cx.reject(&item.location, Reason::Format, message);
    }
    Some(parts.join(":").to_ascii_lowercase())
}

/// Decodes a signal written as `SIGTERM`, `TERM` or a number.
fn signal(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    const NAMES: [&str; 31] = [
        "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
        "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
        "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
    ];
    let text = item.non_blank(cx)?;
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let number = text.parse::<u8>().is_ok_and(|number| (1..=64).contains(&number));
    let realtime = name.starts_with("RTMIN") || name.starts_with("RTMAX");
    if !number && !realtime && !NAMES.contains(&name) {
        let message = format!("unknown signal \"{text}\"");
        let mut problem = item.location.invalid(Reason::Unknown, message);
        problem.suggestion = cx.nearest(name, NAMES).map(|name| format!("SIG{name}"));
        cx.push(problem);
        return None;
    }
    Some(text)
}

fn hooks(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Vec<Hook> {
    fields.list(cx, key).iter().filter_map(|hook| decode_hook(cx, hook)).collect()
}

fn decode_hook(cx: &mut Context, item: &Item<'_>) -> Option<Hook> {
    let fields = item.map(cx, &HOOK);
    Some(Hook {
        command: fields.require(cx, "command")?.command(cx)?,
        user: fields.string_unless_empty(cx, "user"),
        privileged: fields.boolean(cx, "privileged").unwrap_or_default(),
        working_dir: fields.string_unless_empty(cx, "working_dir"),
        environment: fields.pairs(cx, "environment"),
    })
}

fn logging(cx: &mut Context, fields: &Fields<'_>) -> Logging {
    let fields = fields.section(cx, "logging", &LOGGING);
    if fields.is_empty() {
        return Logging::default();
    }
    Logging {
        driver: fields.string_unless_empty(cx, "driver").unwrap_or(Logging::default().driver),
        options: fields.pairs(cx, "options"),
    }
}

fn check_isolation(cx: &mut Context, fields: &Fields<'_>) {
    let Some(item) = fields.unless_empty(cx, "isolation") else { return };
    if item.text(cx).is_some_and(|text| text != "default") {
        let message = "not supported: Windows only; remove it";
        cx.fail(&item.location, Reason::Unsupported, message);
    }
}
