//! [`Request`]: a call of an endpoint in its encoded form, and the encodings of its parts.

use crate::Route;
use jaco_model::{ErrorCode, Fault};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;

/// The parts of an HTTP request that carry an endpoint's arguments. Unused parts are empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub route: Route,
    /// The value of the path's parameter, without percent-encoding.
    pub parameter: String,
    /// The query string, without the `?`.
    pub query: String,
    pub body: Vec<u8>,
}

impl Request {
    pub(crate) fn new(route: Route) -> Request {
        Request { route, parameter: String::new(), query: String::new(), body: Vec::new() }
    }

    /// Returns the path and the query.
    pub fn uri(&self) -> String {
        let segments = self.route.path.split('/').map(|segment| {
            if segment.starts_with('{') { escape(&self.parameter) } else { segment.to_owned() }
        });
        let path = Vec::from_iter(segments).join("/");
        if self.query.is_empty() { path } else { format!("{path}?{}", self.query) }
    }
}

/// Percent-encodes a path segment (RFC 3986).
fn escape(text: &str) -> String {
    text.bytes().map(escape_byte).collect()
}

fn escape_byte(byte: u8) -> String {
    let is_unreserved = byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    if is_unreserved { char::from(byte).to_string() } else { format!("%{byte:02X}") }
}

pub(crate) fn encode_query<T: Serialize>(query: &T) -> String {
    serde_urlencoded::to_string(query).expect("a test checks that every query is flat")
}

pub(crate) fn decode_query<T: DeserializeOwned>(query: &str) -> Result<T, Fault> {
    serde_urlencoded::from_str(query).map_err(|error| bad_request("query", &error))
}

/// The body of a request.
pub trait Body: Sized {
    fn encode(&self) -> Vec<u8>;

    fn decode(bytes: Vec<u8>) -> Result<Self, Fault>;
}

/// JSON. An empty body counts as `{}`.
impl<T: Serialize + DeserializeOwned> Body for T {
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the keys of every map in a body are strings")
    }

    fn decode(bytes: Vec<u8>) -> Result<T, Fault> {
        let text: &[u8] = if bytes.is_empty() { b"{}" } else { &bytes };
        serde_json::from_slice(text).map_err(|error| bad_request("body", &error))
    }
}

/// A part of an upload, which is sent as it is.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(with = "String", extend("format" = "binary"))]
pub struct Chunk(pub Vec<u8>);

impl Body for Chunk {
    fn encode(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn decode(bytes: Vec<u8>) -> Result<Chunk, Fault> {
        Ok(Chunk(bytes))
    }
}

/// Parts of uploads, each after its length as four big-endian bytes.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(with = "String", extend("format" = "binary"))]
pub struct Chunks(pub Vec<Vec<u8>>);

impl Chunks {
    /// The most chunks that one request may send or ask for.
    pub const MAX: usize = 256;
}

impl Body for Chunks {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.0.iter().map(|chunk| 4 + chunk.len()).sum());
        for chunk in &self.0 {
            bytes.extend_from_slice(&(chunk.len() as u32).to_be_bytes());
            bytes.extend_from_slice(chunk);
        }
        bytes
    }

    fn decode(bytes: Vec<u8>) -> Result<Chunks, Fault> {
        let mut chunks = Vec::new();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            if chunks.len() == Chunks::MAX {
                return Err(bad_request("body", &format!("it has over {} chunks", Chunks::MAX)));
            }
            let split = rest.split_first_chunk().and_then(|(length, rest)| {
                rest.split_at_checked(u32::from_be_bytes(*length) as usize)
            });
            let (chunk, after) = split.ok_or_else(|| bad_request("body", &"it ends in a chunk"))?;
            chunks.push(chunk.to_vec());
            rest = after;
        }
        Ok(Chunks(chunks))
    }
}

/// Returns the error for a `part` of a request that cannot be parsed. An unknown field is taken for
/// one of a newer version.
pub fn bad_request(part: &str, error: &dyn Display) -> Fault {
    let error = error.to_string();
    if let Some((field, _)) =
        error.strip_prefix("unknown field `").and_then(|rest| rest.split_once('`'))
    {
        let message =
            format!("this daemon does not know the field `{field}` in the request {part}");
        return Fault::new(ErrorCode::VersionSkew, message)
            .with("field", field)
            .with("hint", "upgrade the daemon, or leave out the option that needs the field");
    }
    Fault::new(ErrorCode::ParseFailed, format!("the request {part} is not valid: {error}"))
}

/// Returns the error for an unknown object.
pub fn not_found(kind: &str, name: &str, message: String) -> Fault {
    Fault::new(ErrorCode::NotFound, message).with("kind", kind).with_name(name)
}

/// Returns the error for a field of a request.
pub fn invalid_field(field: &str, reason: &str, message: impl Into<String>) -> Fault {
    Fault::new(ErrorCode::ValidationFailed, message).with("field", field).with("reason", reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::WaitFor;
    use crate::{Endpoint, GetLogs, InitCluster, LogsQuery, RemoveImage, Scale, Wait, WaitQuery};

    #[test]
    fn names_and_query_values_are_escaped() {
        let request = RemoveImage { name: "ghcr.io/a b:1%".into() }.encode();
        assert_eq!(request.uri(), "/v1/images/ghcr.io%2Fa%20b%3A1%25");
        let query = LogsQuery { target: "a/b&c".into(), tail: Some(5), ..LogsQuery::default() };
        let request = GetLogs { query }.encode();
        assert_eq!(request.uri(), "/v1/logs?target=a%2Fb%26c&tail=5");
        assert_eq!(GetLogs::decode(request).unwrap().query.target, "a/b&c");
    }

    #[test]
    fn a_query_uses_the_names_of_the_api() {
        let query = WaitQuery { goal: WaitFor::Deleted, timeout_ms: 7, ..WaitQuery::default() };
        let uri = Wait { name: "shop".into(), query }.encode().uri();
        assert_eq!(uri, "/v1/deployments/shop/wait?for=deleted&timeout_ms=7");
    }

    #[test]
    fn chunks_are_decoded_whole_or_not_at_all() {
        let bytes = Chunks(vec![b"ab".to_vec(), Vec::new()]).encode();
        assert_eq!(bytes, b"\0\0\0\x02ab\0\0\0\0");
        assert_eq!(Chunks::decode(bytes.clone()).unwrap().0, [&b"ab"[..], b""]);
        for bad in [&bytes[..5], &bytes[..9], &[0xff; 8], &[0; 4 * (Chunks::MAX + 1)]] {
            assert_eq!(Chunks::decode(bad.to_vec()).unwrap_err().code, ErrorCode::ParseFailed);
        }
    }

    #[test]
    fn an_empty_body_is_enough_unless_a_field_is_required() {
        assert_eq!(InitCluster::decode(Request::new(InitCluster::ROUTE)).unwrap().body.name, None);
        let fault = Scale::decode(Request::new(Scale::ROUTE)).unwrap_err();
        assert_eq!(fault.code, ErrorCode::ParseFailed);
        assert!(fault.message.contains("missing field `services`"), "{fault}");
    }
}
