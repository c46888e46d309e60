//! Decodes routes, which map a domain and path to a port of a service.

use super::route_keys::ROUTE;
use super::route_path;
use super::{domain, route_options};
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use jaco_model::spec::{
    Challenge, RouteOptions, RouteSpec, RouteTarget, Sticky, TlsMode, UpstreamProtocol,
};
use jaco_model::{DeploymentName, ServiceName, name};
use std::collections::{BTreeMap, BTreeSet};

/// A decoded route with the source locations that the cross checks need.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) domain: Spanned<String>,
    pub(crate) path: Spanned<String>,
    pub(crate) service: Option<Spanned<ServiceName>>,
    pub(crate) tls: Option<Spanned<String>>,
    pub(crate) port: Option<u16>,
    /// `None` uses the `app_protocol` of the service's port.
    pub(crate) protocol: Option<UpstreamProtocol>,
    pub(crate) verify: bool,
    pub(crate) challenge: Challenge,
    pub(crate) shared_with: BTreeSet<DeploymentName>,
    pub(crate) options: RouteOptions,
    /// Name of the secret that holds the htpasswd file.
    pub(crate) password_file: Option<Spanned<String>>,
    /// Status and config name of each error page.
    pub(crate) pages: Vec<(u16, Spanned<String>)>,
    /// Locations of the keys that are set explicitly.
    pub(crate) written: BTreeMap<&'static str, Location>,
}

impl Route {
    /// Returns the name of the secret that holds a custom certificate.
    pub(crate) fn certificate(&self) -> Option<&Spanned<String>> {
        self.tls.as_ref().filter(|tls| !matches!(tls.value.as_str(), "auto" | "off"))
    }

    /// Builds the spec. `tls` defaults to `auto` if `acme` is true, otherwise to `off`.
    pub(crate) fn spec(&self, acme: bool) -> RouteSpec {
        let tls = match self.tls.as_ref().map(|tls| tls.value.as_str()) {
            Some("auto") => TlsMode::Auto,
            Some("off") => TlsMode::Off,
            Some(secret) => TlsMode::Own(secret.to_owned()),
            None if acme => TlsMode::Auto,
            None => TlsMode::Off,
        };
        let target = self.service.as_ref().zip(self.port).map(|(service, port)| RouteTarget {
            service: service.value.clone(),
            port,
            protocol: self.protocol.unwrap_or_default(),
            verify: self.verify,
        });
        let mut options = self.options.clone();
        if let Some(auth) = options.basic_auth.as_mut().filter(|auth| auth.realm.is_empty()) {
            auth.realm.clone_from(&self.domain.value);
        }
        if let Some(sticky) = options.sticky.as_mut().filter(|sticky| sticky.cookie.is_empty()) {
            sticky.cookie = cookie_name(&self.domain.value, &self.path.value);
        }
        RouteSpec {
            domain: self.domain.value.clone(),
            path: self.path.value.clone(),
            target,
            challenge: match tls {
                TlsMode::Auto => self.challenge.clone(),
                TlsMode::Off | TlsMode::Own(_) => Challenge::Http,
            },
            tls,
            shared_with: self.shared_with.clone(),
            options,
        }
    }
}

/// Decodes `routes`. Those in the `x-jaco` of a service implicitly target that `owner`.
pub(crate) fn decode(
    cx: &mut Context,
    fields: &Fields<'_>,
    owner: Option<&ServiceName>,
) -> Vec<Route> {
    fields.list(cx, "routes").iter().filter_map(|item| route(cx, item, owner)).collect()
}

/// Decodes one route. If `owner` is given, the route must not set `service`.
pub(crate) fn route(
    cx: &mut Context,
    item: &Item<'_>,
    owner: Option<&ServiceName>,
) -> Option<Route> {
    let fields = item.map(cx, &ROUTE);
    let named = fields.get("service");
    if let (Some(_), Some(item)) = (owner, &named) {
        let message = "a route inside a service belongs to that service; remove service";
        cx.fail(&item.location, Reason::Conflict, message);
    }
    let service = match owner {
        Some(owner) => Some(item.spanned(owner.clone())),
        None => named
            .as_ref()
            .and_then(|item| Some(item.spanned(ServiceName::new(item.non_blank(cx)?)))),
    };
    let decoded = route_options::decode(cx, &fields);
    let port =
        check_target(cx, &fields, service.is_some() || named.is_some(), decoded.responds_locally);
    let domain_item = fields.require(cx, "domain")?;
    let domain = domain::decode(cx, &domain_item)?;
    let path = fields.get("path");
    let path_text = match &path {
        Some(item) => route_path::decode(cx, item, &decoded.options)?,
        None => String::new(),
    };
    if decoded.options.matches_exactly && path_text.is_empty() {
        let message = "path_match: exact needs a path; write path: / for the start page";
        return cx.reject(&fields.location, Reason::Required, message);
    }
    let challenge = challenge(cx, &fields, &domain);
    let tls = tls(cx, &fields, &domain, &domain_item);
    let shared_with = shared_with(cx, &fields);
    Some(Route {
        path: Spanned::new(path_text, path.as_ref().map_or(&item.location, |item| &item.location)),
        service,
        tls,
        domain: domain_item.spanned(domain),
        port,
        protocol: decoded.protocol,
        verify: decoded.verify,
        challenge,
        shared_with,
        options: decoded.options,
        password_file: decoded.password_file,
        pages: decoded.pages,
        written: ROUTE
            .accepted()
            .filter_map(|key| Some((key, fields.get(key)?.location)))
            .collect(),
    })
}

