//! Reads Traefik's static configuration from the flags and variables of its own service.

use super::candidate::{Scheme, Translated, split, unknown};
use super::labelled::LabelledService;
use super::traefik::{Settings, is_off, is_true, named};
use jaco_model::spec::ContainerSpec;
use std::collections::BTreeMap;

/// Customary names of entry points, for configurations that are not among the files.
const USUAL_NAMES: [(&str, Scheme); 5] = [
    ("http", Scheme::Http),
    ("https", Scheme::Https),
    ("web", Scheme::Http),
    ("web-secure", Scheme::Https),
    ("websecure", Scheme::Https),
];

/// Parts of the paths from which Traefik reads its configuration.
const FILES: [&str; 3] = ["traefik.y", "traefik.toml", "/etc/traefik"];

/// The static configuration, as far as the compose file has it.
pub(super) struct Config<'a, 'd> {
    flags: Settings<'d>,
    entry_points: BTreeMap<String, Settings<'d>>,
    /// The services that run Traefik.
    proxies: Vec<&'a LabelledService<'d>>,
}

/// The combined effect of a router's entry points.
pub(super) struct EntryPoints<'d> {
    pub(super) scheme: Scheme,
    /// True if each of them either uses TLS or redirects.
    pub(super) is_never_plain: bool,
    /// Lists of middlewares that run before those of the router.
    pub(super) middlewares: Vec<&'d str>,
    /// The defaults for the `tls` settings of the router.
    pub(super) tls: Settings<'d>,
    /// An error if one of them may restrict access in a way that has no equivalent.
    pub(super) checked: Translated,
    /// See [`super::candidate::Candidate::doubt`].
    pub(super) doubt: Option<String>,
}

