//! Types shared by the label readers: labelled services (input) and route candidates (output).

use crate::compile::context::{Context, Item};
use crate::compile::routes::{self, Route};
use crate::compile::service::Draft;
use crate::compile::service_index::Services;
use crate::compile::{domain, route_path};
use crate::node::{Node, Position, Value};
use jaco_model::name::ANY_HOST;
use jaco_model::spec::{NetworkMode, Protocol};
use std::collections::{BTreeMap, BTreeSet};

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

/// A service with access to the labels, ports and mounts that a proxy reads.
pub(super) struct LabelledService<'d> {
    pub(super) draft: &'d Draft,
    node: &'d Node,
}

impl<'d> LabelledService<'d> {
    pub(super) fn all(services: &Services<'d>, compose: &'d Node) -> Vec<LabelledService<'d>> {
        let entries = compose.get("services").into_iter().flat_map(Node::entries);
        let nodes: BTreeMap<_, _> = entries.map(|it| (it.key.as_str(), &it.value)).collect();
        let labelled = |draft: &'d Draft| {
            Some(LabelledService { draft, node: nodes.get(draft.name.as_str())? })
        };
        services.iter().filter_map(labelled).collect()
    }

    /// `labels`, then `deploy.labels`.
    pub(super) fn labels(&self) -> impl Iterator<Item = (&'d str, &'d str)> {
        let all = self.draft.container.labels.iter().chain(&self.draft.deploy.labels);
        all.map(|(key, value)| (key.as_str(), value.trim()))
    }

    /// The TCP port that `ports` and `expose` name, if they name exactly one.
    pub(super) fn only_port(&self) -> Option<String> {
        let ports = self.draft.ports.iter().filter(|port| port.value.protocol == Protocol::Tcp);
        let exposed = self.node.get("expose").into_iter().flat_map(scalars);
        let mut all: BTreeSet<_> =
            exposed.map(|it| it.trim_end_matches("/tcp").to_owned()).collect();
        all.extend(ports.map(|port| port.value.target.to_string()));
        all.pop_first().filter(|_| all.is_empty())
    }

    /// Returns true if an entry of the service's `volumes`, `configs` or `secrets` contains `part`.
    pub(super) fn mounts(&self, part: &str) -> bool {
        let lists =
            ["volumes", "configs", "secrets"].into_iter().filter_map(|it| self.node.get(it));
        lists.flat_map(scalars).any(|text| text.contains(part))
    }
}

fn scalars(node: &Node) -> Vec<&str> {
    match &node.value {
        Value::Null => Vec::new(),
        Value::Scalar { text, .. } => vec![text],
        Value::List(items) => items.iter().flat_map(scalars).collect(),
        Value::Map(entries) => entries.iter().flat_map(|entry| scalars(&entry.value)).collect(),
    }
}

/// Route keys in manifest form, so that the ordinary route decoder validates them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys(BTreeMap<Vec<String>, Value>);

impl Keys {
    pub(super) fn set(&mut self, path: &[&str], text: &str) -> Translated {
        self.insert(path, scalar(text))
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
        if self.0.len() >= KEYS_MAX {
            return Err(format!("it has more than {KEYS_MAX} options"));
        }
        let key = path.iter().map(|part| (*part).to_owned()).collect();
        if *self.0.entry(key).or_insert_with(|| value.clone()) != value {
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
    pub(super) scheme: Scheme,
    pub(super) priority: i64,
    pub(super) keys: Translated<Keys>,
    /// True if proxy configuration outside the compose file may add guards.
    pub(super) is_unconfirmed: bool,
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
        let literal = path.split(['{', '*', '?', '#', '%']).next().filter(|it| it.starts_with('/'));
        let literal = literal.and_then(|it| it.split("..").next()).unwrap_or_default();
        let keys = if literal == path { keys } else { unknown(&format!("the path {path}")) };
        let path = route_path::encoded(if literal == "/" { "" } else { literal });
        Candidate {
            service,
            label: label.to_owned(),
            host,
            priority: i64::try_from(path.len()).unwrap_or(i64::MAX),
            path,
            scheme: Scheme::Any,
            keys,
            is_unconfirmed: false,
            is_implied: false,
        }
    }

    pub(super) fn has_address_of(&self, route: &Route) -> bool {
        self.host.as_ref() == Some(&route.domain.value) && self.path == route.path.value
    }

    /// Returns true if the original proxy may have preferred this candidate for requests that match
    /// `other`.
    pub(super) fn outranks(&self, other: &Candidate<'_>) -> bool {
        let shares_scheme =
            self.scheme == other.scheme || [self.scheme, other.scheme].contains(&Scheme::Any);
        let is_same = || {
            (&self.service.name, &self.path, &self.keys)
                == (&other.service.name, &other.path, &other.keys)
        };
        let covers = self.host == other.host && other.path.starts_with(&self.path);
        shares_scheme && covers && self.priority >= other.priority && !is_same()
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
            node.set(&["path_match"], scalar("characters"));
        }
        for (path, value) in keys.0 {
            node.set(&path.iter().map(String::as_str).collect::<Vec<_>>(), value);
        }
        // A separate context keeps decoding errors from failing the whole manifest.
        let mut cx = Context::default();
        let route = routes::route(&mut cx, &Item { node: &node, location }, None);
        let errors: Vec<String> = cx.errors.into_iter().map(|error| error.message).collect();
        route.filter(|_| errors.is_empty()).ok_or_else(|| errors.join(", "))
    }

    /// Host and path, for messages.
    pub(super) fn address(&self) -> String {
        format!("{}{}", self.host.as_deref().unwrap_or(ANY_HOST), self.path)
    }

    /// Adds a notice that describes the resulting route.
    pub(super) fn report_translated(&self, cx: &mut Context, route: &Route) {
        let options = ["basic_auth", "ip_allow", "rate_limit", "strip_path", "headers"];
        let mut parts = vec![format!("port {}", route.port.unwrap_or_default())];
        parts.extend(
            options.into_iter().filter(|it| route.written.contains_key(it)).map(Into::into),
        );
        let message = format!("route {} from {}: {}", self.address(), self.label, parts.join(", "));
        cx.notice(&self.service.location, &message);
        if self.is_unconfirmed {
            cx.unconfirmed_routes.push((route.domain.value.clone(), self.path.clone()));
        }
    }

    /// Warns that the candidate was not translated, and shows the route to write instead.
    pub(super) fn report_skipped(&self, cx: &mut Context, reason: &str) {
        if self.is_implied {
            return;
        }
        let (label, host) = (&self.label, self.host.as_deref().unwrap_or("DOMAIN"));
        let path = match self.path.as_str() {
            "" => String::new(),
            path => format!(", path: {path}, path_match: characters"),
        };
        let message = format!(
            "no route from {label}: {reason}; fix that, or add the route with its access rules to \
             x-jaco.routes of the service: {{domain: {host}{path}, port: PORT}}"
        );
        cx.warn(&self.service.location, message);
    }
}
