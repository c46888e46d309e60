//! HTTP routes and their options.
//!
//! Only `proto/manifest` creates these values. It guarantees that:
//!
//! - domains are lower-case A-labels without a trailing dot;
//! - paths are absolute or empty, and have no trailing slash if they match by segments;
//! - header names are valid and in lower case.

use super::{BasicAuth, ForwardAuth, RateLimit};
use crate::{DeploymentName, Millis, ServiceName};
use ipnet::IpNet;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A route. The pair (domain, path) is unique in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSpec {
    /// A hostname, a wildcard `*.<hostname>` that matches exactly one label, or [`ANY_HOST`].
    ///
    /// [`ANY_HOST`]: crate::name::ANY_HOST
    pub domain: String,
    /// Path prefix; empty matches every path.
    pub path: String,
    /// `None` if the proxy responds itself, with a redirect or a maintenance page.
    pub target: Option<RouteTarget>,
    /// All routes of a domain have the same mode.
    pub tls: TlsMode,
    pub challenge: Challenge,
    /// Other deployments that may add paths to this domain or names under this wildcard.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shared_with: BTreeSet<DeploymentName>,
    pub options: RouteOptions,
}

impl RouteSpec {
    /// Returns true if visitors get the maintenance page.
    pub fn is_in_maintenance(&self) -> bool {
        self.options.maintenance.is_some() && !self.is_blocked()
    }

    /// Returns true for a 403 without a service, with which routes from labels block a path.
    pub fn is_blocked(&self) -> bool {
        let page = self.options.maintenance.as_ref();
        self.target.is_none() && page.is_some_and(|page| page.status == 403)
    }

    /// Returns the service that gets the requests.
    pub fn service(&self) -> Option<&ServiceName> {
        self.target.as_ref().map(|target| &target.service)
    }

    /// Returns the route's target, and its `forward_auth` if that is in the same deployment.
    pub fn upstreams(&self) -> [Option<(&ServiceName, u16)>; 2] {
        let target = self.target.as_ref().map(|target| (&target.service, target.port));
        let auth = self.options.forward_auth.as_ref().filter(|auth| auth.deployment.is_none());
        [target, auth.map(|auth| (&auth.service, auth.port))]
    }

    /// Returns true if both routes have the same domain and path.
    pub fn has_address_of(&self, other: &RouteSpec) -> bool {
        self.domain == other.domain && self.path == other.path
    }

    /// Returns paths that the route matches, one for each way in which it does: its own path, one
    /// below it, and a longer name. They tell the values of `path_match` apart, and no other route
    /// has them, because they end in `*`.
    pub fn sample_paths(&self) -> impl Iterator<Item = String> {
        let paths = ["", "/*", "*"].into_iter().map(|rest| format!("{}{rest}", self.path));
        paths.filter(|path| self.matches(path))
    }

    /// Returns true if the route takes `path`, unless one with a longer path does.
    pub fn matches(&self, path: &str) -> bool {
        self.path.is_empty() || self.options.covers(&self.path, path)
    }
}

/// Returns a warning if the routes of one host leave a path of its wildcard unserved. A host with
/// routes of its own uses none of the wildcard's.
pub fn hidden_wildcard(own: &[&RouteSpec], wildcard: &[&RouteSpec]) -> Option<String> {
    let is_served = |other: &RouteSpec| {
        let is_as_wide =
            |route: &RouteSpec| other.options.matches_exactly || !route.options.matches_exactly;
        let covers = |route: &RouteSpec| route.options.covers(&route.path, &other.path);
        own.iter().any(|route| is_as_wide(route) && covers(route))
    };
    let host = &own.first()?.domain;
    let RouteSpec { domain, path, .. } = wildcard.iter().find(|other| !is_served(other))?;
    Some(format!(
        "{host} has routes of its own, so the route {domain}{path} does not serve it and other \
         paths get 404; repeat that route for {host}"
    ))
}

/// The service and port that a route forwards to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTarget {
    /// A service of the same deployment.
    pub service: ServiceName,
    /// Port in the container.
    pub port: u16,
    pub protocol: UpstreamProtocol,
    /// Verify the certificate of an `https` upstream.
    #[serde(default)]
    pub verify: bool,
}

/// The protocol between the proxy and the container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpstreamProtocol {
    /// HTTP/1.1, or h2c for requests with a gRPC content type.
    #[default]
    Http,
    /// HTTP/2 without TLS, by prior knowledge.
    H2c,
    /// HTTP/1.1 over TLS.
    Https,
    /// Like `H2c`, but the proxy reports its own errors as gRPC statuses.
    Grpc,
}

/// The source of a domain's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "mode", content = "secret")]
pub enum TlsMode {
    /// A certificate obtained through ACME.
    #[default]
    Auto,
    /// Plain HTTP only.
    Off,
    /// A custom certificate and key, as PEM in the named secret of the deployment.
    Own(String),
}

