//! Reads the labels that define Traefik's routers and services.

use super::candidate::{Candidate, Keys, Scheme, Translated, unknown};
use super::image_port::DefaultPort;
use super::labelled::LabelledService;
use super::middleware::Chain;
use super::traefik_config::Config;
use super::{CANDIDATES_MAX, rule};
use crate::compile::decode::context::Context;
use std::collections::BTreeMap;

/// Values by lower-case key.
pub(super) type Settings<'d> = BTreeMap<String, &'d str>;

/// The valid prefixes of labels for HTTP. Any other makes Traefik ignore the whole container.
const SECTIONS: [&str; 3] = ["http.routers.", "http.services.", "http.middlewares."];

/// The part of Traefik's configuration that all services share.
pub(super) struct Traefik<'a, 'd> {
    /// `None` for a name with conflicting definitions.
    middlewares: BTreeMap<String, Option<Settings<'d>>>,
    config: Config<'a, 'd>,
    services: &'a [LabelledService<'d>],
}

/// Returns true if the service has a Traefik rule.
pub(super) fn is_used(service: &LabelledService<'_>) -> bool {
    let labels = labels(service);
    !is_off(labels.get("enable")) && labels.keys().any(|key| key.rsplit('.').next() == Some("rule"))
}

impl<'a, 'd> Traefik<'a, 'd> {
    pub(super) fn new(all: &'a [LabelledService<'d>]) -> Traefik<'a, 'd> {
        let mut middlewares = BTreeMap::new();
        for service in all {
            for (name, settings) in named(&labels(service), "http.middlewares.") {
                let known = middlewares.entry(name).or_insert_with(|| Some(settings.clone()));
                known.take_if(|known| *known != settings);
            }
        }
        Traefik { middlewares, config: Config::new(all), services: all }
    }

    /// Returns the candidates of one service.
    pub(super) fn read(
        &self,
        cx: &mut Context,
        service: &LabelledService<'d>,
    ) -> Vec<Candidate<'d>> {
        let labels = labels(service);
        if is_off(labels.get("enable").or(self.config.exposed_by_default())) {
            return Vec::new();
        }
        let location = &service.draft.location;
        let is_rule = |key: &&String| key.rsplit('.').next() == Some("rule");
        for key in labels.keys().filter(is_rule).filter(|key| !key.starts_with("http.routers.")) {
            let message = format!("no route from traefik.{key}; write a route, or publish a port");
            cx.warn(location, message);
        }
        let mut http = labels.keys().filter(|key| key.starts_with("http"));
        let unknown_label =
            http.find(|key| !SECTIONS.iter().any(|section| key.starts_with(section)));
        let backends = named(&labels, "http.services.");
        let mut found = Vec::new();
        for (name, router) in named(&labels, "http.routers.") {
            let label = format!("traefik.http.routers.{name}");
            if !router.contains_key("rule") {
                let fix = if router.contains_key("middlewares") {
                    "its middlewares protect nothing: correct its name, or add a rule"
                } else {
                    "add a rule"
                };
                cx.warn(location, format!("no route from {label}; {fix}"));
            } else if found.len() <= CANDIDATES_MAX {
                let keys = match unknown_label {
                    Some(key) => unknown(&format!("traefik.{key}")),
                    None => backend(service, &router, &backends),
                };
                found.extend(self.router(service, &label, &router, keys));
            }
        }
        // Later versions ignore the labels of Traefik 1, but that version may be the one in use.
        let mut old = labels.keys().filter(|key| key.contains("frontend."));
        if let Some(key) = old.find(|key| key.contains(".auth.") || key.contains(".whitelist")) {
            let doubt = format!("traefik.{key} is not translated");
            found.iter_mut().for_each(|candidate| candidate.doubt = Some(doubt.clone()));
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
        let rule = get("rule").unwrap_or_default();
        let priority =
            get("priority").and_then(|text| text.parse().ok()).filter(|priority| *priority != 0);
        // Traefik's default priority is the length of the rule.
        let priority = priority.unwrap_or(i64::try_from(rule.len()).unwrap_or(i64::MAX));
        let entries = self.config.entry_points(get("entrypoints"), priority);
        let has_tls = !is_off(router.get("tls")) && router.keys().any(|key| key.starts_with("tls"));
        let scheme = if has_tls { Scheme::Https } else { entries.scheme };
        let mut chain =
            Chain::new(&self.middlewares, self.services, keys.clone().unwrap_or_default());
        let mut lists = entries.middlewares.iter().copied().chain(get("middlewares"));
        let added = entries.checked.and_then(|()| lists.try_for_each(|list| chain.add(list)));
        let is_never_plain = scheme == Scheme::Https || chain.redirects || entries.is_never_plain;
        if is_never_plain && scheme == Scheme::Http {
            // Routes with a certificate redirect to HTTPS by default.
            return Vec::new();
        }
        let certificate_setting =
            self.certificate_setting(if has_tls { router } else { &entries.tls });
        let checked = added.and(check_router(label, router)).and(keys);
        let candidate = |term: rule::Term<'_>| {
            let keys = match term.unknown {
                Some(part) => unknown(&format!("{part} in its rule")),
                None => checked.clone().and_then(|_| chain.keys_for(term.path)),
            };
            let mut candidate = Candidate {
                scheme,
                is_never_plain,
                priority,
                doubt: chain.doubt.map(str::to_owned).or_else(|| entries.doubt.clone()),
                certificate_setting: certificate_setting.clone(),
                ..Candidate::new(service.draft, label, term.host, term.path, keys)
            };
            if term.is_exact {
                candidate.match_exactly(term.path);
            }
            candidate
        };
        rule::parse(rule).into_iter().map(candidate).collect()
    }

    /// Returns the value for [`Candidate::certificate_setting`].
    fn certificate_setting(&self, tls: &Settings<'_>) -> Option<String> {
        if let Some(resolver) = tls.get("tls.certresolver")
            && self.config.uses_dns_challenge(resolver)
        {
            return Some(format!("the DNS challenge of tls.certresolver {resolver}"));
        }
        tls.keys().any(|key| key.starts_with("tls.domains")).then(|| "tls.domains".into())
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
    let mut keys = Keys::default();
    let mut port = None;
    if let Some((name, settings)) = chosen {
        for (key, value) in settings {
            match key.as_str() {
                "loadbalancer.server.port" => port = Some(*value),
                "loadbalancer.server.scheme" => keys.set(&["upstream_protocol"], value)?,
                "loadbalancer.passhostheader" if is_true(value) => {}
                "loadbalancer.passhostheader" => keys.set(&["host_header"], "upstream")?,
                _ => sticky(&mut keys, key, value)
                    .unwrap_or_else(|| unknown(&format!("traefik.http.services.{name}.{key}")))?,
            }
        }
    }
    keys.set_port(port, DefaultPort::Lowest, service)?;
    Ok(keys)
}

