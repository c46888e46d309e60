//! Recognises HTTP/2 without TLS by its connection preface (RFC 9113, 3.4): clients with prior
//! knowledge send it on the port of HTTP/1, before anything else.

use rustix::net::RecvFlags;
use std::io;
use tokio::io::Interest;
use tokio::net::TcpStream;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Waits for the first bytes and returns true if they are the preface. The bytes are only peeked.
///
/// # Errors
/// Fails on a socket error.
pub(crate) async fn is_http2(stream: &TcpStream) -> io::Result<bool> {
    loop {
        let ready = stream.ready(Interest::READABLE).await?;
        match stream.try_io(Interest::READABLE, || peek(stream)) {
            // No more bytes will come, so this is not a preface.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && ready.is_read_closed() => {
                return Ok(false);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
}

/// Fails with `WouldBlock` while the bytes are only a part of the preface. The socket then counts
/// as not readable until more bytes arrive.
fn peek(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0; PREFACE.len()];
    let (count, _) = rustix::net::recv(stream, &mut first, RecvFlags::PEEK)?;
    if count < PREFACE.len() && PREFACE.starts_with(&first[..count]) {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(first == PREFACE)
}
