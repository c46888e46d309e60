//! Reads Traefik routers and services, and the static configuration found in the compose file.

use super::candidate::{Candidate, Keys, LabelledService, Scheme, Translated, split, unknown};
use super::middleware::Chain;
use super::{CANDIDATES_MAX, rule};
use crate::compile::context::Context;
use std::collections::BTreeMap;

/// Values by lower-case key.
pub(super) type Settings<'d> = BTreeMap<String, &'d str>;

/// Prefixes of labels that are either translated or irrelevant to HTTP routes.
const KNOWN: [&str; 8] = [
    "enable",
    "docker.",
    "swarm.",
    "tcp.",
    "udp.",
    "http.routers.",
    "http.services.",
    "http.middlewares.",
];

/// The part of Traefik's configuration that all services share.
pub(super) struct Traefik<'d> {
    /// `None` for a name with conflicting definitions.
    middlewares: BTreeMap<String, Option<Settings<'d>>>,
    /// Flags and variables of the proxy's own service.
    flags: Settings<'d>,
    /// True if `flags` is the entire static configuration.
    is_config_complete: bool,
}

/// Returns true if the service has a Traefik rule.
pub(super) fn is_used(service: &LabelledService<'_>) -> bool {
    let labels = labels(service);
    !is_off(labels.get("enable")) && labels.keys().any(|key| key.rsplit('.').next() == Some("rule"))
}

impl<'d> Traefik<'d> {
    pub(super) fn new(all: &[LabelledService<'d>]) -> Traefik<'d> {
        let (mut middlewares, mut flags, mut proxies) =
            (BTreeMap::new(), Settings::new(), Vec::new());
        for service in all {
            for (name, settings) in named(&labels(service), "http.middlewares.") {
                let known = middlewares.entry(name).or_insert_with(|| Some(settings.clone()));
                known.take_if(|known| *known != settings);
            }
            let own = flags_of(service);
            // Traefik's own service is recognised by its flags.
            if own
                .keys()
                .any(|key| key.starts_with("providers.") || key.starts_with("entrypoints."))
            {
                flags.extend(own);
                proxies.push(service);
            }
        }
        let files = ["traefik.y", "traefik.toml", "/etc/traefik"];
        let is_config_complete = matches!(proxies[..], [one] if !files.iter().any(|it| one.mounts(it)))
            && !flags.keys().any(|key| key == "configfile" || key.ends_with(".constraints"));
        Traefik { middlewares, flags, is_config_complete }
    }

    /// Returns the candidates of one service.
    pub(super) fn read(
        &self,
        cx: &mut Context,
        service: &LabelledService<'d>,
    ) -> Vec<Candidate<'d>> {
        let labels = labels(service);
        let default = |provider| self.flags.get(&format!("providers.{provider}.exposedbydefault"));
        if is_off(labels.get("enable").or_else(|| default("docker").or(default("swarm")))) {
            return Vec::new();
        }
        let location = &service.draft.location;
        let is_rule = |key: &&String| key.rsplit('.').next() == Some("rule");
        for key in labels.keys().filter(is_rule).filter(|key| !key.starts_with("http.routers.")) {
            let message = format!("no route from traefik.{key}; write a route, or publish a port");
            cx.warn(location, message);
        }
        let unknown_label =
            labels.keys().find(|key| !KNOWN.iter().any(|known| key.starts_with(known)));
        let backends = named(&labels, "http.services.");
        let mut found = Vec::new();
        for (name, router) in named(&labels, "http.routers.") {
            let label = format!("traefik.http.routers.{name}");
            if !router.contains_key("rule") {
                cx.warn(location, format!("no route from {label}; add a rule"));
            } else if found.len() <= CANDIDATES_MAX {
                let keys = match unknown_label {
                    Some(key) => unknown(&format!("traefik.{key}")),
                    None => backend(service, &router, &backends),
                };
                found.extend(self.router(service, &label, &router, keys));
            }
        }
        found
    }

    fn router(
        &self,
        service: &LabelledService<'d>,
        label: &str,
        router: &Settings<'d>,
        keys: Translated<Keys>,
    ) -> Vec<Candidate<'d>> {
        let get = |key: &str| router.get(key).copied();
        let entries: Vec<&str> = split(get("entrypoints").unwrap_or("web,websecure")).collect();
        let has_tls = !is_off(router.get("tls")) && router.keys().any(|key| key.starts_with("tls"));
        let scheme = match entries[..] {
            _ if has_tls => Scheme::Https,
            ["websecure"] => Scheme::Https,
            ["web"] => Scheme::Http,
            _ => Scheme::Any,
        };
        let mut chain = Chain::new(&self.middlewares, keys.clone().unwrap_or_default());
        let added = self.add_entry_points(&mut chain, get("entrypoints"));
        let added = added.and_then(|()| chain.add(get("middlewares").unwrap_or_default()));
        if chain.redirects && scheme == Scheme::Http {
            // Routes with a certificate redirect to HTTPS by default.
            return Vec::new();
        }
        let checked = added.and(check_router(label, router)).and(keys);
        let rule = get("rule").unwrap_or_default();
        let priority = get("priority").and_then(|it| it.parse().ok()).filter(|it| *it != 0);
        // Traefik's default priority is the length of the rule.
        let priority = priority.unwrap_or(i64::try_from(rule.len()).unwrap_or(i64::MAX));
        let candidate = |term: rule::Term<'_>| {
            let keys = match term.unknown {
                Some(part) => unknown(&format!("{part} in its rule")),
                None => checked.clone().and_then(|_| chain.keys_for(term.path)),
            };
            let plain = Candidate::new(service.draft, label, term.host, term.path, keys);
            Candidate { scheme, priority, is_unconfirmed: !self.is_config_complete, ..plain }
        };
        rule::parse(rule).into_iter().map(candidate).collect()
    }

    /// Adds the middlewares of a router's entry points. A router that lists no entry points uses
    /// all of them.
    fn add_entry_points(&self, chain: &mut Chain<'_>, names: Option<&str>) -> Translated {
        let is_usual = |name: &&str| matches!(*name, "web" | "websecure");
        if let Some(other) = names.into_iter().flat_map(split).find(|name| !is_usual(name)) {
            return unknown(&format!("the entry point {other}"));
        }
        for (name, entry) in named(&self.flags, "entrypoints.") {
            if names.is_some_and(|names| split(names).all(|own| own != name)) {
                continue;
            }
            for (key, value) in entry {
                let is_everywhere = || value.starts_with(':') || value.starts_with("0.0.0.0:");
                if key.starts_with("http.middlewares") {
                    chain.add(value)?;
                } else if key == "http.tls.options" || (key == "address" && !is_everywhere()) {
                    // TLS options or a specific listen address may restrict access.
                    return unknown(&format!("--entrypoints.{name}.{key}"));
                }
            }
        }
        Ok(())
    }
}

