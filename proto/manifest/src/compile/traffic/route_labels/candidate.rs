//! The output of the label readers: route candidates.

use super::image_port::{DefaultPort, ImagePort};
use super::labelled::LabelledService;
use crate::compile::decode::context::{Context, Item};
use crate::compile::deploy::service::Draft;
use crate::compile::traffic::routes::{self, Route};
use crate::compile::traffic::{domain, route_path};
use crate::node::{Node, Position, Value};
use jaco_model::name::ANY_HOST;
use jaco_model::spec::{NetworkMode, RouteOptions};
use std::collections::BTreeMap;

/// Maximum number of keys per route, because inserting them into a tree is quadratic.
const KEYS_MAX: usize = 100;

/// A translated value, or the reason why translation failed. Reasons may name labels but never
/// contain a password hash.
pub(super) type Translated<T = ()> = Result<T, String>;

/// Returns the error for a label that has no equivalent.
pub(super) fn unknown<T>(label: &str) -> Translated<T> {
    Err(format!("{label} cannot be translated"))
}

/// Splits a comma-separated list and drops empty items.
pub(super) fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// Route keys in manifest form, so that the ordinary route decoder validates them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys {
    values: BTreeMap<Vec<String>, Value>,
    /// Set if `port` is provisional.
    default_port: Option<DefaultPort>,
}

impl Keys {
    /// Sets the port that a label names, or else the one that `rule` selects.
    pub(super) fn set_port(
        &mut self,
        named: Option<&str>,
        rule: fn(Vec<u16>) -> DefaultPort,
        service: &LabelledService<'_>,
    ) -> Translated {
        if let Some(port) = named {
            return self.set(&["port"], port);
        }
        let default = self.default_port.insert(rule(service.declared_ports()));
        let provisional = default.choose(&[]).unwrap_or(80);
        self.set(&["port"], &provisional.to_string())
    }

    pub(super) fn set(&mut self, path: &[&str], text: &str) -> Translated {
        self.insert(path, scalar(text))
    }

    /// Enables an option with its defaults. Keys below it can still be set.
    pub(super) fn set_map(&mut self, key: &str) -> Translated {
        self.insert(&[key], Value::Map(Vec::new()))
    }

    pub(super) fn set_list<'t>(
        &mut self,
        path: &[&str],
        texts: impl Iterator<Item = &'t str>,
    ) -> Translated {
        let node = |text| Node { value: scalar(text), at: Position::default() };
        let items: Vec<Node> = texts.map(node).collect();
        if items.is_empty() {
            return Err(format!("{} would be empty", path.join(".")));
        }
        self.insert(path, Value::List(items))
    }

    /// Rejects a conflicting second value, because overwriting the first could drop a guard.
    fn insert(&mut self, path: &[&str], value: Value) -> Translated {
        if self.values.len() >= KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} options"));
        }
        let key = path.iter().map(|part| (*part).to_owned()).collect();
        if *self.values.entry(key).or_insert_with(|| value.clone()) != value {
            return Err(format!("{} would have two values", path.join(".")));
        }
        Ok(())
    }
}

fn scalar(text: &str) -> Value {
    Value::Scalar { text: text.to_owned(), plain: true }
}

/// The schemes on which the original proxy served a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
    Any,
}

/// A host and path prefix that the original proxy routed to a service. If translation failed, host
/// and path cover at least the requests that the original rule matched.
#[derive(Clone, Debug)]
pub(super) struct Candidate<'d> {
    pub(super) service: &'d Draft,
    /// The label or variable that defines the candidate.
    pub(super) label: String,
    /// `None` matches any host.
    pub(super) host: Option<String>,
    pub(super) path: String,
    /// True if `path` is the whole path instead of a prefix.
    pub(super) is_exact: bool,
    pub(super) scheme: Scheme,
    /// True if requests over plain HTTP were redirected or not served.
    pub(super) is_never_plain: bool,
    pub(super) priority: i64,
    pub(super) keys: Translated<Keys>,
    /// The reason why the original proxy may have had a guard that the labels do not show.
    pub(super) doubt: Option<String>,
    /// A setting by which the original proxy got its certificate other than by HTTP-01.
    pub(super) certificate_setting: Option<String>,
    /// True for a per-host copy of a host-less candidate.
    pub(super) is_implied: bool,
}