/// Returns the port. `service` and `port` are required unless the proxy responds itself.
fn check_target(
    cx: &mut Context,
    fields: &Fields<'_>,
    has_service: bool,
    responds_locally: bool,
) -> Option<u16> {
    let port = fields.get("port");
    let number = port.as_ref().and_then(|item| item.port(cx));
    if responds_locally {
        return number;
    }
    for (key, is_present) in [("service", has_service), ("port", port.is_some())] {
        if !is_present {
            let message = format!("{key} is required unless redirect or maintenance: true is set");
            cx.fail(&fields.location, Reason::Required, message);
        }
    }
    number
}

/// Decodes the deployments that may add routes to this domain.
fn shared_with(cx: &mut Context, fields: &Fields<'_>) -> BTreeSet<DeploymentName> {
    let mut deployments = BTreeSet::new();
    for entry in fields.one_or_many("shared_with") {
        let Some(text) = entry.non_blank(cx) else { continue };
        if name::is_deployment_name(&text) {
            deployments.insert(DeploymentName::new(text));
        } else {
            let message = format!("\"{text}\" is not a deployment name");
            cx.fail(&entry.location, Reason::Format, message);
        }
    }
    deployments
}

/// Decodes `tls`. It is always `off` for the domain `*`, because no certificate covers every name.
fn tls(
    cx: &mut Context,
    fields: &Fields<'_>,
    domain: &str,
    domain_item: &Item<'_>,
) -> Option<Spanned<String>> {
    let explicit = fields.spanned(cx, "tls");
    if domain != name::ANY_HOST {
        return explicit;
    }
    if let Some(tls) = explicit.as_ref().filter(|tls| tls.value != "off") {
        let message = "a route for any host cannot have a certificate; remove tls";
        cx.fail(&tls.location, Reason::Conflict, message);
    }
    Some(domain_item.spanned("off".to_owned()))
}

/// Decodes the ACME challenge type. The default is DNS-01 for wildcards and HTTP-01 otherwise. An
/// empty provider name selects the only configured provider.
fn challenge(cx: &mut Context, fields: &Fields<'_>, domain: &str) -> Challenge {
    let is_wildcard = domain.starts_with("*.");
    let default = if is_wildcard { Challenge::Dns(String::new()) } else { Challenge::Http };
    let Some(item) = fields.get("challenge") else { return default };
    let Some(text) = item.non_blank(cx) else { return default };
    match text.as_str() {
        "http" if is_wildcard => {
            cx.fail(&item.location, Reason::Conflict, "a wildcard certificate needs challenge dns");
            default
        }
        "http" => Challenge::Http,
        "dns" => Challenge::Dns(String::new()),
        other => match other.strip_prefix("dns:").filter(|name| !name.is_empty()) {
            Some(name) => Challenge::Dns(name.to_owned()),
            None => {
                cx.unknown_value(&item.location, &text, &["http", "dns", "dns:<provider>"]);
                default
            }
        },
    }
}

/// Derives the default name of the sticky cookie, escaping illegal characters. The name is unique
/// per route. The ingress uses the first such name for all routes of one domain and service.
fn cookie_name(domain: &str, path: &str) -> String {
    let mut name = Sticky::DEFAULT_PREFIX.to_owned();
    for byte in domain.bytes().chain(path.bytes()) {
        match byte {
            b'/' => name.push('~'),
            _ if byte.is_ascii_alphanumeric() || b".-_*".contains(&byte) => {
                name.push(char::from(byte));
            }
            _ => name.push_str(&format!("%{byte:02X}")),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::traffic::route_headers::is_token;
    use std::collections::BTreeSet;

    #[test]
    fn every_route_has_a_cookie_of_its_own() {
        let routes = [
            ("a.b", ""),
            ("a.b", "/x"),
            ("a.b", "/x_y"),
            ("a.b", "/x/y"),
            ("*.b", ""),
            ("a.b", "/~"),
            ("a.b", "/%7E"),
            ("a.b", "/ä;="),
        ];
        let names: BTreeSet<String> = routes.iter().map(|(d, p)| cookie_name(d, p)).collect();
        assert_eq!(names.len(), routes.len());
        assert!(names.iter().all(|name| is_token(name)), "{names:?}");
        assert!(names.contains("jaco_lb_a.b~x_y"));
    }
}
