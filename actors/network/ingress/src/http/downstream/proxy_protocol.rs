//! Reads the PROXY protocol header of a connection without consuming any data after it.

use jaco_ingress_core::{ConnectionAddrs, read_proxy_header};
use std::io;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// Reads the mandatory header. Returns `None` if it carries no addresses.
///
/// # Errors
/// Fails if the header is invalid or the connection ends.
pub(crate) async fn read_header(stream: &mut TcpStream) -> io::Result<Option<ConnectionAddrs>> {
    let mut seen = Vec::new();
    // The protocol is designed to fit into the minimum TCP segment size of 536 bytes.
    let mut fresh = [0; 536];
    loop {
        let count = stream.peek(&mut fresh).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let before = seen.len();
        seen.extend_from_slice(&fresh[..count]);
        let header = read_proxy_header(&seen).map_err(|_| io::ErrorKind::InvalidData)?;
        // Consume an incomplete header too, or the next peek would return the same bytes.
        let length = header.map_or(seen.len(), |header| header.length);
        stream.read_exact(&mut fresh[..length.saturating_sub(before)]).await?;
        if let Some(header) = header {
            return Ok(header.addrs);
        }
    }
}
