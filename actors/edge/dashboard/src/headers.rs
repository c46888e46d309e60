//! The headers of every response to a browser, and the cookies of its requests.

/// Headers that confine the page to its own origin, and keep other sites from embedding it.
pub const SECURITY_HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'self'; \
         frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

/// The `Cache-Control` of a file. The browser validates its copy, so an upgrade shows at once.
pub const FILE_CACHING: &str = "no-cache";

/// The `Cache-Control` of every other response.
pub const REPLY_CACHING: &str = "no-store";

/// Returns all values of a cookie in a `Cookie` header (RFC 6265). There are several if another
/// server on the same host or domain has set one of that name.
pub fn cookies<'a>(header: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    header.split(';').filter_map(move |pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_found_by_its_whole_name() {
        let header = "ui-1=a; ui-10=b;x-ui-1=c; other=ui-1=d; ui-1; ui-1=e=";
        assert_eq!(Vec::from_iter(cookies(header, "ui-1")), ["a", "e="]);
    }
}