/// The ACME challenge type that validates a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "provider")]
pub enum Challenge {
    /// HTTP-01.
    #[default]
    Http,
    /// DNS-01 with the named provider.
    Dns(String),
}

/// Options that control how a route's requests and responses are processed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteOptions {
    /// Remove the route's path prefix before forwarding the request.
    pub strip_path: bool,
    /// The prefix may end inside a path segment: `/admin` matches `/administrator`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub matches_characters: bool,
    /// The path is not a prefix: `/admin` does not match `/admin/users`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub matches_exactly: bool,
    /// Redirect to HTTPS with 308 once the domain has a certificate.
    pub https_redirect: bool,
    /// Respond with 503 instead of serving plain HTTP until the first certificate is issued. It is
    /// the default with `basic_auth`.
    pub tls_pending_refuse: bool,
    /// Forward HTTP-01 requests for unknown tokens to the service.
    pub acme_passthrough: bool,
    /// `Strict-Transport-Security: max-age`, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hsts: Option<u64>,
    /// Allowed methods; empty allows all.
    pub methods: BTreeSet<String>,
    /// Allowed client networks; empty allows all.
    pub ip_allow: Vec<IpNet>,
    /// Denied client networks. Takes precedence over `ip_allow`.
    pub ip_deny: Vec<IpNet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limit: Option<RateLimit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub basic_auth: Option<BasicAuth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_auth: Option<Box<ForwardAuth>>,
    /// The [vouched headers](ForwardAuth::vouched_headers) of all routes to this route's service.
    /// They are removed from every request of a client.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vouched_headers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<Redirect>,
    /// Maximum size of a request body, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body_limit: Option<u64>,
    pub request_headers: HeaderRules,
    pub response_headers: HeaderRules,
    pub host_header: HostHeader,
    pub lb: LoadBalancing,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sticky: Option<Sticky>,
    pub timeouts: RouteTimeouts,
    /// Maximum number of concurrent requests per replica and node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent: Option<u32>,
    /// Compress text with gzip.
    pub compress: bool,
    /// `None` uses the node's setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_log: Option<AccessLog>,
    /// Bodies of the proxy's own errors by status.
    #[serde(deserialize_with = "pages")]
    pub error_pages: BTreeMap<u16, String>,
}

/// Parses the statuses from string keys. Inside an internally tagged enum, serde does not convert
/// JSON keys to numbers.
fn pages<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<u16, String>, D::Error> {
    let pages = BTreeMap::<String, String>::deserialize(from)?;
    let status =
        |text: &str| text.parse().map_err(|_| D::Error::custom("a status must be a number"));
    pages.into_iter().map(|(key, page)| Ok((status(&key)?, page))).collect()
}

impl RouteOptions {
    /// Returns true if a route with these options and the path `prefix` matches `path`.
    pub fn covers(&self, prefix: &str, path: &str) -> bool {
        let Some(rest) = path.strip_prefix(prefix) else { return false };
        let is_below = rest.starts_with('/') && !self.matches_exactly;
        rest.is_empty() || is_below || self.matches_characters
    }

    /// Names the options that can block a request before it reaches the service.
    pub fn guards(&self) -> impl Iterator<Item = &'static str> {
        let all = [
            ("ip_allow", !self.ip_allow.is_empty()),
            ("ip_deny", !self.ip_deny.is_empty()),
            ("methods", !self.methods.is_empty()),
            ("rate_limit", self.rate_limit.is_some()),
            ("maintenance", self.maintenance.is_some()),
            ("basic_auth", self.basic_auth.is_some()),
            ("forward_auth", self.forward_auth.is_some()),
        ];
        all.into_iter().filter_map(|(name, is_set)| is_set.then_some(name))
    }

    pub fn has_guards(&self) -> bool {
        self.guards().next().is_some()
    }
}

impl Default for RouteOptions {
    fn default() -> RouteOptions {
        RouteOptions {
            strip_path: false,
            matches_characters: false,
            matches_exactly: false,
            https_redirect: true,
            tls_pending_refuse: false,
            acme_passthrough: false,
            hsts: None,
            methods: BTreeSet::new(),
            ip_allow: Vec::new(),
            ip_deny: Vec::new(),
            rate_limit: None,
            basic_auth: None,
            forward_auth: None,
            vouched_headers: Vec::new(),
            maintenance: None,
            redirect: None,
            body_limit: None,
            request_headers: HeaderRules::default(),
            response_headers: HeaderRules::default(),
            host_header: HostHeader::default(),
            lb: LoadBalancing::default(),
            sticky: None,
            timeouts: RouteTimeouts::default(),
            max_concurrent: None,
            compress: false,
            access_log: None,
            error_pages: BTreeMap::new(),
        }
    }
}

/// A maintenance page that is served instead of the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// HTTP status of the response.
    pub status: u16,
    /// `Retry-After`.
    pub retry_after: Millis,
    /// `None` uses the built-in page.
    pub body: Option<String>,
    /// Client networks that bypass the page.
    pub allow: Vec<IpNet>,
}

