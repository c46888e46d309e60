//! Encodes request heads and parses response heads and trailers.

use crate::http::body::Body;
use crate::http::headers::{EncodedForwardingHeaders, needs_zero_length, write_line};
use crate::http::upstream::error::InvalidResponse;
use bytes::Bytes;
use hyper::ext::ReasonPhrase;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Version};
use jaco_ingress_core::request::response_framing::{
    Length, idle_timeout, is_allowed_in_trailers, length,
};
use std::mem::MaybeUninit;
use std::time::Duration;

/// Response header fields parsed on the stack. More fields need a heap allocation.
const INLINE_FIELDS: usize = 100;

/// The framing of a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyFraming {
    /// No body and no framing header.
    Nothing,
    /// `Content-Length: 0`.
    Empty,
    Known(u64),
    Chunked,
}

impl BodyFraming {
    /// Chooses the framing for a body of `length` bytes; `None` is an unknown length.
    pub(super) fn of(method: &Method, length: Option<u64>) -> BodyFraming {
        match length {
            Some(0) if needs_zero_length(method) => BodyFraming::Empty,
            Some(0) => BodyFraming::Nothing,
            Some(length) => BodyFraming::Known(length),
            None => BodyFraming::Chunked,
        }
    }
}

/// Encodes a request head.
pub(super) fn write(
    out: &mut Vec<u8>,
    request: &Request<Body>,
    forwarding: Option<&EncodedForwardingHeaders<'_>>,
    framing: BodyFraming,
) {
    let target = request.uri().path_and_query().map_or("/", |target| target.as_str());
    put(out, &[request.method().as_str().as_bytes(), b" ", target.as_bytes(), b" HTTP/1.1\r\n"]);
    for (name, value) in request.headers() {
        write_line(out, name, value);
    }
    if let Some(forwarding) = forwarding {
        forwarding.write(out);
    }
    match framing {
        BodyFraming::Nothing => {}
        BodyFraming::Empty => out.extend_from_slice(b"content-length: 0\r\n"),
        BodyFraming::Known(length) => {
            put(out, &[b"content-length: ", length.to_string().as_bytes(), b"\r\n"]);
        }
        BodyFraming::Chunked => out.extend_from_slice(b"transfer-encoding: chunked\r\n"),
    }
    out.extend_from_slice(b"\r\n");
}

fn put(out: &mut Vec<u8>, parts: &[&[u8]]) {
    for part in parts {
        out.extend_from_slice(part);
    }
}

/// Encodes the trailer section and the final CRLF.
pub(super) fn write_trailers(out: &mut Vec<u8>, trailers: &HeaderMap) {
    for (name, value) in trailers.iter().filter(|(name, _)| is_allowed_in_trailers(name.as_str())) {
        write_line(out, name, value);
    }
    out.extend_from_slice(b"\r\n");
}

/// A parsed response head.
pub(super) struct ResponseHead {
    /// Still without its body. Boxed, because it returns through every stage.
    pub(super) response: Box<Response<Body>>,
    pub(super) length: Length,
    /// True if the connection may be reused after this response.
    pub(super) is_reusable: bool,
    /// The timeout from the `Keep-Alive` header.
    pub(super) idle: Option<Duration>,
}

/// Parses a response head and returns it with its length, or `None` if it is incomplete.
pub(super) fn read(
    bytes: &Bytes,
    is_head_request: bool,
) -> Result<Option<(ResponseHead, usize)>, InvalidResponse> {
    let mut lines = [const { MaybeUninit::uninit() }; INLINE_FIELDS];
    let mut more = Vec::new();
    let mut read = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let mut parsed = parser.parse_response_with_uninit_headers(&mut read, bytes, &mut lines);
    if parsed == Err(httparse::Error::TooManyHeaders) {
        more.resize(count_lines(bytes), httparse::EMPTY_HEADER);
        read = httparse::Response::new(&mut more);
        parsed = parser.parse_response(&mut read, bytes);
    }
    let httparse::Status::Complete(size) = parsed.map_err(|_| InvalidResponse)? else {
        return Ok(None);
    };
    let status =
        read.code.and_then(|code| StatusCode::from_u16(code).ok()).ok_or(InvalidResponse)?;
    let is_http10 = read.version == Some(0);
    let mut response = Box::new(Response::new(Body::empty()));
    *response.status_mut() = status;
    *response.version_mut() = if is_http10 { Version::HTTP_10 } else { Version::HTTP_11 };
    // Store only non-standard reason phrases, which saves an allocation.
    let phrase = read.reason.filter(|phrase| status.canonical_reason() != Some(phrase));
    if let Some(phrase) = phrase.and_then(|phrase| ReasonPhrase::try_from(phrase.as_bytes()).ok()) {
        response.extensions_mut().insert(phrase);
    }
    *response.headers_mut() = fields(bytes, read.headers)?;
    let status = status.as_u16();
    // Most names differ in length, so a scan of the lines is cheaper than a lookup in the map.
    let all = |name: &'static str| {
        let lines = read.headers.iter().filter(move |line| line.name.eq_ignore_ascii_case(name));
        lines.map(|line| line.value)
    };
    let length =
        length(status, is_http10, is_head_request, all("content-length"), all("transfer-encoding"));
    let length = length.ok_or(InvalidResponse)?;
    let has_token = |word: &[u8]| {
        let mut tokens = all("connection").flat_map(|value| value.split(|byte| *byte == b','));
        tokens.any(|token| token.trim_ascii().eq_ignore_ascii_case(word))
    };
    let is_reusable = if is_http10 { has_token(b"keep-alive") } else { !has_token(b"close") };
    // `Keep-Alive` is hop-by-hop, so it only counts together with a `Connection` header.
    let idle = all("connection").next().and_then(|_| all("keep-alive").next());
    let idle = idle.and_then(idle_timeout).map(Duration::from_secs);
    Ok(Some((ResponseHead { response, length, is_reusable, idle }, size)))
}

/// Returns an upper bound on the number of header fields. The caller limits the input size.
fn count_lines(bytes: &[u8]) -> usize {
    bytes.iter().filter(|byte| **byte == b'\n').count()
}

/// Parses trailer lines, given without the final empty line.
pub(super) fn read_trailers(bytes: &Bytes) -> Result<HeaderMap, InvalidResponse> {
    let mut lines = vec![httparse::EMPTY_HEADER; count_lines(bytes)];
    let mut whole = bytes.to_vec();
    whole.extend_from_slice(b"\r\n");
    let whole = Bytes::from(whole);
    match httparse::parse_headers(&whole, &mut lines) {
        Ok(httparse::Status::Complete((_, lines))) => fields(&whole, lines),
        _ => Err(InvalidResponse),
    }
}

fn fields(bytes: &Bytes, lines: &[httparse::Header<'_>]) -> Result<HeaderMap, InvalidResponse> {
    // One extra slot for `X-Request-Id`.
    let mut headers = HeaderMap::try_with_capacity(lines.len() + 1).map_err(|_| InvalidResponse)?;
    for line in lines {
        // Most responses have this hop-by-hop line, which costs more to remove than to skip.
        if line.name.eq_ignore_ascii_case("connection") && line.value == b"keep-alive" {
            continue;
        }
        let name = HeaderName::from_bytes(line.name.as_bytes()).map_err(|_| InvalidResponse)?;
        let value = HeaderValue::from_maybe_shared(bytes.slice_ref(line.value));
        headers
            .try_append(name, value.map_err(|_| InvalidResponse)?)
            .map_err(|_| InvalidResponse)?;
    }
    Ok(headers)
}
