//! Reads caddy-docker-proxy labels.
//!
//! `caddy` or `caddy_N` lists sites, and the labels below it are their directives. Blocks of the
//! same site are merged, so a directive applies to all services of the site.

use super::CANDIDATES_MAX;
use super::candidate::{Candidate, Keys, Scheme, Translated, unknown};
use super::forward_auth;
use super::labelled::LabelledService;
use crate::compile::deploy::service::Draft;
use std::collections::BTreeMap;

/// One label, applied to one site address.
struct Directive<'d> {
    service: &'d Draft,
    address: &'d str,
    label: &'d str,
    value: &'d str,
}

/// Returns true if the service declares a site.
pub(super) fn is_used(service: &LabelledService<'_>) -> bool {
    service.labels().any(|(key, value)| is_site(key, value))
}

/// Returns the candidates of all services.
pub(super) fn read<'d>(all: &[LabelledService<'d>]) -> Vec<Candidate<'d>> {
    let mut sites: BTreeMap<String, Vec<Directive<'d>>> = BTreeMap::new();
    let mut directives = all.iter().flat_map(directives);
    for directive in directives.by_ref().take(10 * CANDIDATES_MAX) {
        sites.entry(directive.host().to_ascii_lowercase()).or_default().push(directive);
    }
    // An unread directive might be a guard, so no site is translated in that case.
    let is_truncated = directives.next().is_some();
    let mut found = Vec::new();
    for site in sites.values() {
        let keys = if is_truncated {
            Err("there are too many labels".to_owned())
        } else {
            shared(site, all)
        };
        let proxies = site.iter().filter(|directive| directive.words() == ["reverse_proxy"]);
        match keys {
            Ok(keys) => found.extend(proxies.map(|directive| directive.proxy(keys.clone()))),
            Err(reason) => {
                found.extend(site.first().map(|directive| directive.candidate("", Err(reason))))
            }
        }
    }
    let doubt = doubt(all);
    let mut options = all.iter().flat_map(global_options);
    let setting = options.find(|label| label.contains(".acme_dns")).map(str::to_owned);
    for candidate in &mut found {
        candidate.doubt.clone_from(&doubt);
        candidate.certificate_setting.clone_from(&setting);
    }
    found
}

/// Returns the value for [`Candidate::doubt`]. Caddy merges the labels into its base Caddyfile.
fn doubt(all: &[LabelledService<'_>]) -> Option<String> {
    let is_proxy = |service: &&LabelledService<'_>| {
        service.draft.container.image.contains("caddy-docker-proxy")
    };
    let [proxy] = all.iter().filter(is_proxy).collect::<Vec<_>>()[..] else {
        return Some("Caddy's configuration is not in this compose file".to_owned());
    };
    let container = &proxy.draft.container;
    let mut words = container.command.iter().chain(&container.entrypoint).flatten();
    if container.environment.contains_key("CADDY_DOCKER_CADDYFILE_PATH")
        || words.any(|word| word.contains("caddyfile-path"))
        || proxy.draft.build.is_some()
        || proxy.mounts("Caddyfile")
    {
        return Some(format!("{} may read a base Caddyfile", proxy.draft.name));
    }
    let is_harmless = |label: &str| label.ends_with(".email") || label.contains(".acme_");
    match all.iter().flat_map(global_options).find(|label| !is_harmless(label)) {
        Some(label) => Some(format!("the global option {label} is not translated")),
        None => proxy.limited_reach(None),
    }
}

/// Returns the labels of the blocks that have neither a site nor the name of a snippet.
fn global_options<'d>(service: &LabelledService<'d>) -> Vec<&'d str> {
    let blocks: BTreeMap<_, _> = service.labels().collect();
    let is_global = |block| {
        unnumbered(block) == "caddy"
            && blocks.get(block).is_none_or(|addresses| addresses.is_empty())
    };
    let labels = service.labels().map(|(label, _)| label);
    labels
        .filter(|label| label.split_once('.').is_some_and(|(block, _)| is_global(block)))
        .collect()
}

/// Returns true if the label declares a site rather than global options or a snippet.
fn is_site(key: &str, value: &str) -> bool {
    unnumbered(key) == "caddy" && !value.is_empty() && !value.starts_with('(')
}

