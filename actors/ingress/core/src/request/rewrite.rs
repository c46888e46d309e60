//! URL rewriting: prefix stripping and redirect locations.

use jaco_model::spec::Redirect;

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
    if redirect.keep_path {
        let rest = path.strip_prefix(prefix).unwrap_or(path);
        to = format!("{}{rest}", to.trim_end_matches('/'));
    }
    if let Some(query) = query.filter(|_| redirect.keep_query) {
        let joint = if to.contains('?') { '&' } else { '?' };
        to = format!("{to}{joint}{query}");
    }
    to
}