impl<'d> Candidate<'d> {
    /// Creates a candidate for both schemes, with the path length as its priority.
    pub(super) fn new(
        service: &'d Draft,
        label: &str,
        host: Option<&str>,
        path: &str,
        keys: Translated<Keys>,
    ) -> Candidate<'d> {
        let host = host.filter(|host| *host != ANY_HOST).map(|host| {
            let host = host.trim_end_matches('.').to_lowercase();
            domain::ascii(&host).map_or_else(|| host.clone(), Into::into)
        });
        // A pattern cannot be translated. Its literal prefix is kept, so that its requests can be
        // blocked.
        let literal =
            path.split(['{', '*', '?', '#', '%']).next().filter(|prefix| prefix.starts_with('/'));
        let literal = literal.and_then(|prefix| prefix.split("..").next()).unwrap_or_default();
        let keys = if literal == path { keys } else { unknown(&format!("the path {path}")) };
        let path = route_path::encoded(if literal == "/" { "" } else { literal });
        Candidate {
            service,
            label: label.to_owned(),
            host,
            priority: i64::try_from(path.len()).unwrap_or(i64::MAX),
            path,
            is_exact: false,
            scheme: Scheme::Any,
            is_never_plain: false,
            keys,
            doubt: None,
            certificate_setting: None,
            is_implied: false,
        }
    }

    /// Narrows the candidate to `path`, unless [`Candidate::new`] has cut a pattern from it.
    pub(super) fn match_exactly(&mut self, path: &str) {
        if path == "/" || (!path.is_empty() && self.path == route_path::encoded(path)) {
            (self.path, self.is_exact) = (route_path::encoded(path), true);
        }
    }

    /// Marks the candidate as untranslatable, and widens an exact path to a prefix.
    pub(super) fn reject(&mut self, reason: String) {
        (self.keys, self.is_exact) = (Err(reason), false);
        if self.path == "/" {
            self.path.clear();
        }
    }

    /// Returns true if the candidate is translatable and has no guard.
    pub(super) fn is_unguarded(&self) -> bool {
        self.route().is_ok_and(|route| !route.options.has_guards())
    }

    /// Returns true if both candidates treat the requests for the same path in the same way.
    pub(super) fn is_same(&self, other: &Candidate<'_>) -> bool {
        (&self.service.name, &self.path, &self.keys)
            == (&other.service.name, &other.path, &other.keys)
    }

    pub(super) fn has_address_of(&self, route: &Route) -> bool {
        self.host.as_ref() == Some(&route.domain.value) && self.path == route.path.value
    }

    /// Returns true if the original proxy may have preferred this candidate for requests that match
    /// `other`.
    pub(super) fn outranks(&self, other: &Candidate<'_>) -> bool {
        let shares_scheme =
            self.scheme == other.scheme || [self.scheme, other.scheme].contains(&Scheme::Any);
        let covers = match other.path.strip_prefix(&self.path) {
            Some(rest) => self.host == other.host && (rest.is_empty() || !self.is_exact),
            None => false,
        };
        shares_scheme && covers && self.priority >= other.priority && !self.is_same(other)
    }

    pub(super) fn route(&self) -> Translated<Route> {
        let mut keys = self.keys.clone()?;
        if self.service.container.network_mode != NetworkMode::Networks {
            return Err("the service sets network_mode".to_owned());
        }
        if self.host.is_none() || self.is_implied {
            return Err("it specifies no host".to_owned());
        }
        keys.set(&["service"], self.service.name.as_str())?;
        if self.scheme == Scheme::Http {
            keys.set(&["https_redirect"], "false")?;
        }
        self.decode(keys)
    }

    /// Returns a route that responds to this candidate's requests with 403.
    pub(super) fn deny_route(&self) -> Option<Route> {
        let mut keys = Keys::default();
        keys.set(&["maintenance", "status"], "403").ok()?;
        keys.set(&["maintenance", "body"], "Forbidden").ok()?;
        self.decode(keys).ok()
    }

    fn decode(&self, keys: Keys) -> Translated<Route> {
        let location = self.service.location.clone();
        let mut node = Node { value: Value::Null, at: location.at };
        node.set(&["domain"], scalar(self.host.as_deref().unwrap_or_default()));
        if !self.path.is_empty() {
            node.set(&["path"], scalar(&self.path));
            node.set(&["path_match"], scalar(self.path_match()));
        }
        for (path, value) in keys.values {
            node.set(&path.iter().map(String::as_str).collect::<Vec<_>>(), value);
        }
        // A separate context keeps decoding errors from failing the whole manifest.
        let mut cx = Context::default();
        let route = routes::route(&mut cx, &Item { node: &node, location }, None);
        let errors: Vec<String> = cx.errors.into_iter().map(|error| error.message).collect();
        match route {
            Some(route) if errors.is_empty() => Ok(route),
            _ => Err(errors.join(", ")),
        }
    }

    fn path_match(&self) -> &'static str {
        if self.is_exact { "exact" } else { "characters" }
    }

    /// Host and path, for messages.
    pub(super) fn address(&self) -> String {
        format!("{}{}", self.host.as_deref().unwrap_or(ANY_HOST), self.path)
    }

    /// Adds a notice that describes the resulting route, and records what remains to be settled.
    pub(super) fn report_translated(&self, cx: &mut Context, route: &Route, doubt: Option<&str>) {
        let domain = &route.domain.value;
        let path = &self.path;
        let default = self.keys.as_ref().ok().and_then(|keys| keys.default_port.clone());
        let port = match default {
            Some(default) => {
                cx.image_ports.push(ImagePort {
                    domain: domain.clone(),
                    path: path.clone(),
                    default,
                });
                "default port".to_owned()
            }
            None => format!("port {}", route.port.unwrap_or_default()),
        };
        let mut message = format!("route {} from {}: {port}", self.address(), self.label);
        let others = ["strip_path", "headers", "sticky"].into_iter();
        let others = others.filter(|option| route.written.contains_key(option));
        message.extend(guards(&route.options).chain(others).flat_map(|option| [", ", option]));
        if route.options.tls_pending_refuse {
            message.push_str(", HTTPS only");
        }
        if let Some(doubt) = doubt {
            message.extend(["; check for lost access rules: ", doubt]);
            cx.unconfirmed_routes.push([domain, path, doubt].map(str::to_owned));
        }
        cx.notice(&self.service.location, &message);
    }

    /// Warns if the explicit route that takes the candidate's place lacks one of its guards.
    pub(super) fn report_overridden(&self, cx: &mut Context, explicit: &Route) {
        let Ok(own) = self.route() else {
            if let Err(reason) = &self.keys {
                let message = format!("{} is replaced by a written route: {reason}", self.label);
                cx.notice(&self.service.location, &message);
            }
            return;
        };
        let has = |guard: &&str| guards(&explicit.options).any(|kept| kept == *guard);
        let lost: Vec<_> = guards(&own.options).filter(|guard| !has(guard)).collect();
        if !lost.is_empty() && explicit.port.is_some() {
            let message = format!(
                "this route replaces {} and lacks its {}; add that here, or remove the label",
                self.label,
                lost.join(" and ")
            );
            cx.warn(&explicit.domain.location, message);
        }
    }

    /// Warns that the candidate was not translated, and shows the route to write instead.
    pub(super) fn report_skipped(&self, cx: &mut Context, reason: &str) {
        if self.is_implied {
            return;
        }
        let label = &self.label;
        let host = self.host.as_deref().unwrap_or("DOMAIN");
        let path = match self.path.as_str() {
            "" => String::new(),
            path => format!(", path: {path}, path_match: {}", self.path_match()),
        };
        let message = format!(
            "no route from {label}: {reason}; fix that, or add the route with its access rules to \
             x-jaco.routes of the service: {{domain: {host}{path}, port: PORT}}"
        );
        cx.warn(&self.service.location, message);
    }
}

/// Returns the keys of those guards in `options` that labels can define.
pub(super) fn guards(options: &RouteOptions) -> impl Iterator<Item = &'static str> {
    let all = [
        ("basic_auth", options.basic_auth.is_some()),
        ("forward_auth", options.forward_auth.is_some()),
        ("ip_allow", !options.ip_allow.is_empty()),
        ("rate_limit", options.rate_limit.is_some()),
    ];
    all.into_iter().filter_map(|(key, is_set)| is_set.then_some(key))
}
