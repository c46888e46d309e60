//! Translates Traefik middlewares into route options.

use super::candidate::{Keys, Translated, split, unknown};
use super::forward_auth;
use super::labelled::LabelledService;
use super::traefik::{Settings, is_true, local_name};
use crate::compile::traffic::route_access::password_file;
use std::collections::BTreeMap;

/// Maximum number of middlewares per router. Also stops recursive chains.
const LENGTH_MAX: usize = 32;

/// Options of the `headers` middleware that set one response header: option, header name, and the
/// fixed value if the option is a boolean.
const HEADERS: [(&str, &str, Option<&str>); 7] = [
    ("browserxssfilter", "x-xss-protection", Some("1; mode=block")),
    ("contentsecuritypolicy", "content-security-policy", None),
    ("contenttypenosniff", "x-content-type-options", Some("nosniff")),
    ("customframeoptionsvalue", "x-frame-options", None),
    ("framedeny", "x-frame-options", Some("DENY")),
    ("permissionspolicy", "permissions-policy", None),
    ("referrerpolicy", "referrer-policy", None),
];

/// The middlewares of one router.
pub(super) struct Chain<'c> {
    defined: &'c BTreeMap<String, Option<Settings<'c>>>,
    services: &'c [LabelledService<'c>],
    keys: Keys,
    length: usize,
    stripped: Option<&'c str>,
    /// Headers that are removed, by `request` or `response`.
    removed: BTreeMap<&'static str, Vec<&'c str>>,
    /// True if plain HTTP requests are redirected to HTTPS.
    pub(super) redirects: bool,
    /// See [`super::candidate::Candidate::doubt`].
    pub(super) doubt: Option<&'static str>,
}

