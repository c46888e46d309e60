//! The part of HTTP/1.1 that an engine's push needs. Each connection has one request.
//!
//! The ingress also decodes chunked bodies, but the client form must not link it (ADR 0047).

use std::io::{self, BufRead, Read};
use tokio::io::{AsyncRead, AsyncReadExt};

const HEAD_MAX: usize = 8 << 10;
/// The most bytes of the line that starts a part of a chunked body.
const LINE_MAX: u64 = 64;

/// The head of a request.
#[derive(Default)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) authorization: String,
    pub(crate) content_type: String,
    /// `None` for a chunked body.
    pub(crate) length: Option<u64>,
    /// The bytes that were read after the head.
    pub(crate) rest: Vec<u8>,
}

impl Request {
    /// Returns `None` for anything but a request, such as the TLS handshake that engines try first.
    pub(crate) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Option<Request> {
        let mut buffer = vec![0; HEAD_MAX];
        let mut filled = 0;
        loop {
            filled += stream.read(&mut buffer[filled..]).await.ok().filter(|count| *count > 0)?;
            let mut headers = [httparse::EMPTY_HEADER; 32];
            let mut head = httparse::Request::new(&mut headers);
            let httparse::Status::Complete(end) = head.parse(&buffer[..filled]).ok()? else {
                continue;
            };
            let header = |name: &str| {
                let found =
                    head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
                String::from_utf8_lossy(found.map_or(&[][..], |header| header.value)).into_owned()
            };
            let is_chunked = header("transfer-encoding") == "chunked";
            return Some(Request {
                method: head.method?.to_owned(),
                target: head.path?.to_owned(),
                authorization: header("authorization"),
                content_type: header("content-type"),
                length: (!is_chunked).then(|| header("content-length").parse().unwrap_or(0)),
                rest: buffer[end..filled].to_vec(),
            });
        }
    }
}

/// Returns a response without a body. Each of `headers` ends with CRLF.
pub(crate) fn response(status: u16, length: u64, headers: &str) -> String {
    format!(
        "HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {length}\r\n\
         Docker-Distribution-Api-Version: registry/2.0\r\n{headers}\r\n"
    )
}

/// The body of a request, without its framing. It fails if the connection ends early.
pub(crate) struct Body<'a> {
    input: &'a mut dyn BufRead,
    /// Bytes left of the body, or of the current part of a chunked one.
    left: u64,
    has_more_parts: bool,
}

impl<'a> Body<'a> {
    pub(crate) fn new(input: &'a mut dyn BufRead, length: Option<u64>) -> Body<'a> {
        Body { input, left: length.unwrap_or(0), has_more_parts: length.is_none() }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        (&mut self.input).take(LINE_MAX).read_line(&mut line)?;
        Ok(line)
    }

    fn start_part(&mut self) -> io::Result<()> {
        let mut line = self.line()?;
        // The previous part ends with a line break.
        if line == "\r\n" {
            line = self.line()?;
        }
        self.left = u64::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
        if self.left == 0 {
            self.has_more_parts = false;
            self.line()?;
        }
        Ok(())
    }
}

impl Read for Body<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && self.has_more_parts {
            self.start_part()?;
        }
        if self.left == 0 || buffer.is_empty() {
            return Ok(0);
        }
        let count = (&mut self.input).take(self.left).read(buffer)?;
        self.left -= count as u64;
        if count == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(count) }
    }
}
