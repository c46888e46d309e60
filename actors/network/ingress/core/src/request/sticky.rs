//! Cookies for sticky sessions.

use jaco_model::InstanceId;
use jaco_model::spec::{RouteSpec, SameSite, Sticky};
use jaco_state::DeploymentRoute;
use std::borrow::Cow;

/// Gives `route` the first default cookie among the `routes` of its domain that have the same
/// service, so that all these paths lead a client to one replica.
pub(crate) fn with_shared_cookie<'r>(
    (spec, route): DeploymentRoute<'r>,
    routes: &[DeploymentRoute<'_>],
) -> Cow<'r, RouteSpec> {
    fn default_name(route: &RouteSpec) -> Option<&String> {
        let name = &route.options.sticky.as_ref()?.cookie;
        name.strip_prefix(Sticky::DEFAULT_PREFIX)?.starts_with(&route.domain).then_some(name)
    }
    let mut shared = Cow::Borrowed(route);
    let Some((own, target)) = default_name(route).zip(route.target.as_ref()) else { return shared };
    let siblings = routes.iter().filter(|(owner, other)| {
        owner.name == spec.name
            && other.target.as_ref().is_some_and(|theirs| theirs.service == target.service)
    });
    let first = siblings.filter_map(|(_, other)| default_name(other)).min();
    if let Some(first) = first.filter(|first| *first != own)
        && let Some(sticky) = &mut shared.to_mut().options.sticky
    {
        sticky.cookie.clone_from(first);
    }
    shared
}

/// Returns the cookie value for an instance: a keyed hash, which is opaque and cannot be computed
/// without the key.
pub fn mark(key: &[u8; 32], instance: &InstanceId) -> String {
    let hash = blake3::keyed_hash(key, instance.to_string().as_bytes());
    hash.to_hex().as_str()[..32].to_owned()
}

/// The replica that the cookies of a request name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pinned {
    /// Index of the replica's mark.
    pub index: usize,
    /// False if the cookie has another name than the route's.
    pub has_route_name: bool,
}

/// Looks up the route's cookie, from the `Cookie` headers (RFC 6265, 4.2.1), among the `marks` of
/// its replicas. A default name changes when a service gains or loses a path, so another default
/// cookie that names one of these replicas is the fallback.
pub fn pinned<'a>(
    sticky: &Sticky,
    headers: impl IntoIterator<Item = &'a str>,
    marks: &[String],
) -> Option<Pinned> {
    let is_default = |name: &str| name.starts_with(Sticky::DEFAULT_PREFIX);
    let mut fallback = None;
    for pair in headers.into_iter().flat_map(|header| header.split(';')) {
        let Some((name, value)) = pair.trim().split_once('=') else { continue };
        let has_route_name = name == sticky.cookie;
        if (has_route_name || (is_default(name) && is_default(&sticky.cookie)))
            && let Some(index) = marks.iter().position(|mark| mark == value)
        {
            let found = Some(Pinned { index, has_route_name });
            if has_route_name {
                return found;
            }
            fallback = fallback.or(found);
        }
    }
    fallback
}

/// Formats the `Set-Cookie` value that pins a client to the replica identified by `mark`.
pub fn cookie(sticky: &Sticky, mark: &str, is_tls: bool) -> String {
    let same_site = match sticky.same_site {
        SameSite::Lax => "Lax",
        SameSite::Strict => "Strict",
        SameSite::None => "None",
    };
    let name = &sticky.cookie;
    let mut cookie = format!("{name}={mark}; Path=/; HttpOnly; SameSite={same_site}");
    if sticky.ttl.0 > 0 {
        cookie.push_str(&format!("; Max-Age={}", sticky.ttl.std().as_secs()));
    }
    if is_tls {
        cookie.push_str("; Secure");
    }
    cookie
}
