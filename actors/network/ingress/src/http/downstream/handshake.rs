//! Sets up an accepted connection: PROXY header, per-client limits, TLS handshake and protocol
//! selection.

use super::connection_info::{ConnectionInfo, TlsInfo};
use super::connection_limits::{ClientPermit, HandshakePermit, NodePermit};
use super::connection_state::ConnectionState;
use super::h2c_preface;
use super::http1;
use super::http2;
use super::proxy_protocol;
use super::service::{HANDSHAKE_TIMEOUT, SHUTDOWN_GRACE};
use super::tls_passthrough;
use crate::http::headers::in_networks;
use crate::http::lifecycle::{LINGER, Phase};
use crate::http::shared::Worker;
use crate::http::telemetry::counters::increment;
use crate::tcp_socket::reset;
use jaco_ingress_core::{ConnectionAddrs, ListenKind};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::StartHandshake;
use tokio_rustls::server::TlsStream;

/// A TLS record with a fatal `unrecognized_name` alert (RFC 8446, 5.1 and 6).
const UNRECOGNIZED_NAME: &[u8] = &[21, 3, 3, 0, 2, 2, 112];

/// A connection that is ready for requests.
enum Established {
    Http1(TcpStream, ConnectionInfo),
    Http2(TcpStream, ConnectionInfo),
    Https(Box<TlsStream<TcpStream>>, ConnectionInfo),
}

/// Serves a connection until it ends.
pub(crate) async fn serve(
    worker: Rc<Worker>,
    stream: TcpStream,
    from: SocketAddr,
    kind: ListenKind,
    node_permit: NodePermit,
) {
    // Each stage is boxed, so that an idle connection does not keep the memory of the handshake.
    match Box::pin(establish(&worker, stream, from, kind, node_permit)).await {
        None => {}
        Some(Established::Http1(stream, info)) => {
            Box::pin(http1::serve(worker, stream, info)).await
        }
        Some(Established::Http2(stream, info)) => {
            Box::pin(http2::serve(worker, stream, info)).await
        }
        Some(Established::Https(stream, info)) => {
            if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
                Box::pin(http2::serve(worker, stream, info)).await;
            } else {
                Box::pin(http1::serve(worker, stream, info)).await;
            }
        }
    }
}

/// Prepares a connection for its first request. Returns `None` if it was rejected, failed or was
/// passed through.
async fn establish(
    worker: &Worker,
    mut stream: TcpStream,
    from: SocketAddr,
    kind: ListenKind,
    node_permit: NodePermit,
) -> Option<Established> {
    let counters = &worker.shared.counters;
    let config = &worker.shared.config;
    increment(&counters.connections);
    let is_balancer = in_networks(&config.proxy_protocol, from.ip().to_canonical());
    let Ok(addrs) = read_addrs(worker, &mut stream, from, is_balancer).await else {
        increment(&counters.no_proxy_header);
        return None;
    };
    let address = addrs.client.ip().to_canonical();
    let is_trusted = in_networks(&config.trusted_proxies, address);
    let is_proxy = is_balancer || is_trusted;
    let mut client_permit = None;
    // A trusted proxy carries many clients, so per-client limits do not apply to it.
    if !is_trusted {
        client_permit = worker.shared.limiter.try_acquire_client(address);
        if client_permit.is_none() {
            increment(&counters.over_client_limit);
            worker.shared.limiter.log_rejection(config.clock.mono(), address);
            reset(&stream);
            return None;
        }
    }
    let acquire =
        with_timeout(worker, config.header_timeout, acquire_handshake(client_permit.as_ref()));
    let Some(mut handshake_permit) = acquire.await else {
        increment(&counters.over_client_limit);
        reset(&stream);
        return None;
    };
    if kind == ListenKind::Http {
        let is_http2 = with_timeout(worker, config.header_timeout, h2c_preface::is_http2(&stream));
        let is_http2 = is_http2.await?.ok()?;
        // The HTTP/2 preface releases the handshake permit, because gRPC clients connect long
        // before their first request.
        if is_http2 {
            handshake_permit = None;
        }
        let state = Arc::new(ConnectionState::new(node_permit, client_permit, handshake_permit));
        let info = ConnectionInfo::new(addrs, is_proxy, state);
        let ready = if is_http2 { Established::Http2 } else { Established::Http1 };
        return Some(ready(stream, info));
    }
    let handshake = with_timeout(worker, HANDSHAKE_TIMEOUT, async {
        match tls_passthrough::accept(&worker.shared, stream, addrs, is_trusted, &mut client_permit)
            .await?
        {
            Some(start) => handshake(worker, start).await.map(Some),
            None => Ok(None),
        }
    });
    let Some(Ok(opened)) = handshake.await else {
        increment(&counters.handshakes_failed);
        return None;
    };
    let (stream, default_domain) = opened?;
    drop(handshake_permit);
    let session = stream.get_ref().1;
    let name = session.server_name().map(str::to_ascii_lowercase);
    let tls = Some(TlsInfo::of(session));
    let state = Arc::new(ConnectionState::new(node_permit, client_permit, None));
    let info =
        ConnectionInfo { name, default_domain, tls, ..ConnectionInfo::new(addrs, is_proxy, state) };
    Some(Established::Https(Box::new(stream), info))
}

/// Runs a future with a timeout. Once connections close, it gets only `SHUTDOWN_GRACE` from its start.
async fn with_timeout<T>(
    worker: &Worker,
    timeout: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    let began = tokio::time::Instant::now();
    let end = async {
        Phase::closing(worker.phase.clone()).await;
        tokio::time::sleep(SHUTDOWN_GRACE.saturating_sub(began.elapsed()).max(LINGER)).await;
    };
    tokio::select! {
        output = tokio::time::timeout(timeout, future) => output.ok(),
        () = end => None,
    }
}

async fn acquire_handshake(client_permit: Option<&ClientPermit>) -> Option<HandshakePermit> {
    Some(client_permit?.acquire_handshake().await)
}

/// Returns the client and local addresses. Configured load balancers must send a PROXY header; it
/// is not read from anyone else.
async fn read_addrs(
    worker: &Worker,
    stream: &mut TcpStream,
    from: SocketAddr,
    is_balancer: bool,
) -> io::Result<ConnectionAddrs> {
    let own = ConnectionAddrs { client: from, local: stream.local_addr()? };
    if !is_balancer {
        return Ok(own);
    }
    let timeout = worker.shared.config.header_timeout;
    let header = with_timeout(worker, timeout, proxy_protocol::read_header(stream)).await;
    Ok(header.ok_or(io::ErrorKind::TimedOut)??.unwrap_or(own))
}

/// Completes the TLS handshake, or sends an alert if no certificate matches the server name. Also
/// returns the domain of the default certificate if the client sent no SNI.
async fn handshake(
    worker: &Worker,
    start: StartHandshake<TcpStream>,
) -> io::Result<(TlsStream<TcpStream>, Option<Box<str>>)> {
    let certificates = &worker.shared.certificates;
    let (is_known, default_domain) = match start.client_hello().server_name() {
        Some(name) => (certificates.find(name).is_some(), None),
        None => {
            let domain = certificates.default_domain();
            (domain.is_some(), domain)
        }
    };
    if !is_known {
        let mut stream = start.io;
        stream.write_all(UNRECOGNIZED_NAME).await?;
        stream.shutdown().await?;
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok((start.into_stream(worker.tls.clone()).await?, default_domain))
}
