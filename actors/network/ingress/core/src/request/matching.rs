//! Route matching and path normalisation (RFC 3986, 5.2.4 and 6.2.2).

use super::path_interpretations::{escapes_root, has_nul, is_too_ambiguous};
use super::request_target;
use crate::routes::EscapesRoot;
use crate::table::{Route, Table, VirtualHost};
use jaco_model::name::ANY_HOST;
use std::borrow::Cow;
use std::sync::Arc;

impl Table {
    /// Looks up a host: the exact name, then its single-label wildcard, then `*`. `host` must be
    /// lower case, without port or trailing dot.
    pub fn virtual_host(&self, host: &str) -> Option<&Arc<VirtualHost>> {
        self.virtual_hosts.host(host).or_else(|| self.virtual_hosts.get(ANY_HOST))
    }

    /// Looks up a route by its exact domain and path.
    pub fn route(&self, domain: &str, path: &str) -> Option<&Arc<Route>> {
        self.virtual_hosts.get(domain)?.routes.get(path)
    }
}

/// The result of matching a request path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteMatch<'p> {
    /// The route for exactly this path, or else the one with the longest matching prefix.
    pub route: Arc<Route>,
    /// Routes whose guards also apply, because some services would map the path to them.
    pub guards: Vec<Arc<Route>>,
    /// The normalised path.
    pub path: Cow<'p, str>,
}

/// The reason that a path has no route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchError {
    /// No route of the host matches.
    NoRoute,
    /// The path is not absolute, escapes the root in some interpretation, contains NUL, or has too
    /// many interpretations.
    BadPath,
}

impl VirtualHost {
    /// Matches a path as received from the client.
    pub fn find<'p>(&self, sent: &'p str) -> Result<RouteMatch<'p>, MatchError> {
        if has_nul(sent) || is_too_ambiguous(sent) {
            return Err(MatchError::BadPath);
        }
        let path = normalise(sent).ok_or(MatchError::BadPath)?;
        let route = self.routes.best(&path).ok_or(MatchError::NoRoute)?;
        let mut guards =
            self.routes.guards(sent, &path, route).map_err(|EscapesRoot| MatchError::BadPath)?;
        if route.spec.options.strip_path {
            self.check_stripped(route, &path, &mut guards)
                .map_err(|EscapesRoot| MatchError::BadPath)?;
        }
        Ok(RouteMatch { route: route.clone(), guards, path })
    }

    /// Checks the path that remains after `strip_path`, which escapes the root sooner. Stripping
    /// `/api` also makes `/apiadmin` equal to `/api/admin`, so the guards of the latter are added.
    fn check_stripped(
        &self,
        route: &Arc<Route>,
        path: &str,
        guards: &mut Vec<Arc<Route>>,
    ) -> Result<(), EscapesRoot> {
        let prefix = route.spec.path.trim_end_matches('/');
        let rest = path.get(prefix.len()..).unwrap_or_default();
        if rest.is_empty() || rest.starts_with('/') {
            return if escapes_root(rest) { Err(EscapesRoot) } else { Ok(()) };
        }
        let rest = format!("/{rest}");
        if escapes_root(&rest) {
            return Err(EscapesRoot);
        }
        let seen = normalise(&rest).ok_or(EscapesRoot)?;
        let same = format!("{prefix}{seen}");
        for other in self.routes.guards(&same, &same, route)? {
            if !guards.contains(&other) {
                guards.push(other);
            }
        }
        Ok(())
    }
}

/// Decodes unreserved characters and resolves `.` and `..`. Returns `None` if the path is not
/// absolute or escapes the root.
pub fn normalise(path: &str) -> Option<Cow<'_, str>> {
    let is_plain = !path.contains('%') && !path.contains("/.");
    if is_plain {
        return path.starts_with('/').then_some(Cow::Borrowed(path));
    }
    let decoded = decode(path);
    let mut kept: Vec<&str> = Vec::new();
    let mut segments = decoded.strip_prefix('/')?.split('/').peekable();
    while let Some(segment) = segments.next() {
        match segment {
            "." | ".." => {
                if segment == ".." {
                    kept.pop()?;
                }
                // A final dot segment leaves a trailing slash.
                if segments.peek().is_none() {
                    kept.push("");
                }
            }
            _ => kept.push(segment),
        }
    }
    Some(Cow::Owned(format!("/{}", kept.join("/"))))
}

/// Encodes a route's path in the same way as normalised request paths.
pub(crate) fn canonical_route_path(path: &str) -> Cow<'_, str> {
    if request_target::raw_bytes(path.as_bytes()) == Some(0) && !path.contains('%') {
        return path.into();
    }
    decode(&request_target::escaped(path.as_bytes())).into()
}

/// Decodes unreserved characters and converts the other escapes to upper case.
pub(super) fn decode(path: &str) -> String {
    let mut out = String::with_capacity(path.len());
    // Decoding directly after a stray `%` could form a new escape, as in `%%361`.
    let mut literal_until = 0;
    let mut rest = path;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        match escaped(rest) {
            Some(byte) if is_unreserved(byte) && out.len() >= literal_until => {
                out.push(char::from(byte));
                rest = &rest[3..];
            }
            Some(_) => {
                out.extend(rest[..3].chars().map(|letter| letter.to_ascii_uppercase()));
                rest = &rest[3..];
            }
            None => {
                out.push('%');
                literal_until = out.len() + 2;
                rest = &rest[1..];
            }
        }
    }
    out.push_str(rest);
    out
}

/// Decodes the percent escape at the start of `text`.
pub(super) fn escaped(text: &str) -> Option<u8> {
    let code = text.get(1..3)?;
    let is_hex = code.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u8::from_str_radix(code, 16).ok())?
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_normalised() {
        for (given, wanted) in [
            ("/", Some("/")),
            ("/a/./b", Some("/a/b")),
            ("/a/../b", Some("/b")),
            ("/a//b", Some("/a//b")),
            ("/%61pi/x", Some("/api/x")),
            ("/a/%2e%2E/b", Some("/b")),
            ("/a%2fb", Some("/a%2Fb")),
            ("/a%5Cb%00", Some("/a%5Cb%00")),
            ("/a/..", Some("/")),
            ("/a/.", Some("/a/")),
            ("/..", None),
            ("/a/../../b", None),
            ("/%2e%2e/b", None),
            ("/%", Some("/%")),
            ("/%+1", Some("/%+1")),
            ("/%%361", Some("/%%361")),
            ("/.well-known/x", Some("/.well-known/x")),
            ("*", None),
            ("", None),
        ] {
            assert_eq!(normalise(given).as_deref(), wanted, "{given}");
        }
    }
}
