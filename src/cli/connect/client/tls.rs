//! A byte stream to a daemon over TLS. It exists only after the server has proved that it belongs
//! to the expected CA, so nothing can be sent to another.

use crate::connect::access::CaDigest;
use crate::connect::server::Address;
use jaco_model::{ErrorCode, Fault};
use jaco_pki::{DigestMismatch, pinned_client_config};
use rustix::net::sockopt;
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;

/// A silent stream notices the loss of its server after four such periods.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// Connects and verifies the server within `limit`.
pub(super) async fn connect(
    address: &Address,
    ca: Option<CaDigest>,
    limit: Duration,
) -> Result<TlsStream<TcpStream>, Fault> {
    let ca = ca.ok_or_else(|| unknown_ca(address))?;
    handshake(address, ca, limit).await.map_err(|error| explain(address, &error))
}

/// Returns the digest of the CA that the server presents. It proves nothing about the server.
pub(crate) async fn claimed_ca(address: &Address, limit: Duration) -> Result<CaDigest, Fault> {
    // No key has this digest, so the handshake fails and reports the actual one.
    let error = handshake(address, CaDigest([0; 32]), limit).await.err();
    let error = error.unwrap_or_else(|| ErrorKind::InvalidData.into());
    DigestMismatch::of(&error).ok_or_else(|| explain(address, &error))?.got.parse()
}

/// Returns the error for a server whose CA the client has no source for.
pub(crate) fn unknown_ca(address: &Address) -> Fault {
    let hint = format!(
        "use a token that starts with JACOT-, or run `jaco context add NAME --server {address} \
         --ca-digest sha256:…` with the digest from `jaco ca show`"
    );
    Fault::new(ErrorCode::TlsUntrusted, format!("cannot verify {address}: its CA is not known"))
        .with_server(address)
        .with("hint", hint)
}

async fn handshake(
    address: &Address,
    ca: CaDigest,
    limit: Duration,
) -> io::Result<TlsStream<TcpStream>> {
    let config = pinned_client_config(ca.0).map_err(io::Error::other)?;
    let connect = async {
        let socket = TcpStream::connect((address.host.as_str(), address.port)).await?;
        socket.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&socket, true)?;
        sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
        sockopt::set_tcp_keepintvl(&socket, KEEPALIVE)?;
        sockopt::set_tcp_keepcnt(&socket, 3)?;
        // The name is only for SNI: the verifier checks the name that all nodes share.
        let peer = ServerName::from(socket.peer_addr()?.ip());
        let name = ServerName::try_from(address.host.clone()).unwrap_or(peer);
        TlsConnector::from(config).connect(name, socket).await
    };
    let timed_out = || io::Error::other(format!("no response within {} ms", limit.as_millis()));
    timeout(limit, connect).await.map_err(|_| timed_out())?
}

fn explain(address: &Address, error: &io::Error) -> Fault {
    let fault = if let Some(DigestMismatch { expected, got }) = DigestMismatch::of(error) {
        let message = format!("{address} has another CA than expected; the token was not sent");
        let hint = "after `jaco cluster rekey` you need a new token; otherwise check that the server, \
                    the token and the CA are of one cluster";
        Fault::new(ErrorCode::CaDigestMismatch, message)
            .with("expected", format!("sha256:{expected}"))
            .with("got", format!("sha256:{got}"))
            .with("hint", hint)
    } else if error.kind() == ErrorKind::InvalidData {
        Fault::new(ErrorCode::TlsUntrusted, format!("cannot verify {address}: {error}"))
            .with("hint", "check the port and this machine's clock; for SSH, write ssh://HOST")
    } else {
        // A failed name lookup has no error number.
        let hint = match (error.raw_os_error(), error.kind()) {
            (None, ErrorKind::TimedOut) | (Some(_), _) => {
                "the node must be in a cluster and listen there (api.listen); or use SSH"
            }
            (None, _) => "check the name and the port; for an alias of ssh, write ssh://HOST",
        };
        Fault::new(ErrorCode::Unreachable, format!("cannot connect to {address}: {error}"))
            .with("hint", hint)
    };
    fault.with_server(address)
}
