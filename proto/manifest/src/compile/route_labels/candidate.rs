//! The input and the output of the readers: services with their labels, and routes to be.

use crate::compile::cx::{Cx, Item};
use crate::compile::routes::{self, Route};
use crate::compile::service::Draft;
use crate::compile::service_index::Services;
use crate::compile::{domain, route_path};
use crate::node::{Node, Position, Value};
use jaco_model::name::ANY_HOST;
use jaco_model::spec::{NetworkMode, Protocol};
use std::collections::{BTreeMap, BTreeSet};

/// Keys of one route. Each is compared with those before it.
const KEYS_MAX: usize = 100;

/// A translation, or the reason why there is none. Reasons name labels, never a hash.
pub(super) type Understood<T = ()> = Result<T, String>;

/// The reason for a label without an equivalent.
pub(super) fn unknown<T>(label: &str) -> Understood<T> {
    Err(format!("{label} is not understood"))
}

/// The parts of a list with commas.
pub(super) fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty())
}

/// A service as a proxy sees it.
pub(super) struct Labelled<'d> {
    pub(super) draft: &'d Draft,
    node: &'d Node,
}

impl<'d> Labelled<'d> {
    pub(super) fn all(services: &Services<'d>, compose: &'d Node) -> Vec<Labelled<'d>> {
        let Some(Value::Map(entries)) = compose.get("services").map(|it| &it.value) else {
            return Vec::new();
        };
        let nodes: BTreeMap<_, _> = entries.iter().map(|it| (it.key.as_str(), &it.value)).collect();
        let labelled =
            |draft: &'d Draft| Some(Labelled { draft, node: nodes.get(draft.name.as_str())? });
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

    /// Whether a volume, a config or a secret of the service has this text in a path.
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

/// Keys of a route as a user would write them, so that the same decoder checks them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys(BTreeMap<Vec<String>, Value>);

impl Keys {
    pub(super) fn set(&mut self, path: &[&str], text: &str) -> Understood {
        self.insert(path, scalar(text))
    }

    pub(super) fn set_list<'t>(
        &mut self,
        path: &[&str],
        texts: impl Iterator<Item = &'t str>,
    ) -> Understood {
        let node = |text| Node { value: scalar(text), at: Position::default() };
        let items: Vec<Node> = texts.map(node).collect();
        if items.is_empty() {
            return Err(format!("{} would be empty", path.join(".")));
        }
        self.insert(path, Value::List(items))
    }

    /// Refuses a second value: of two guards, one would be lost.
    fn insert(&mut self, path: &[&str], value: Value) -> Understood {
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

/// The schemes on which the old proxy served a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    Http,
    Https,
    Any,
}

/// A host and a path prefix that the old proxy led to a service. If it is not understood, they cover
/// at least the requests that it got.
#[derive(Clone, Debug)]
pub(super) struct Candidate<'d> {
    pub(super) service: &'d Draft,
    /// The label or variable that it comes from.
    pub(super) label: String,
    /// `None` may be any host.
    pub(super) host: Option<String>,
    pub(super) path: String,
    pub(super) scheme: Scheme,
    pub(super) priority: i64,
    pub(super) keys: Understood<Keys>,
    /// Whether the proxy's own configuration, which is out of sight, may add guards.
    pub(super) is_unconfirmed: bool,
    /// Whether it stands for one without a host.
    pub(super) is_implied: bool,
}

impl<'d> Candidate<'d> {
    /// A candidate for both schemes, whose priority is the length of its path.
    pub(super) fn new(
        service: &'d Draft,
        label: &str,
        host: Option<&str>,
        path: &str,
        keys: Understood<Keys>,
    ) -> Candidate<'d> {
        let host = host.filter(|host| *host != ANY_HOST).map(|host| {
            let host = host.trim_end_matches('.').to_lowercase();
            domain::ascii(&host).map_or_else(|| host.clone(), Into::into)
        });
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

