//! Responses that the proxy generates itself: error pages, redirects and gRPC errors.

use super::body::Body;
use hyper::header::{
    ACCEPT, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER,
    SERVER,
};
use hyper::{Response, StatusCode};

/// A response that ends a request without an upstream response.
#[derive(Debug)]
pub(crate) struct LocalReply {
    pub(crate) status: StatusCode,
    /// Reason code for the access log and metrics.
    pub(crate) reason: &'static str,
    headers: Vec<(HeaderName, HeaderValue)>,
    body: Option<String>,
}

impl LocalReply {
    pub(crate) fn new(status: StatusCode, reason: &'static str) -> LocalReply {
        LocalReply { status, reason, headers: Vec::new(), body: None }
    }

    /// Creates a 400 reply that closes the connection.
    pub(crate) fn bad_request(reason: &'static str) -> LocalReply {
        let reply = LocalReply::new(StatusCode::BAD_REQUEST, reason);
        reply.with_header(CONNECTION, HeaderValue::from_static("close"))
    }

    pub(crate) fn no_upstream() -> LocalReply {
        LocalReply::unavailable("no_upstream", 5)
    }

    pub(crate) fn unavailable(reason: &'static str, secs: u64) -> LocalReply {
        LocalReply::new(StatusCode::SERVICE_UNAVAILABLE, reason)
            .with_header(RETRY_AFTER, secs.into())
    }

    pub(crate) fn redirect(status: StatusCode, to: &str) -> LocalReply {
        match HeaderValue::from_str(to) {
            Ok(to) => LocalReply::new(status, "redirect").with_header(LOCATION, to),
            Err(_) => LocalReply::bad_request("bad_request"),
        }
    }

    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> LocalReply {
        self.headers.push((name, value));
        self
    }

    pub(crate) fn with_body(mut self, body: impl Into<String>) -> LocalReply {
        self.body = Some(body.into());
        self
    }

    /// Renders the reply in a format that the client accepts. `error_page` is the route's custom
    /// page for the status.
    pub(crate) fn into_response(
        self,
        request: &ReplyContext,
        error_page: Option<&str>,
    ) -> Response<Body> {
        if request.is_grpc && self.status.as_u16() >= 400 {
            return grpc_error(self.status);
        }
        let (kind, body) = match (self.body, error_page) {
            (Some(body), _) => ("text/plain; charset=utf-8", body),
            (None, Some(error_page)) => (guess_content_type(error_page), error_page.to_owned()),
            (None, None) => default_page(self.status, request),
        };
        let mut response = Response::new(Body::full(body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(SERVER, HeaderValue::from_static("jaco"));
        for (name, value) in self.headers {
            headers.insert(name, value);
        }
        response
    }
}

/// Guesses the content type of a custom page, which has no file name.
fn guess_content_type(page: &str) -> &'static str {
    match page.trim_start().as_bytes().first() {
        Some(b'<') => "text/html; charset=utf-8",
        Some(b'{' | b'[') => "application/json",
        _ => "text/plain; charset=utf-8",
    }
}

/// The request properties needed to render a local reply.
#[derive(Clone, Debug)]
pub(crate) struct ReplyContext {
    accept: Option<HeaderValue>,
    pub(crate) is_grpc: bool,
    /// The request id.
    pub(crate) id: HeaderValue,
}

impl ReplyContext {
    pub(crate) fn new(headers: &HeaderMap, id: HeaderValue) -> ReplyContext {
        let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let is_grpc = kind.is_some_and(|kind| kind.starts_with("application/grpc"));
        ReplyContext { accept: headers.get(ACCEPT).cloned(), is_grpc, id }
    }

    pub(crate) fn accept(&self) -> &str {
        self.accept.as_ref().and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    pub(crate) fn id(&self) -> &str {
        // Faster than `to_str`, which checks one byte at a time.
        str::from_utf8(self.id.as_bytes()).unwrap_or_default()
    }
}

fn default_page(status: StatusCode, request: &ReplyContext) -> (&'static str, String) {
    let code = status.as_u16();
    let id = request.id();
    let reason = status.canonical_reason().unwrap_or("Error");
    let accept = request.accept();
    if accept.contains("text/html") {
        let body = format!(
            "<!doctype html><title>{code} {reason}</title><h1>{code} {reason}</h1><p>{id}</p>\n"
        );
        ("text/html; charset=utf-8", body)
    } else if accept.contains("json") {
        let body =
            format!("{{\"status\":{code},\"error\":\"{reason}\",\"request_id\":\"{id}\"}}\n");
        ("application/json", body)
    } else {
        ("text/plain; charset=utf-8", format!("{code} {reason}\n{id}\n"))
    }
}

/// Builds a trailers-only gRPC error, whose HTTP status is 200.
fn grpc_error(status: StatusCode) -> Response<Body> {
    let code = match status.as_u16() {
        400 => "13", // INTERNAL
        401 => "16", // UNAUTHENTICATED
        403 => "7",  // PERMISSION_DENIED
        404 => "12", // UNIMPLEMENTED
        429 => "8",  // RESOURCE_EXHAUSTED
        504 => "4",  // DEADLINE_EXCEEDED
        _ => "14",   // UNAVAILABLE
    };
    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(SERVER, HeaderValue::from_static("jaco"));
    headers.insert("grpc-status", HeaderValue::from_static(code));
    response
}
