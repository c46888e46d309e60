//! URL rewriting: prefix stripping and redirect locations.

use crate::table::{Route, Table};
use jaco_model::spec::Redirect;

impl Table {
    /// Returns `/app/` if a browser asks for `/app`, the prefix that `route` strips. Without the
    /// slash, the relative links of the page would lead out of the prefix. Other clients are served,
    /// because many follow no redirect.
    pub fn directory_location(&self, route: &Route, path: &str, accept: &str) -> Option<String> {
        if path != route.spec.path || path.ends_with('/') || !accept.contains("text/html") {
            return None;
        }
        let directory = format!("{path}/");
        let next = self.virtual_hosts.get(&route.spec.domain)?.routes.best(&directory)?;
        (next.spec.path == path).then_some(directory)
    }
}

/// Returns the path and query without the route's prefix, at least `/`. `path` must be normalised.
pub fn stripped(prefix: &str, path: &str, query: Option<&str>) -> String {
    let rest = path.strip_prefix(prefix).unwrap_or(path);
    let mut target = String::with_capacity(path.len() + query.map_or(0, str::len) + 2);
    if !rest.starts_with('/') {
        target.push('/');
    }
    target.push_str(rest);
    if let Some(query) = query {
        target.push('?');
        target.push_str(query);
    }
    target
}

/// Builds the `Location` of a redirect. `path` must be normalised; `prefix` is the route's path.
pub fn redirect_location(
    redirect: &Redirect,
    (scheme, host): (&str, &str),
    (prefix, path): (&str, &str),
    query: Option<&str>,
) -> String {
    let mut to = redirect.to.replace("{host}", host).replace("{scheme}", scheme);
    to = to.replace("{path}", path);
    let rest = path.strip_prefix(prefix).unwrap_or(path);
    if redirect.keep_path && !rest.is_empty() {
        let base = to.trim_end_matches('/');
        // Without a slash, the rest would continue the host name or the last segment of `base`.
        let has_path = base.split_once("://").map_or(base, |(_, after)| after).contains('/');
        let lacks_slash = !rest.starts_with('/') && (prefix.ends_with('/') || !has_path);
        to = format!("{base}{}{rest}", if lacks_slash { "/" } else { "" });
    }
    // A browser would take `//x` and `/\x` for the host `x`.
    if to.starts_with('/') && !redirect.to.starts_with("//") {
        to = format!("/{}", to.trim_start_matches(['/', '\\']));
    }
    if redirect.keep_query
        && let Some(query) = query
    {
        let joint = if to.contains('?') { '&' } else { '?' };
        to = format!("{to}{joint}{query}");
    }
    to
}