    pub(super) fn is_at(&self, route: &Route) -> bool {
        self.host.as_ref() == Some(&route.domain.value) && self.path == route.path.value
    }

    /// Whether the old proxy may have given this one the requests of another.
    pub(super) fn outranks(&self, other: &Candidate<'_>) -> bool {
        let meets =
            self.scheme == other.scheme || [self.scheme, other.scheme].contains(&Scheme::Any);
        let is_same = || {
            (&self.service.name, &self.path, &self.keys)
                == (&other.service.name, &other.path, &other.keys)
        };
        let covers = self.host == other.host && other.path.starts_with(&self.path);
        meets && covers && self.priority >= other.priority && !is_same()
    }

    pub(super) fn route(&self) -> Understood<Route> {
        let mut keys = self.keys.clone()?;
        if self.service.container.network_mode != NetworkMode::Networks {
            return Err("the service has no network of its own".to_owned());
        }
        if self.host.is_none() || self.is_implied {
            return Err("it names no host".to_owned());
        }
        keys.set(&["service"], self.service.name.as_str())?;
        if self.scheme == Scheme::Http {
            keys.set(&["https_redirect"], "false")?;
        }
        self.decode(keys)
    }

    /// A route without a service that refuses the requests of this candidate.
    pub(super) fn barrier(&self) -> Option<Route> {
        let mut keys = Keys::default();
        keys.set(&["maintenance", "status"], "403").ok()?;
        keys.set(&["maintenance", "body"], "Forbidden").ok()?;
        self.decode(keys).ok()
    }

    fn decode(&self, keys: Keys) -> Understood<Route> {
        let place = self.service.place.clone();
        let mut node = Node { value: Value::Null, at: place.at };
        node.set(&["domain"], scalar(self.host.as_deref().unwrap_or_default()));
        if !self.path.is_empty() {
            node.set(&["path"], scalar(&self.path));
            node.set(&["path_match"], scalar("characters"));
        }
        for (path, value) in keys.0 {
            node.set(&path.iter().map(String::as_str).collect::<Vec<_>>(), value);
        }
        let mut cx = Cx::default();
        let route = routes::route(&mut cx, &Item { node: &node, place }, None);
        let faults: Vec<String> = cx.errors.into_iter().map(|fault| fault.message).collect();
        route.filter(|_| faults.is_empty()).ok_or_else(|| faults.join(", "))
    }

    /// Host and path, for messages.
    pub(super) fn address(&self) -> String {
        format!("{}{}", self.host.as_deref().unwrap_or(ANY_HOST), self.path)
    }

    /// Tells the route that it has become.
    pub(super) fn announce(&self, cx: &mut Cx, route: &Route) {
        let options = ["basic_auth", "ip_allow", "rate_limit", "strip_path", "headers"];
        let mut parts = vec![format!("port {}", route.port.unwrap_or_default())];
        parts.extend(
            options.into_iter().filter(|it| route.written.contains_key(it)).map(Into::into),
        );
        let message = format!("route {} from {}: {}", self.address(), self.label, parts.join(", "));
        cx.notice(&self.service.place, &message);
        if self.is_unconfirmed {
            cx.unconfirmed_routes.push((route.domain.value.clone(), self.path.clone()));
        }
    }

    /// Tells why it has not become a route, and the route to write.
    pub(super) fn explain(&self, cx: &mut Cx, why: &str) {
        if self.is_implied {
            return;
        }
        let (label, host) = (&self.label, self.host.as_deref().unwrap_or("DOMAIN"));
        let path = match self.path.as_str() {
            "" => String::new(),
            path => format!(", path: {path}, path_match: characters"),
        };
        let message = format!(
            "no route from {label}: {why}; change that, or write it with its guards under \
             x-jaco.routes of the service: {{domain: {host}{path}, port: PORT}}"
        );
        cx.warn(&self.service.place, message);
    }
}