/// Strips the ordering prefix (`1_`) and the disambiguating suffix (`_1`).
fn unnumbered(word: &str) -> &str {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let word = match word.split_once('_') {
        Some((prefix, rest)) if is_number(prefix) => rest,
        _ => word,
    };
    match word.rsplit_once('_') {
        Some((rest, suffix)) if is_number(suffix) => rest,
        _ => word,
    }
}

fn directives<'d>(service: &LabelledService<'d>) -> impl Iterator<Item = Directive<'d>> {
    let sites: BTreeMap<_, _> =
        service.labels().filter(|(key, value)| is_site(key, value)).collect();
    service.labels().flat_map(move |(label, value)| {
        let site = label.split_once('.').and_then(|(block, _)| sites.get(block).copied());
        let addresses =
            site.unwrap_or_default().split([',', ' ']).filter(|address| !address.is_empty());
        addresses.map(move |address| Directive { service: service.draft, address, label, value })
    })
}

/// Returns the keys that all routes of a site share.
fn shared(site: &[Directive<'_>], all: &[LabelledService<'_>]) -> Translated<Keys> {
    let mut keys = Keys::default();
    for directive in site {
        let Directive { address, label, value, .. } = *directive;
        if !address.ends_with(directive.host()) || directive.host().is_empty() {
            return unknown(&format!("the address {address}"));
        }
        match directive.words()[..] {
            ["reverse_proxy"] if upstream(value).is_some() => {}
            ["encode"] => keys.set(&["compress"], "true")?,
            // The value is an ACME contact address.
            ["tls"] if value.contains('@') => {}
            ["basicauth" | "basic_auth"] if matches!(value, "" | "*" | "/*") => {
                keys.set(&["basic_auth", "forward"], "true")?;
            }
            ["basicauth" | "basic_auth", user] => {
                keys.set(&["basic_auth", "forward"], "true")?;
                keys.set(&["basic_auth", "users", user], value)?;
            }
            ["forward_auth"] => match upstream(value) {
                Some(("", "http", port)) => {
                    let own = format!("{}:{port}", directive.service.name);
                    forward_auth::set_service(&mut keys, &own, all)?;
                }
                _ => {
                    forward_auth::set_service(&mut keys, value.trim_start_matches("http://"), all)?
                }
            },
            ["forward_auth", "uri"] if !value.contains('{') => {
                keys.set(&["forward_auth", "path"], value)?
            }
            ["forward_auth", "copy_headers"] => {
                keys.set_list(&["forward_auth", "copy_headers"], value.split_whitespace())?;
            }
            _ => return unknown(label),
        }
    }
    Ok(keys)
}

/// Parses `[/prefix*] {{upstreams [protocol] [port]}}` into path prefix, protocol and port.
fn upstream(value: &str) -> Option<(&str, &str, &str)> {
    let (matcher, template) = value.strip_suffix("}}")?.split_once("{{")?;
    let path = if matcher.is_empty() { "" } else { matcher.trim().strip_suffix('*')? };
    match template.split_whitespace().collect::<Vec<_>>()[..] {
        ["upstreams"] | ["upstreams", "http"] => Some((path, "http", "80")),
        ["upstreams", "https"] => Some((path, "https", "443")),
        ["upstreams", port] => Some((path, "http", port)),
        ["upstreams", protocol, port] => Some((path, protocol, port)),
        _ => None,
    }
}

impl<'d> Directive<'d> {
    fn host(&self) -> &'d str {
        let rest = self.address.split_once("://").map_or(self.address, |(_, rest)| rest);
        rest.split([':', '/']).next().unwrap_or_default()
    }

    fn words(&self) -> Vec<&'d str> {
        self.label.split('.').skip(1).map(unnumbered).collect()
    }

    fn proxy(&self, mut keys: Keys) -> Candidate<'d> {
        let (path, protocol, port) = upstream(self.value).unwrap_or_default();
        let set = keys.set(&["port"], port).and(keys.set(&["upstream_protocol"], protocol));
        self.candidate(path, set.map(|()| keys))
    }

    fn candidate(&self, path: &str, keys: Translated<Keys>) -> Candidate<'d> {
        let scheme = if self.address.starts_with("http://") { Scheme::Http } else { Scheme::Https };
        let block = self.label.split('.').next().unwrap_or_default();
        let candidate = Candidate::new(self.service, block, Some(self.host()), path, keys);
        Candidate { scheme, is_never_plain: scheme == Scheme::Https, ..candidate }
    }
}
