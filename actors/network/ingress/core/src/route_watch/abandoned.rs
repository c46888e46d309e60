//! Tells a visitor who gives up on a page from a client that ends a long poll or an upload.

use std::time::Duration;

/// A visitor who leaves sooner may only have followed another link.
const WAIT_MIN: Duration = Duration::from_secs(4);

/// The start of `Accept` when a browser loads a page. Its scripts send other values.
const PAGE_TYPES: &str = "text/html,application/xhtml+xml";

/// A forwarded request whose client has disconnected before the head of the response.
#[derive(Clone, Copy, Debug)]
pub struct AbandonedRequest<'a> {
    pub method: &'a str,
    /// The path and the query.
    pub target: &'a str,
    /// The `Accept` header, or an empty string.
    pub accept: &'a str,
    pub has_body: bool,
    pub waited: Duration,
}

impl AbandonedRequest<'_> {
    /// Returns true if the client has waited long for a page. Any other request may be a long poll.
    pub fn is_failure(&self) -> bool {
        let is_read = matches!(self.method, "GET" | "HEAD") && !self.has_body;
        let takes_html = matches!(self.accept, "" | "*/*") || self.accept.contains("text/html");
        let is_page = self.accept.starts_with(PAGE_TYPES) || (self.target == "/" && takes_html);
        is_read && is_page && self.waited >= WAIT_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_wait_for_a_page_is_a_failure() {
        for (method, target, accept, has_body, seconds, is_failure) in [
            ("GET", "/", "*/*", false, 20, true),
            ("GET", "/cart?id=1", "text/html,application/xhtml+xml,*/*;q=0.8", false, 5, true),
            ("GET", "/", "*/*", false, 1, false),
            ("GET", "/poll", "*/*", false, 20, false),
            ("GET", "/?since=7", "*/*", false, 20, false),
            ("GET", "/", "text/event-stream", false, 20, false),
            ("GET", "/", "*/*", true, 20, false),
            ("POST", "/", "*/*", false, 20, false),
        ] {
            let waited = Duration::from_secs(seconds);
            let request = AbandonedRequest { method, target, accept, has_body, waited };
            assert_eq!(request.is_failure(), is_failure, "{request:?}");
        }
    }
}
