//! TLS passthrough: connections whose server name (SNI) matches no virtual host go, still
//! encrypted, to the service that publishes port 443.

use super::connection_limits::ClientPermit;
use crate::http::shared::Shared;
use crate::l4::Handover;
use jaco_ingress_core::ConnectionAddrs;
use rustls::server::{Accepted, Acceptor};
use std::io;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, StartHandshake};

/// Maximum bytes to read while looking for a ClientHello.
const HELLO_MAX: usize = 64 << 10;

/// Reads the ClientHello. Returns `None` if the connection and its permit were handed to the port
/// balancer.
///
/// # Errors
/// Fails if the connection ends early, or if it is not TLS and no service publishes the port.
pub(crate) async fn accept(
    shared: &Shared,
    mut stream: TcpStream,
    addrs: ConnectionAddrs,
    is_trusted: bool,
    client_permit: &mut Option<ClientPermit>,
) -> io::Result<Option<StartHandshake<TcpStream>>> {
    let key = shared.table.load().tls_fallback(addrs.local.ip());
    let Some((key, balancer)) = key.zip(shared.config.passthrough.as_ref()) else {
        return LazyConfigAcceptor::new(Acceptor::default(), stream).await.map(Some);
    };
    let is_claimed = |hello: &Accepted| match hello.client_hello().server_name() {
        Some(name) => {
            let name = name.trim_end_matches('.').to_ascii_lowercase();
            shared.table.load().virtual_hosts.host(&name).is_some()
        }
        // A trusted proxy may request any route without SNI.
        None => is_trusted && shared.certificates.default_domain().is_some(),
    };
    let mut read = Vec::with_capacity(2_048);
    if let Some(hello) = read_hello(&mut stream, &mut read).await?.filter(is_claimed) {
        return Ok(Some(StartHandshake::from_parts(hello, stream)));
    }
    let stream = stream.into_std()?;
    let guard = Box::new(client_permit.take());
    balancer.take_over(key, Handover { stream, addrs, read, guard });
    Ok(None)
}

/// Reads the ClientHello and keeps its bytes in `read` for replay. Returns `None` if the protocol
/// is not TLS.
async fn read_hello(stream: &mut TcpStream, read: &mut Vec<u8>) -> io::Result<Option<Accepted>> {
    let mut acceptor = Acceptor::default();
    while read.len() < HELLO_MAX {
        let count = stream.read_buf(read).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut fresh = &read[read.len() - count..];
        while !fresh.is_empty() && acceptor.read_tls(&mut fresh)? > 0 {}
        match acceptor.accept() {
            Ok(None) => {}
            Ok(hello) => return Ok(hello),
            Err(_) => break,
        }
    }
    Ok(None)
}
