//! The client's side of HTTP/1.1 (RFC 9112) on one connection.
//!
//! Requests and responses are independent halves, so that requests can be pipelined. hyper waits
//! for each response, and every further connection over SSH costs a login.

use jaco_endpoints::Request;
use jaco_endpoints::frame::Frame;
use jaco_endpoints::reply::DESCRIPTION;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// The largest head of a response or a chunk, in bytes.
const HEAD_MAX: usize = 64 << 10;

/// The byte stream of any transport.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Starts HTTP on a stream. `headers` holds the lines that every request has.
pub(super) fn split(stream: Box<dyn Stream>, headers: String) -> (Requests, Responses) {
    let (reader, writer) = tokio::io::split(stream);
    let (buffer, is_last, description, media_type) = Default::default();
    let responses =
        Responses { reader, buffer, rest: Rest::None, read: 0, is_last, description, media_type };
    (Requests { writer, headers, started: 0, written: 0 }, responses)
}

/// Returns true if every request has been answered completely, and another may follow.
pub(super) fn is_idle(requests: &Requests, responses: &mut Responses) -> bool {
    // The reader of a stream stops at its last line, before the end of the body.
    responses.decode(&mut Vec::new()).is_ok()
        && responses.rest == Rest::None
        && !responses.is_last
        && [requests.written, responses.read] == [requests.started; 2]
}

/// The sending half.
pub(super) struct Requests {
    writer: WriteHalf<Box<dyn Stream>>,
    headers: String,
    started: u64,
    written: u64,
}

impl Requests {
    /// Writes requests, each with its idempotency key. Small ones go into one packet.
    pub(super) async fn write(&mut self, requests: &[(&Request, u128)]) -> io::Result<()> {
        self.started += requests.len() as u64;
        let mut bytes = Vec::new();
        for (request, key) in requests {
            let method = request.route.method.as_str();
            let length = request.body.len();
            let framing = if request.route.is_session {
                "Transfer-Encoding: chunked".to_owned()
            } else {
                format!("Content-Length: {length}")
            };
            let head = format!(
                "{method} {} HTTP/1.1\r\n{}Content-Type: application/json\r\n\
                 {framing}\r\nIdempotency-Key: {key:032x}\r\n\r\n",
                request.uri(),
                self.headers,
            );
            bytes.extend_from_slice(head.as_bytes());
            if request.route.is_session {
                // The request never ends, so its connection serves no other.
                self.started += 1;
                append_chunk(&mut bytes, |out| out.extend(request.body.iter().chain(b"\n")));
            } else if length <= HEAD_MAX {
                bytes.extend_from_slice(&request.body);
            } else {
                self.writer.write_all(&std::mem::take(&mut bytes)).await?;
                self.writer.write_all(&request.body).await?;
            }
        }
        self.writer.write_all(&bytes).await?;
        self.writer.flush().await?;
        self.written += requests.len() as u64;
        Ok(())
    }

    /// Continues the request of a session.
    pub(super) async fn write_frame(&mut self, frame: &Frame) -> io::Result<()> {
        let mut bytes = Vec::new();
        append_chunk(&mut bytes, |out| frame.encode_into(out));
        self.writer.write_all(&bytes).await?;
        self.writer.flush().await
    }
}

/// Appends a chunk with what `fill` appends.
fn append_chunk(bytes: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let head = bytes.len();
    bytes.extend_from_slice(b"00000000\r\n");
    let body = bytes.len();
    fill(bytes);
    let size = format!("{:08x}", bytes.len() - body);
    bytes[head..head + size.len()].copy_from_slice(size.as_bytes());
    bytes.reserve_exact(2);
    bytes.extend_from_slice(b"\r\n");
}

/// The receiving half. A cancelled read loses no data.
pub(super) struct Responses {
    reader: ReadHalf<Box<dyn Stream>>,
    buffer: Vec<u8>,
    rest: Rest,
    /// The number of heads that have been read.
    read: u64,
    is_last: bool,
    /// The description in the last head, if it began a download or a session.
    pub(super) description: String,
    /// The `Content-Type` in the last head.
    pub(super) media_type: String,
}

/// The unread part of the current body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rest {
    None,
    Bytes(usize),
    ChunkHead,
    Chunk(usize),
    /// The line end after a chunk.
    ChunkEnd {
        is_last: bool,
    },
}