impl<'c> Chain<'c> {
    pub(super) fn new(
        defined: &'c BTreeMap<String, Option<Settings<'c>>>,
        services: &'c [LabelledService<'c>],
        keys: Keys,
    ) -> Self {
        Chain {
            defined,
            services,
            keys,
            length: 0,
            stripped: None,
            removed: BTreeMap::new(),
            redirects: false,
            doubt: None,
        }
    }

    /// Adds a list of middlewares by name.
    pub(super) fn add(&mut self, names: &str) -> Translated {
        for name in split(names) {
            self.length += 1;
            if self.length > LENGTH_MAX {
                return Err(format!("it has more than {LENGTH_MAX} middlewares"));
            }
            let name = local_name(name);
            let Some(Some(settings)) = self.defined.get(&name) else {
                return Err(format!(
                    "the middleware {name} is missing or defined inconsistently in these labels"
                ));
            };
            for (key, value) in settings {
                let label = format!("traefik.http.middlewares.{name}.{key}");
                self.option(settings, key, value).unwrap_or_else(|| unknown(&label))?;
            }
        }
        Ok(())
    }

    /// Returns the route keys for the given path prefix.
    pub(super) fn keys_for(&self, path: &str) -> Translated<Keys> {
        let mut keys = self.keys.clone();
        for (side, names) in &self.removed {
            keys.set_list(&["headers", side, "remove"], names.iter().copied())?;
        }
        let mut prefixes = self.stripped.into_iter().flat_map(split);
        match prefixes.find(|prefix| path.starts_with(prefix) || prefix.starts_with(path)) {
            Some(prefix) if prefix == path || prefix == path.trim_end_matches('/') => {
                keys.set(&["strip_path"], "true")?;
            }
            Some(prefix) => {
                return Err(format!("stripprefix {prefix} differs from its PathPrefix"));
            }
            None => {}
        }
        Ok(keys)
    }

    /// Translates one middleware option. Returns `None` if it has no equivalent.
    fn option(&mut self, all: &Settings<'c>, key: &'c str, value: &'c str) -> Option<Translated> {
        Some(match (key, value) {
            ("chain.middlewares", _) => self.add(value),
            ("redirectscheme.scheme", "https") | ("headers.sslredirect", "true") => {
                self.redirects = true;
                Ok(())
            }
            ("redirectscheme.permanent", _) | ("redirectscheme.port", "443") => Ok(()),
            ("basicauth.users", _) => self.users(value).and_then(|()| self.forward(all)),
            ("basicauth.realm", _) => self.keys.set(&["basic_auth", "realm"], value),
            ("basicauth.removeheader", _) => self.forward(all),
            ("stripprefix.prefixes", _) if self.stripped.is_none() => {
                self.stripped = Some(value);
                Ok(())
            }
            ("ipallowlist.sourcerange" | "ipwhitelist.sourcerange", _) => {
                self.keys.set_list(&["ip_allow"], split(value))
            }
            ("ratelimit.average" | "ratelimit.burst" | "ratelimit.period", _) => {
                self.rate_limit(all)
            }
            _ if key.starts_with("forwardauth.") => self.forward_auth(all, key, value)?,
            ("compress", _) => self.keys.set(&["compress"], value),
            _ => self.header(all, key.strip_prefix("headers.")?, value)?,
        })
    }

    fn users(&mut self, list: &str) -> Translated {
        if password_file(&list.replace(',', "\n")).is_err() {
            let hint = "`htpasswd -nB NAME | sed 's/[$]/$$/g'` prints one for a compose file";
            return Err(format!("basicauth.users has an entry that is not name:hash ({hint})"));
        }
        self.keys.set_list(&["basic_auth", "users"], split(list))
    }

    fn forward(&mut self, all: &Settings<'_>) -> Translated {
        let removes = all.get("basicauth.removeheader").is_some_and(|value| is_true(value));
        self.keys.set(&["basic_auth", "forward"], if removes { "false" } else { "true" })
    }

    /// Translates one option of `forwardauth`. Returns `None` if it has no equivalent.
    fn forward_auth(&mut self, all: &Settings<'_>, key: &str, value: &str) -> Option<Translated> {
        let get = |key: &str| all.get(key).copied();
        if self.stripped.is_some() {
            self.doubt =
                Some("its auth service got the path after stripprefix, and gets all of it");
        }
        Some(match key.strip_prefix("forwardauth.")? {
            "address" => forward_auth::set_url(&mut self.keys, value, self.services),
            _ if get("forwardauth.address").is_none() => {
                Err("forwardauth has no address".to_owned())
            }
            "authrequestheaders" => {
                self.keys.set_list(&["forward_auth", "send_headers"], split(value))
            }
            "authresponseheaders" | "authresponseheadersregex" => {
                let prefix = match get("forwardauth.authresponseheadersregex") {
                    Some(regex) => Some(prefix_pattern(regex)?),
                    None => None,
                };
                let names = split(get("forwardauth.authresponseheaders").unwrap_or_default());
                self.keys
                    .set_list(&["forward_auth", "copy_headers"], names.chain(prefix.as_deref()))
            }
            // The ingress always passes on cookies and `Location`, and trusts the forwarding
            // headers of `ingress.trusted_proxies` alone.
            "addauthcookiestoresponse"
            | "maxresponsebodysize"
            | "preservelocationheader"
            | "trustforwardheader" => Ok(()),
            _ => return None,
        })
    }

    fn rate_limit(&mut self, all: &Settings<'_>) -> Translated {
        let get = |key: &str, default| all.get(key).copied().unwrap_or(default);
        let per = match get("ratelimit.period", "1s") {
            "1" | "1s" => "second",
            "60" | "60s" | "1m" => "minute",
            "3600" | "60m" | "1h" => "hour",
            _ => return Err("ratelimit.period is not 1s, 1m or 1h".to_owned()),
        };
        let requests = get("ratelimit.average", "0");
        // In Traefik, an average of 0 disables the limit.
        if requests == "0" {
            return Ok(());
        }
        let keys = [("requests", requests), ("per", per), ("burst", get("ratelimit.burst", "1"))];
        keys.iter().try_for_each(|(key, value)| self.keys.set(&["rate_limit", key], value))
    }

    fn header(&mut self, all: &Settings<'_>, option: &'c str, value: &str) -> Option<Translated> {
        let (side, name, value) = match option.split_once('.').unwrap_or((option, "")) {
            ("customrequestheaders", name) => ("request", name, value.to_owned()),
            ("customresponseheaders", name) => ("response", name, value.to_owned()),
            ("stsseconds", _) => ("response", "strict-transport-security", hsts(all, value)),
            ("stsincludesubdomains" | "stspreload" | "forcestsheader", _) => return Some(Ok(())),
            _ => match HEADERS.iter().find(|(known, ..)| *known == option)? {
                (_, _, Some(_)) if !is_true(value) => return Some(Ok(())),
                (_, name, fixed) => ("response", *name, fixed.unwrap_or(value).to_owned()),
            },
        };
        // In Traefik, an empty value removes the header.
        if value.is_empty() {
            self.removed.entry(side).or_default().push(name);
            return Some(Ok(()));
        }
        Some(self.keys.set(&["headers", side, "set", name], &value))
    }
}

/// Converts a regular expression such as `^X-Auth-` to a header pattern such as `X-Auth-*`.
fn prefix_pattern(regex: &str) -> Option<String> {
    let prefix = regex.strip_prefix('^')?.trim_end_matches(".*");
    let is_literal = prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_literal.then(|| format!("{prefix}*"))
}

fn hsts(all: &Settings<'_>, seconds: &str) -> String {
    let part = |key: &str, text| all.get(key).filter(|value| is_true(value)).map_or("", |_| text);
    let subdomains = part("headers.stsincludesubdomains", "; includeSubDomains");
    format!("max-age={seconds}{subdomains}{}", part("headers.stspreload", "; preload"))
}
