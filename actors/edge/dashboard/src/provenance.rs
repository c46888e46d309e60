//! Checks that a request comes from the page itself, and not from another site in the same browser.

use jaco_model::{ErrorCode, Fault};

/// The header that the page adds to its calls. Another origin cannot add it without a CORS
/// preflight, which neither server grants.
pub const MARKER: &str = "x-jaco-dashboard";

/// The headers that tell which page has made a call.
#[derive(Clone, Copy, Debug)]
pub struct Provenance<'a> {
    /// [`MARKER`].
    pub marker: Option<&'a str>,
    /// `Origin`, which browsers omit from a `GET` to the page's own origin.
    pub origin: Option<&'a str>,
    /// `Sec-Fetch-Site`, which older browsers lack.
    pub fetch_site: Option<&'a str>,
}

impl Provenance<'_> {
    /// Refuses a call that the page at `own_origin`, such as `https://example.com`, has not made.
    pub fn check(&self, own_origin: &str) -> Result<(), Fault> {
        // `same-site` is not enough: it includes other ports and sibling domains.
        let reason = if self.origin.is_some_and(|origin| !origin.eq_ignore_ascii_case(own_origin))
            || self.fetch_site.is_some_and(|site| site != "same-origin")
        {
            "the request does not come from the dashboard's page"
        } else if self.marker.is_none() {
            "the request lacks the header X-Jaco-Dashboard"
        } else {
            return Ok(());
        };
        let hint = format!("open {own_origin}/ in a browser; other programs use the API port");
        Err(Fault::new(ErrorCode::Forbidden, reason).with("hint", hint))
    }
}

/// Refuses a `Host` that is none of the server's `own`. This defeats DNS rebinding, in which another
/// site points its name at the server's address.
pub fn check_host(host: Option<&str>, own: &[&str]) -> Result<(), Fault> {
    if host.is_some_and(|host| own.iter().any(|own_host| own_host.eq_ignore_ascii_case(host))) {
        return Ok(());
    }
    let message = format!("the dashboard is served only as {}", own.join(" or "));
    Err(Fault::new(ErrorCode::Forbidden, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_needs_the_marker_and_no_sign_of_another_origin() {
        const OWN: &str = "http://127.0.0.1:81";
        let passes = |marker, origin, fetch_site| {
            Provenance { marker, origin, fetch_site }.check(OWN).is_ok()
        };
        assert!(passes(Some("1"), None, None));
        assert!(passes(Some("1"), Some(OWN), Some("same-origin")));
        assert!(!passes(None, Some(OWN), Some("same-origin")));
        for origin in
            ["null", "", "http://127.0.0.1:8", "http://127.0.0.1:811", "https://127.0.0.1:81"]
        {
            assert!(!passes(Some("1"), Some(origin), None), "{origin}");
        }
        for site in ["same-site", "cross-site", "none"] {
            assert!(!passes(Some("1"), None, Some(site)), "{site}");
        }
    }

    #[test]
    fn a_host_must_match_in_full() {
        let hosts = [Some("Example.com:81"), Some("example.com"), Some("a.example.com:81"), None];
        let passes = hosts.map(|host| check_host(host, &["example.com:81"]).is_ok());
        assert_eq!(passes, [true, false, false, false]);
    }
}