fn check_router(label: &str, router: &Settings<'_>) -> Translated {
    let read =
        ["rule", "entrypoints", "middlewares", "priority", "service", "tls", "tls.certresolver"];
    let is_known = |key: &str| read.contains(&key) || key.starts_with("tls.domains");
    router
        .keys()
        .find(|key| !is_known(key))
        .map_or(Ok(()), |key| unknown(&format!("{label}.{key}")))
}

/// Returns the route keys for the Traefik service that a router targets.
fn backend(
    service: &LabelledService<'_>,
    router: &Settings<'_>,
    backends: &BTreeMap<String, Settings<'_>>,
) -> Translated<Keys> {
    let chosen = match router.get("service") {
        Some(name) => {
            let missing = || format!("its service {name} is not defined in the same labels");
            Some(backends.get_key_value(&local_name(name)).ok_or_else(missing)?)
        }
        None if backends.len() > 1 => {
            return Err("several Traefik services are defined and it selects none".to_owned());
        }
        None => backends.first_key_value(),
    };
    let (mut keys, mut port) = (Keys::default(), service.only_port());
    if let Some((name, settings)) = chosen {
        for (key, value) in settings {
            match key.as_str() {
                "loadbalancer.server.port" => port = Some((*value).to_owned()),
                "loadbalancer.server.scheme" => keys.set(&["upstream_protocol"], value)?,
                "loadbalancer.passhostheader" if is_true(value) => {}
                "loadbalancer.passhostheader" => keys.set(&["host_header"], "upstream")?,
                _ => return unknown(&format!("traefik.http.services.{name}.{key}")),
            }
        }
    }
    let port = port.ok_or("traefik.http.services.NAME.loadbalancer.server.port is missing")?;
    keys.set(&["port"], &port)?;
    Ok(keys)
}

/// Strips the `@docker` or `@swarm` provider suffix and converts to lower case.
pub(super) fn local_name(name: &str) -> String {
    name.trim_end_matches("@docker").trim_end_matches("@swarm").to_ascii_lowercase()
}

pub(super) fn is_true(value: &str) -> bool {
    ["true", "t", "1"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

fn is_off(value: Option<&&str>) -> bool {
    value.is_some_and(|value| !is_true(value))
}

/// Returns the Traefik labels without their `traefik.` prefix.
fn labels<'d>(service: &LabelledService<'d>) -> Settings<'d> {
    let own =
        |key: &str| Some(key.trim().to_ascii_lowercase().strip_prefix("traefik.")?.to_owned());
    service.labels().filter_map(|(key, value)| Some((own(key)?, value))).collect()
}

/// Collects settings given as `--a.b=c`, `--a.b c` or `TRAEFIK_A_B=c`.
fn flags_of<'d>(service: &LabelledService<'d>) -> Settings<'d> {
    let container = &service.draft.container;
    let mut flags = Settings::new();
    for (name, value) in &container.environment {
        let key = name.strip_prefix("TRAEFIK_").map(|key| key.replace('_', "."));
        flags.extend(key.map(|key| (key.to_ascii_lowercase(), value.as_str())));
    }
    let mut words = container.command.iter().flatten().peekable();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--") else { continue };
        let next = words.next_if(|next| !next.starts_with('-')).map_or("true", String::as_str);
        let (key, value) = flag.split_once('=').unwrap_or((flag, next));
        let mut key = key.to_ascii_lowercase();
        if key.ends_with(".middlewares") {
            // The flag can be repeated, so each occurrence gets a unique key.
            key = format!("{key}[{}]", flags.len());
        }
        flags.insert(key, value);
    }
    flags
}

/// Groups settings of the form `<prefix><name>.<key>` by name.
fn named<'d>(settings: &Settings<'d>, prefix: &str) -> BTreeMap<String, Settings<'d>> {
    let mut found: BTreeMap<String, Settings<'d>> = BTreeMap::new();
    for (key, value) in settings {
        if let Some((name, key)) = key.strip_prefix(prefix).and_then(|rest| rest.split_once('.')) {
            found.entry(name.to_owned()).or_default().insert(key.to_owned(), value);
        }
    }
    found
}
