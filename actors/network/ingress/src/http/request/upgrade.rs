//! Protocol upgrades. Both `Upgrade` and extended CONNECT (RFC 8441) are sent upstream as an
//! HTTP/1.1 `Upgrade`.

use crate::http::body::Body;
use crate::http::headers::text_values;
use crate::http::local_reply::LocalReply;
use hyper::ext::Protocol;
use hyper::header::{self, CONTENT_LENGTH, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Version};

/// A client's request to switch protocols.
pub(crate) struct Upgrade {
    pub(crate) client: hyper::upgrade::OnUpgrade,
    protocol: HeaderValue,
    is_http2: bool,
}

impl Upgrade {
    /// Extracts the upgrade from a request, if it has one.
    pub(crate) fn take(
        request: &mut Request<Body>,
        is_http2_upstream: bool,
    ) -> Result<Option<Upgrade>, LocalReply> {
        let extended =
            request.extensions().get::<Protocol>().map(|protocol| protocol.as_str().to_owned());
        if is_http2_upstream || extended.as_deref().is_some_and(carries_http) {
            return match extended {
                Some(_) => Err(LocalReply::new(StatusCode::NOT_IMPLEMENTED, "upgrade")),
                None => Ok(None),
            };
        }
        if let Some(protocol) = extended {
            let bad = |_| LocalReply::bad_request("bad_upgrade");
            let protocol = HeaderValue::from_str(&protocol).map_err(bad)?;
            let client = hyper::upgrade::on(&mut *request);
            *request.method_mut() = Method::GET;
            return Ok(Some(Upgrade { client, protocol, is_http2: true }));
        }
        if request.version() != Version::HTTP_11 {
            return Ok(None);
        }
        let headers = request.headers();
        let Some(protocol) = headers.get(header::UPGRADE).cloned() else { return Ok(None) };
        let is_requested = text_values(headers, header::CONNECTION)
            .flat_map(|value| value.split(','))
            .any(|name| name.trim().eq_ignore_ascii_case("upgrade"));
        // A server may ignore `Upgrade` (RFC 9110, 7.8); the client then continues with HTTP/1.1.
        if !is_requested || protocol.to_str().map_or(true, carries_http) {
            return Ok(None);
        }
        // An upgrade with a body is ambiguous, so it is forwarded as an ordinary request.
        let has_body = headers.contains_key(header::TRANSFER_ENCODING)
            || headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0");
        if has_body {
            return Ok(None);
        }
        let client = hyper::upgrade::on(&mut *request);
        Ok(Some(Upgrade { client, protocol, is_http2: false }))
    }

    pub(crate) fn is_websocket(&self) -> bool {
        self.protocol.as_bytes().eq_ignore_ascii_case(b"websocket")
    }

    pub(crate) fn add_request_headers(&self, headers: &mut HeaderMap) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
        if self.is_http2 {
            // HTTP/2 clients send no key. A constant works, because the accept value is not
            // checked.
            let key = HeaderValue::from_static("amFjby1leHRlbmRlZC1jbw==");
            headers.insert(header::SEC_WEBSOCKET_KEY, key);
        }
    }

    pub(crate) fn accept(&self, response: &mut Response<Body>) {
        if self.is_http2 {
            *response.status_mut() = StatusCode::OK;
            response.headers_mut().remove(header::SEC_WEBSOCKET_ACCEPT);
            return;
        }
        let headers = response.headers_mut();
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
    }
}

/// Returns true if one of the protocols carries further HTTP requests: `h2c` and its drafts,
/// `HTTP/2.0` or `TLS/1.2` (RFC 2817). Inside a tunnel, these requests would bypass all guards.
fn carries_http(protocols: &str) -> bool {
    // Upstreams differ in the separators that they accept.
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
    let is_http = |name: &str| name.starts_with("h2") || matches!(name, "http" | "tls");
    protocols.to_ascii_lowercase().split(is_separator).any(is_http)
}
