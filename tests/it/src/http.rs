//! A minimal API client that sends an idempotency key.
//!
//! The lab's client sends none, but a write that is retried on another node must keep its key.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

/// Longer than a member waits for the leader.
const TIMEOUT: Duration = Duration::from_secs(20);

/// An API response.
#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    /// The body; null when it is empty.
    pub body: Value,
}

impl Response {
    /// Returns the error code, or an empty string.
    #[must_use]
    pub fn code(&self) -> &str {
        self.body["error"]["code"].as_str().unwrap_or_default()
    }
}

/// An API request.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// Idempotency key.
    pub key: Option<u128>,
    pub body: &'a str,
}

/// Sends one request. Fails if the daemon is down or exits before it responds.
pub fn call(socket: &Path, call: Request<'_>) -> Result<Response> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let Request { method, path, key, body } = call;
    let key = key.map(|key| format!("Idempotency-Key: {key:032x}\r\n")).unwrap_or_default();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: jaco\r\nConnection: close\r\n\
         Content-Type: application/json\r\n{key}Content-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    read(&text).with_context(|| format!("answer to {method} {path}: {text:?}"))
}

fn read(text: &str) -> Result<Response> {
    let (head, body) = text.split_once("\r\n\r\n").context("no head")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.context("no status")?;
    let body = if body.is_empty() { Value::Null } else { serde_json::from_str(body)? };
    Ok(Response { status, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_response_is_an_error() {
        let whole = "HTTP/1.1 503 X\r\nA: b\r\n\r\n{\"error\":{\"code\":\"no_leader\"}}";
        let response = read(whole).unwrap();
        assert_eq!((response.status, response.code()), (503, "no_leader"));
        assert_eq!(read("HTTP/1.1 204 X\r\n\r\n").unwrap().body, Value::Null);
        for end in [0, 8, whole.len() - 1] {
            assert!(read(&whole[..end]).is_err(), "{end}");
        }
    }
}
