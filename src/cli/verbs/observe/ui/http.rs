//! The server's side of HTTP/1.1 (RFC 9112), for one request on each connection.
//!
//! A connection on loopback costs next to nothing. Without reuse, no bytes can be taken for a second
//! request, and the end of the connection means that the browser has left.

use jaco_dashboard::SECURITY_HEADERS;
use jaco_model::{ErrorCode, Fault};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The largest request in bytes. A body may hold a position in the log of each replica.
const REQUEST_MAX: usize = 1 << 20;

/// A request of a browser.
pub(super) struct Incoming {
    pub(super) method: String,
    /// As it was sent, with any escapes.
    pub(super) path: String,
    pub(super) query: String,
    headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
}

impl Incoming {
    /// Reads a request. Returns `None` if the connection ends first.
    pub(super) async fn read(
        socket: &mut (impl AsyncRead + Unpin),
    ) -> Result<Option<Incoming>, Fault> {
        let mut bytes = Vec::new();
        loop {
            bytes.reserve(16 << 10);
            if !matches!(socket.read_buf(&mut bytes).await, Ok(1..)) {
                return Ok(None);
            }
            if bytes.len() > REQUEST_MAX {
                return Err(invalid("it has over 1 MiB"));
            }
            if let Some(request) = Incoming::parse(&bytes)? {
                return Ok(Some(request));
            }
        }
    }

    /// Returns `None` for a request that is not complete yet.
    fn parse(bytes: &[u8]) -> Result<Option<Incoming>, Fault> {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut head = httparse::Request::new(&mut headers);
        let parsed = head.parse(bytes).map_err(|error| invalid(&error.to_string()))?;
        let httparse::Status::Complete(size) = parsed else { return Ok(None) };
        let target = head.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let text = |header: &httparse::Header<'_>| {
            (header.name.to_ascii_lowercase(), String::from_utf8_lossy(header.value).into_owned())
        };
        let request = Incoming {
            method: head.method.unwrap_or_default().to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
            headers: head.headers.iter().map(text).collect(),
            body: Vec::new(),
        };
        let length = request.header("content-length").unwrap_or("0").parse().ok();
        let length: usize = match length {
            Some(length) if request.header("transfer-encoding").is_none() => length,
            _ => return Err(invalid("its body needs a Content-Length")),
        };
        Ok(bytes[size..].get(..length).map(|body| Incoming { body: body.to_vec(), ..request }))
    }

    /// Returns the first header with a name, which must be in lower case.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

fn invalid(reason: &str) -> Fault {
    Fault::new(ErrorCode::ParseFailed, format!("the request is not valid: {reason}"))
}

/// Returns the head of a response, with the security headers.
pub(super) fn head(status: u16, headers: &[(&str, &str)]) -> Vec<u8> {
    let mut head = format!("HTTP/1.1 {status} \r\nconnection: close\r\n");
    for (name, value) in SECURITY_HEADERS.iter().chain(headers) {
        head += &format!("{name}: {value}\r\n");
    }
    (head + "\r\n").into_bytes()
}

/// Returns a whole response.
pub(super) fn response(status: u16, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let length = body.len().to_string();
    let mut bytes = head(status, &[headers, &[("content-length", length.as_str())]].concat());
    bytes.extend_from_slice(body);
    bytes
}

/// Frames a part of a body. An empty part ends the body.
pub(super) fn chunk(part: &[u8]) -> Vec<u8> {
    [format!("{:x}\r\n", part.len()).as_bytes(), part, b"\r\n"].concat()
}