impl<'a, 'd> Config<'a, 'd> {
    pub(super) fn new(all: &'a [LabelledService<'d>]) -> Config<'a, 'd> {
        let mut flags = Settings::new();
        let mut proxies = Vec::new();
        for service in all {
            let own = flags_of(&service.draft.container);
            // Traefik's own service is recognised by its flags.
            if own
                .keys()
                .any(|flag| flag.starts_with("providers.") || flag.starts_with("entrypoints."))
            {
                flags.extend(own);
                proxies.push(service);
            }
        }
        Config { entry_points: named(&flags, "entrypoints."), flags, proxies }
    }

    /// Returns the default of the label `traefik.enable`.
    pub(super) fn exposed_by_default(&self) -> Option<&&'d str> {
        let of = |provider| self.flags.get(&format!("providers.{provider}.exposedbydefault"));
        of("docker").or(of("swarm"))
    }

    pub(super) fn uses_dns_challenge(&self, resolver: &str) -> bool {
        let prefix = format!("certificatesresolvers.{}.acme.dnschallenge", resolver.to_lowercase());
        self.flags.keys().any(|key| key.starts_with(&prefix))
    }

    /// Combines the entry points of a router. One without a list uses those with `asDefault`, or
    /// else all of them.
    pub(super) fn entry_points(&self, list: Option<&str>, priority: i64) -> EntryPoints<'d> {
        let mut names: Vec<String> =
            list.into_iter().flat_map(split).map(str::to_lowercase).collect();
        if names.is_empty() {
            let is_default = |settings: &Settings<'_>| {
                settings.get("asdefault").is_some_and(|flag| is_true(flag))
            };
            let defaults = self.entry_points.iter().filter(|(_, settings)| is_default(settings));
            names.extend(defaults.map(|(name, _)| name.clone()));
        }
        let is_listed = !names.is_empty();
        if !is_listed {
            names.extend(self.entry_points.keys().cloned());
        }
        let mut all = EntryPoints {
            scheme: Scheme::Any,
            is_never_plain: !names.is_empty(),
            middlewares: Vec::new(),
            tls: Settings::new(),
            checked: Ok(()),
            doubt: self.unread_part(),
        };
        let undefined = Settings::new();
        let mut schemes = Vec::new();
        for name in &names {
            let settings = self.entry_points.get(name).unwrap_or(&undefined);
            all.add(name, settings);
            let port = settings.get("address").and_then(|address| port_of(address));
            let Some(scheme) = self.scheme(name, settings, port) else {
                // A port such as 8080 is often closed to the public.
                if is_listed {
                    all.checked = unknown(&format!("the entry point {name}"));
                }
                continue;
            };
            schemes.push(scheme);
            all.is_never_plain &= scheme == Scheme::Https || redirects(settings, priority);
            all.doubt = all.doubt.or_else(|| self.proxies.first()?.limited_reach(port));
        }
        match schemes[..] {
            [first, ..] if is_listed && schemes.iter().all(|scheme| *scheme == first) => {
                all.scheme = first
            }
            [] if !names.is_empty() => {
                all.is_never_plain = false;
                all.doubt.get_or_insert_with(|| "Traefik used neither port 80 nor 443".to_owned());
            }
            _ => {}
        }
        if names.is_empty() {
            all.doubt = all.doubt.or_else(|| self.proxies.first()?.limited_reach(None));
        }
        all
    }

    /// Returns the scheme of an entry point that has a customary name or is on port 80 or 443.
    fn scheme(&self, name: &str, settings: &Settings<'_>, port: Option<u16>) -> Option<Scheme> {
        let ports = self.proxies.iter().flat_map(|proxy| proxy.ports());
        let published =
            ports.filter(|entry| Some(entry.target) == port).find_map(|entry| entry.published);
        let by_name =
            USUAL_NAMES.iter().find(|(usual, _)| *usual == name).map(|(_, scheme)| *scheme);
        let scheme = by_name.or(match published.or(port) {
            Some(80) => Some(Scheme::Http),
            Some(443) => Some(Scheme::Https),
            _ => None,
        })?;
        let has_tls = settings.keys().any(|key| key.starts_with("http.tls"));
        Some(if has_tls && !is_off(settings.get("http.tls")) { Scheme::Https } else { scheme })
    }

    /// Names a part of the configuration that the compose file does not show.
    fn unread_part(&self) -> Option<String> {
        let [proxy] = self.proxies[..] else {
            return Some("Traefik's configuration is not in this compose file".to_owned());
        };
        if proxy.draft.build.is_some() || FILES.iter().any(|file| proxy.mounts(file)) {
            return Some(format!("{} may read a configuration file", proxy.draft.name));
        }
        // Other providers can define routers, and the TLS option `default`, which applies to all.
        let is_unread = |key: &&String| match key.split('.').collect::<Vec<_>>()[..] {
            ["configfile"] | [.., "constraints"] => true,
            ["providers", provider, ..] => {
                !matches!(provider, "docker" | "swarm" | "providersthrottleduration")
            }
            _ => false,
        };
        let flag = self.flags.keys().find(is_unread)?;
        Some(format!("--{flag} may add access rules such as client certificates"))
    }
}

impl<'d> EntryPoints<'d> {
    fn add(&mut self, name: &str, settings: &Settings<'d>) {
        for (key, value) in settings {
            let is_everywhere =
                || [":", "0.0.0.0:", "[::]:"].iter().any(|host| value.starts_with(host));
            if key.starts_with("http.middlewares") {
                self.middlewares.push(value);
            } else if key == "http.tls.options" || (key == "address" && !is_everywhere()) {
                // TLS options or a specific listen address may restrict access.
                self.checked = unknown(&format!("--entrypoints.{name}.{key}"));
            } else if let Some(key) =
                key.strip_prefix("http.").filter(|key| key.starts_with("tls."))
            {
                self.tls.insert(key.to_owned(), value);
            }
        }
    }
}

/// Returns true if an entry point redirects the requests of a router with the given priority.
fn redirects(settings: &Settings<'_>, priority: i64) -> bool {
    let own =
        settings.get("http.redirections.entrypoint.priority").and_then(|text| text.parse().ok());
    settings.contains_key("http.redirections.entrypoint.to") && own.unwrap_or(i64::MAX) >= priority
}

/// Returns the port of `[host]:port[/tcp]`.
fn port_of(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.trim_end_matches("/tcp").parse().ok()
}

/// Collects settings given as `--a.b=c`, `--a.b c` or `TRAEFIK_A_B=c`.
pub(super) fn flags_of(container: &ContainerSpec) -> Settings<'_> {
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
