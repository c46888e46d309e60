//! Decisions of forward authentication: the paths that the auth service is asked about, and the
//! client's headers that it receives.
//!
//! An auth service has rules of its own for paths, such as a public `/static`. The application may
//! read a path in another way than the auth service, so each reading must be allowed.

use super::matching::{decode, normalise};
use super::path_interpretations::Interpretation;
use jaco_model::spec::{ForwardAuth, matches_header};

/// Maximum number of readings, and so of auth requests, for one path and route.
const READINGS_MAX: usize = 4;

/// The escapes of `/`, `\` and `;`, which change the segments of a path when they are decoded.
const SEPARATORS: [&str; 3] = ["%2F", "%5C", "%3B"];

/// Stands for the `%` of other escapes while a path is interpreted. No request contains it.
const KEPT_PERCENT: &str = "\0";

/// Headers that describe the client's body, or from which auth services take the request's address.
const WITHHELD: [&str; 7] =
    ["content-length", "expect", "te", "trailer", "x-forwarded-*", "x-original-*", "x-real-ip"];

/// Headers in which other proxies name the client or the requested address. An auth service may be
/// set up to trust one, so it receives only those that `send_headers` names in full.
const PROXY_CLAIMS: [&str; 19] = [
    "cf-connecting-ip",
    "cf-connecting-ipv6",
    "client-ip",
    "cloudfront-viewer-address",
    "fastly-client-ip",
    "fly-client-ip",
    "forwarded-for",
    "true-client-ip",
    "x-azure-clientip",
    "x-client-ip",
    "x-cluster-client-ip",
    "x-envoy-*",
    "x-forwarded",
    "x-host",
    "x-originating-ip",
    "x-proxyuser-ip",
    "x-remote-addr",
    "x-remote-ip",
    "x-rewrite-url",
];

/// Returns the distinct readings of a path as received, the normalised one first. Returns `None` if
/// there are too many, or if one has a `..` segment, which browsers never send.
pub fn readings(sent: &str) -> Option<Vec<String>> {
    let split = SEPARATORS.iter().fold(decode(sent), |path, escape| path.replace(escape, "/"));
    if split.split(['/', '\\', ';']).any(|segment| segment == "..") {
        return None;
    }
    let normalised = normalise(sent)?.into_owned();
    let masked = SEPARATORS.iter().fold(normalised.replace('%', KEPT_PERCENT), |path, escape| {
        path.replace(&escape.replace('%', KEPT_PERCENT), escape)
    });
    let mut readings = vec![normalised];
    for interpretation in Interpretation::all_of(&masked) {
        let mut read = interpretation.read(&masked)?.replace(KEPT_PERCENT, "%");
        // Merging drops a trailing slash, which is no difference worth a request.
        if masked.ends_with('/') && !read.ends_with('/') {
            read.push('/');
        }
        if !readings.contains(&read) {
            readings.push(read);
        }
    }
    (readings.len() <= READINGS_MAX).then_some(readings)
}

/// Returns true if the lower-case header `name` matches one of `patterns`.
pub fn is_listed(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches_header(pattern, name))
}

/// Returns true if the auth service receives the client's end-to-end header `name`.
pub fn is_sent(auth: &ForwardAuth, name: &str) -> bool {
    let is_wanted = if PROXY_CLAIMS.iter().any(|pattern| matches_header(pattern, name)) {
        auth.send_headers.iter().any(|listed| listed == name)
    } else {
        auth.send_headers.is_empty() || is_listed(&auth.send_headers, name)
    };
    is_wanted
        && !WITHHELD.iter().any(|pattern| matches_header(pattern, name))
        && !auth.vouched_headers().any(|pattern| matches_header(pattern, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_each_of_its_readings_once() {
        for (sent, wanted) in [
            ("/", "/"),
            ("/a/b/", "/a/b/"),
            ("/%61dmin/./x", "/admin/x"),
            ("/a%20b/%c3%a4%3f%25", "/a%20b/%C3%A4%3F%25"),
            ("/a..b/...", "/a..b/..."),
            ("//admin/", "//admin/ /admin/"),
            ("/admin%2fa%20b", "/admin%2Fa%20b /admin/a%20b"),
            ("/admin;v=1/x", "/admin;v=1/x /admin/x"),
            ("/admin\\x", "/admin\\x /admin/x"),
            ("/.;/admin", "/.;/admin /admin"),
        ] {
            assert_eq!(readings(sent).unwrap().join(" "), wanted, "{sent}");
        }
    }

    #[test]
    fn dot_dot_and_piles_of_ambiguity_are_refused() {
        for sent in [
            "/static/../admin",
            "/admin/%2e%2E/static",
            "/static/..%2fadmin",
            "/static%5c..\\admin",
            "/static/..;/admin",
            "/static/..%3b/admin",
            "/a;b//c%2Fd\\e",
        ] {
            assert_eq!(readings(sent), None, "{sent}");
        }
    }
}