/// An HTTP redirect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// URL or absolute path. May contain `{host}`, `{path}` and `{scheme}`.
    pub to: String,
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// Append the part of the request path that follows the route's prefix.
    pub keep_path: bool,
    /// Append the query.
    pub keep_query: bool,
}

/// Header changes, applied in the order remove, set, add. Names are lower case. Values may contain
/// `{client_ip}`, `{host}`, `{scheme}` and `{request_id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeaderRules {
    pub remove: Vec<String>,
    /// Replaces all existing values of each header.
    pub set: BTreeMap<String, String>,
    /// Appends to the existing values of each header.
    pub add: BTreeMap<String, String>,
}

/// The `Host` header sent to the upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "host")]
pub enum HostHeader {
    /// The value that the client sent.
    #[default]
    Client,
    /// Address and port of the replica.
    Upstream,
    /// A fixed value.
    Literal(String),
}

/// Replica selection and retry settings of a route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadBalancing {
    pub policy: LbPolicy,
    /// Use only replicas on this node as long as one of them is available.
    pub prefer_local: bool,
    /// Maximum number of attempts after the first.
    pub retries: u8,
    /// No attempt starts later than this after the request arrived.
    pub retry_for: Millis,
    /// Statuses (502, 503 or 504) that are retried in addition to connection failures.
    pub retry_on: BTreeSet<u16>,
}

impl Default for LoadBalancing {
    fn default() -> LoadBalancing {
        LoadBalancing {
            policy: LbPolicy::default(),
            prefer_local: false,
            retries: 2,
            retry_for: Millis::secs(10),
            retry_on: BTreeSet::new(),
        }
    }
}

/// The algorithm that selects a replica for a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "header")]
pub enum LbPolicy {
    /// Power of two choices: the less busy of two random replicas.
    #[default]
    LeastRequests,
    Random,
    RoundRobin,
    /// Consistent hashing of the client's address.
    IpHash,
    /// Consistent hashing of a header's value.
    HeaderHash(String),
}

/// Cookie-based session affinity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sticky {
    /// The cookie's name.
    pub cookie: String,
    /// `Max-Age`; zero makes it a session cookie.
    pub ttl: Millis,
    pub same_site: SameSite,
}

impl Sticky {
    /// The start of a default cookie name, which continues with the route's domain and path.
    pub const DEFAULT_PREFIX: &str = "jaco_lb_";
}

/// `SameSite` of a cookie.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SameSite {
    /// Sent when following links from other sites, but not with other cross-site requests.
    #[default]
    Lax,
    /// Never sent with cross-site requests.
    Strict,
    /// Always sent.
    None,
}

/// Timeouts for each stage of a request. Zero means unlimited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTimeouts {
    /// For connecting to the replica.
    pub connect: Millis,
    /// From the end of the request to the response headers.
    pub response: Millis,
    /// Between two chunks of a body.
    pub read: Millis,
    /// Between two chunks of a stream: upgraded connections, gRPC, server-sent events.
    pub stream_idle: Millis,
    /// For the whole request.
    pub request: Millis,
    /// Minimum rate of a request body in bytes per second, until the response starts.
    #[serde(skip_serializing_if = "is_default_min_rate")]
    pub min_rate: u64,
}

/// Bytes per second. A slower body could occupy a connection for hours.
const DEFAULT_MIN_RATE: u64 = 240;

/// The default is not serialised, for compatibility with members that lack the field.
fn is_default_min_rate(rate: &u64) -> bool {
    *rate == DEFAULT_MIN_RATE
}

impl Default for RouteTimeouts {
    fn default() -> RouteTimeouts {
        RouteTimeouts {
            connect: Millis::secs(2),
            response: Millis::secs(60),
            read: Millis::secs(60),
            stream_idle: Millis::secs(3600),
            request: Millis(0),
            min_rate: DEFAULT_MIN_RATE,
        }
    }
}

/// The requests that are written to the access log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessLog {
    Off,
    /// Status 500 and above, and responses that the proxy generated.
    #[default]
    Errors,
    All,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An internally tagged enum, like `Command`.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Options(Box<RouteOptions>),
    }

    #[test]
    fn options_in_a_command_are_read_as_they_were_written() {
        let mut options = RouteOptions::default();
        options.error_pages.insert(502, "broken".to_owned());
        options.lb.retry_on.insert(503);
        options.basic_auth = Some(BasicAuth {
            realm: "in".to_owned(),
            users: BTreeMap::from([("1".to_owned(), "hash".to_owned())]),
            forward: true,
            forward_preflights: true,
        });
        let tagged = Tagged::Options(Box::new(options));
        let text = serde_json::to_string(&tagged).unwrap();
        assert_eq!(serde_json::from_str::<Tagged>(&text).unwrap(), tagged);
        let wrong = text.replace("\"502\"", "\"many\"");
        assert!(serde_json::from_str::<Tagged>(&wrong).is_err());
    }
}