impl Responses {
    /// Reads the head of the next response and returns its status.
    pub(super) async fn status(&mut self) -> io::Result<u16> {
        loop {
            let mut headers = [httparse::EMPTY_HEADER; 32];
            let mut head = httparse::Response::new(&mut headers);
            if let httparse::Status::Complete(size) = head.parse(&self.buffer).map_err(malformed)? {
                let header = |name: &str| {
                    let found =
                        head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
                    found.and_then(|header| str::from_utf8(header.value).ok())
                };
                self.is_last = header("connection")
                    .is_some_and(|connection| connection.eq_ignore_ascii_case("close"));
                self.description = header(DESCRIPTION).unwrap_or_default().to_owned();
                self.media_type = header("content-type").unwrap_or_default().to_owned();
                self.rest = match (header("transfer-encoding"), header("content-length")) {
                    (Some(_), _) => Rest::ChunkHead,
                    (None, Some(length)) => Rest::Bytes(length.parse().map_err(malformed)?),
                    (None, None) => Rest::None,
                };
                let status = head.code.unwrap_or_default();
                self.buffer.drain(..size);
                self.read += 1;
                return Ok(status);
            }
            self.fill().await?;
        }
    }

    /// Returns true if the server closes the connection after the current response.
    pub(super) fn is_last(&self) -> bool {
        self.is_last
    }

    /// Appends the next part of the body to `body`. Returns false at its end.
    pub(super) async fn part(&mut self, body: &mut Vec<u8>) -> io::Result<bool> {
        let before = body.len();
        loop {
            self.decode(body)?;
            if body.len() > before || self.rest == Rest::None {
                return Ok(body.len() > before);
            }
            self.fill().await?;
        }
    }

    /// Reads the rest of the body.
    pub(super) async fn body(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while self.part(&mut body).await? {}
        Ok(body)
    }

    /// Moves the buffered part of the body to `body`.
    fn decode(&mut self, body: &mut Vec<u8>) -> io::Result<()> {
        let mut bytes = self.buffer.as_slice();
        loop {
            let mut take = |wanted: usize| {
                let size = wanted.min(bytes.len());
                body.extend_from_slice(&bytes[..size]);
                size
            };
            let (size, rest) = match self.rest {
                Rest::Bytes(0) => (0, Rest::None),
                Rest::Chunk(0) => (0, Rest::ChunkEnd { is_last: false }),
                Rest::None => break,
                _ if bytes.is_empty() => break,
                Rest::Bytes(left) => (take(left), Rest::Bytes(left.saturating_sub(bytes.len()))),
                Rest::Chunk(left) => (take(left), Rest::Chunk(left.saturating_sub(bytes.len()))),
                Rest::ChunkHead => match httparse::parse_chunk_size(bytes).map_err(malformed)? {
                    httparse::Status::Partial => break,
                    httparse::Status::Complete((size, 0)) => {
                        (size, Rest::ChunkEnd { is_last: true })
                    }
                    httparse::Status::Complete((size, length)) => {
                        (size, Rest::Chunk(length.try_into().map_err(malformed)?))
                    }
                },
                Rest::ChunkEnd { is_last } => match bytes {
                    [b'\r'] => break,
                    [b'\r', b'\n', ..] => (2, if is_last { Rest::None } else { Rest::ChunkHead }),
                    _ => return Err(malformed(())),
                },
            };
            (bytes, self.rest) = (&bytes[size..], rest);
        }
        let decoded = self.buffer.len() - bytes.len();
        self.buffer.drain(..decoded);
        Ok(())
    }

    async fn fill(&mut self) -> io::Result<()> {
        // Bodies leave the buffer at once, so it holds an incomplete head.
        if self.buffer.len() > HEAD_MAX {
            return Err(malformed(()));
        }
        self.buffer.reserve(HEAD_MAX);
        match self.reader.read_buf(&mut self.buffer).await {
            Ok(1..) => Ok(()),
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
            Ok(0) | Err(_) => Err(io::Error::other("connection closed")),
        }
    }
}

fn malformed<E>(_: E) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the response is not HTTP")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads responses that arrive in pieces of `size` bytes, up to the first error.
    async fn bodies(bytes: &[u8], size: usize) -> Vec<String> {
        let (client, mut server) = tokio::io::duplex(size);
        let (_, mut responses) = split(Box::new(client), String::new());
        let read = async move {
            let mut found = Vec::new();
            while let Ok(status) = responses.status().await
                && let Ok(body) = responses.body().await
            {
                found.push(format!("{status} {}", String::from_utf8(body).unwrap()));
            }
            found
        };
        tokio::join!(read, async move { server.write_all(bytes).await }).0
    }

    const TWO: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
        2\r\nab\r\nA\r\n0\r\n\r\n56789\r\n0\r\n\r\n\
        HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\n\r\n{}";

    #[tokio::test]
    async fn responses_are_the_same_however_they_are_split() {
        for size in 1..=TWO.len() {
            assert_eq!(bodies(TWO, size).await, ["200 ab0\r\n\r\n56789", "404 {}"], "{size}");
        }
    }

    #[tokio::test]
    async fn a_truncated_response_is_an_error() {
        let first = TWO.windows(4).rposition(|window| window == b"HTTP").unwrap();
        for length in 0..TWO.len() {
            assert_eq!(bodies(&TWO[..length], 7).await.len(), usize::from(length >= first));
        }
    }
}