/// Translates an option of the sticky cookie. Returns `None` for any other.
fn sticky(keys: &mut Keys, key: &str, value: &str) -> Option<Translated> {
    let (key, value) = match key.strip_prefix("loadbalancer.sticky")? {
        "" | ".cookie" if !is_true(value) => return Some(Ok(())),
        ".cookie.name" => ("cookie", value.to_owned()),
        ".cookie.samesite" => ("same_site", value.to_ascii_lowercase()),
        ".cookie.maxage" => ("ttl", format!("{value}s")),
        // JACO's cookie is always `HttpOnly`, and `Secure` over HTTPS.
        "" | ".cookie" | ".cookie.httponly" | ".cookie.secure" => {
            return Some(keys.set_map("sticky"));
        }
        ".cookie.path" if value == "/" => return Some(keys.set_map("sticky")),
        _ => return None,
    };
    Some(keys.set(&["sticky", key], &value))
}

/// Strips the `@docker` or `@swarm` provider suffix and converts to lower case.
pub(super) fn local_name(name: &str) -> String {
    name.trim_end_matches("@docker").trim_end_matches("@swarm").to_ascii_lowercase()
}

pub(super) fn is_true(value: &str) -> bool {
    ["true", "t", "1"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

pub(super) fn is_off(value: Option<&&str>) -> bool {
    value.is_some_and(|value| !is_true(value))
}

/// Returns the Traefik labels without their `traefik.` prefix.
fn labels<'d>(service: &LabelledService<'d>) -> Settings<'d> {
    let own =
        |key: &str| Some(key.trim().to_ascii_lowercase().strip_prefix("traefik.")?.to_owned());
    service.labels().filter_map(|(key, value)| Some((own(key)?, value))).collect()
}

/// Groups settings of the form `<prefix><name>.<key>` by name.
pub(super) fn named<'d>(settings: &Settings<'d>, prefix: &str) -> BTreeMap<String, Settings<'d>> {
    let mut found: BTreeMap<String, Settings<'d>> = BTreeMap::new();
    for (key, value) in settings {
        if let Some((name, key)) = key.strip_prefix(prefix).and_then(|rest| rest.split_once('.')) {
            found.entry(name.to_owned()).or_default().insert(key.to_owned(), value);
        }
    }
    found
}
