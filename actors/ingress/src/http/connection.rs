//! Sets up an accepted connection: PROXY header, per-client limits, TLS handshake and protocol
//! selection.

use super::body::Body;
use super::counters::count;
use super::crowd::{Place, Seat, Young};
use super::driver::{Config, Health, Phase};
use super::headers::{self, Told};
use super::http1;
use super::http2;
use super::passthrough;
use super::pipeline;
use super::preface;
use super::proxied;
use super::pulse::Pulse;
use super::worker::Worker;
use hyper::body::Incoming;
use hyper::header::CONNECTION;
use hyper::{Request, Response, StatusCode, Version};
use jaco_ingress_core::{ListenKind, ProxyEnds};
use std::cell::RefCell;
use std::convert::Infallible;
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
/// Timeout of the TLS handshake, and of the GOAWAY exchange on an idle connection.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(10);
/// Time during shutdown in which an open connection may still start a request.
const SILENT: Duration = Duration::from_secs(1);

/// Properties of a downstream connection, shared by all its requests.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) client: SocketAddr,
    pub(super) local: SocketAddr,
    /// The server name (SNI) of the TLS handshake; `None` without TLS, and when none was sent.
    pub(super) name: Option<String>,
    /// The domain of the default certificate, for a TLS client that sent no server name.
    default_domain: Option<Box<str>>,
    /// `None` without TLS.
    pub(super) tls: Option<Tls>,
    /// True if a trusted proxy or a PROXY protocol balancer opened the connection.
    is_proxy: bool,
    pub(super) pulse: Arc<Pulse>,
    /// Forwarding headers of the last request.
    pub(super) told: RefCell<Option<Told>>,
}

impl Peer {
    fn new(ends: ProxyEnds, is_proxy: bool, pulse: Arc<Pulse>) -> Peer {
        Peer {
            client: ends.client,
            local: ends.local,
            name: None,
            default_domain: None,
            tls: None,
            is_proxy,
            pulse,
            told: RefCell::default(),
        }
    }

    /// The name that the connection's certificate was chosen by; `None` without TLS.
    pub(super) fn certificate_name(&self) -> Option<&str> {
        self.name.as_deref().or(self.default_domain.as_deref())
    }

    /// Longest time between two requests.
    pub(super) fn idle_timeout(&self, config: &Config) -> Duration {
        if self.is_proxy { config.proxy_idle_timeout } else { config.idle_timeout }
    }
}

/// Negotiated TLS parameters, for the access log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tls {
    pub(super) version: &'static str,
    pub(super) suite: Option<&'static str>,
}

impl Tls {
    fn of(session: &rustls::ServerConnection) -> Tls {
        let version = match session.protocol_version() {
            Some(rustls::ProtocolVersion::TLSv1_3) => "1.3",
            _ => "1.2",
        };
        let suite = session.negotiated_cipher_suite();
        Tls { version, suite: suite.and_then(|suite| suite.suite().as_str()) }
    }
}

/// A connection that is ready for requests.
enum Ready {
    Http1(TcpStream, Peer),
    Http2(TcpStream, Peer),
    Https(Box<TlsStream<TcpStream>>, Peer),
}

/// Serves a connection until it ends.
pub(super) async fn serve(
    worker: Rc<Worker>,
    stream: TcpStream,
    from: SocketAddr,
    kind: ListenKind,
    place: Place,
) {
    // Each stage is boxed, so that an idle connection does not keep the memory of the handshake.
    match Box::pin(welcome(&worker, stream, from, kind, place)).await {
        None => {}
        Some(Ready::Http1(stream, peer)) => Box::pin(http1::serve(worker, stream, peer)).await,
        Some(Ready::Http2(stream, peer)) => Box::pin(http2::serve(worker, stream, peer)).await,
        Some(Ready::Https(stream, peer)) => {
            if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
                Box::pin(http2::serve(worker, stream, peer)).await;
            } else {
                Box::pin(http1::serve(worker, stream, peer)).await;
            }
        }
    }
}

/// Prepares a connection for its first request. Returns `None` if it was rejected, failed or was
/// passed through.
async fn welcome(
    worker: &Worker,
    mut stream: TcpStream,
    from: SocketAddr,
    kind: ListenKind,
    place: Place,
) -> Option<Ready> {
    let (counters, config) = (&worker.shared.counters, &worker.shared.config);
    count(&counters.connections);
    let is_balancer = pipeline::contains(&config.proxy_protocol, from.ip().to_canonical());
    let Ok(ends) = ends(worker, &mut stream, from, is_balancer).await else {
        count(&counters.unproxied);
        return None;
    };
    let address = ends.client.ip().to_canonical();
    let is_trusted = pipeline::contains(&config.trusted_proxies, address);
    let is_proxy = is_balancer || is_trusted;
    let mut seat = None;
    // A trusted proxy carries many clients, so per-client limits do not apply to it.
    if !is_trusted {
        seat = worker.shared.crowd.seat(address);
        if seat.is_none() {
            count(&counters.crowded);
            worker.shared.crowd.log_refusal(config.clock.mono(), address);
            reset(&stream);
            return None;
        }
    }
    let turn = in_time(worker, config.header_timeout, turn(seat.as_ref()));
    let Some(young) = turn.await else {
        count(&counters.crowded);
        reset(&stream);
        return None;
    };
    if kind == ListenKind::Http {
        let is_http2 = in_time(worker, config.header_timeout, preface::is_http2(&stream));
        let is_http2 = is_http2.await?.ok()?;
        // The HTTP/2 preface releases the handshake permit, because gRPC clients connect long
        // before their first request.
        let pulse = Arc::new(Pulse::new(place, seat, young.filter(|_| !is_http2)));
        let peer = Peer::new(ends, is_proxy, pulse);
        let ready = if is_http2 { Ready::Http2 } else { Ready::Http1 };
        return Some(ready(stream, peer));
    }
    let handshake = in_time(worker, HANDSHAKE, async {
        match passthrough::accept(&worker.shared, stream, ends, is_trusted, &mut seat).await? {
            Some(start) => handshake(worker, start).await.map(Some),
            None => Ok(None),
        }
    });
    let Some(Ok(opened)) = handshake.await else {
        count(&counters.handshakes_failed);
        return None;
    };
    let (stream, default_domain) = opened?;
    drop(young);
    let session = stream.get_ref().1;
    let name = session.server_name().map(str::to_ascii_lowercase);
    let tls = Some(Tls::of(session));
    let pulse = Arc::new(Pulse::new(place, seat, None));
    let peer = Peer { name, default_domain, tls, ..Peer::new(ends, is_proxy, pulse) };
    Some(Ready::Https(Box::new(stream), peer))
}

/// Runs a future with a timeout. During shutdown it gets at most `SHUTDOWN_GRACE` more.
async fn in_time<T>(
    worker: &Worker,
    longest: Duration,
    wanted: impl Future<Output = T>,
) -> Option<T> {
    let end = async {
        Phase::stopping(worker.phase.clone()).await;
        tokio::time::sleep(SILENT).await;
    };
    tokio::select! {
        wanted = tokio::time::timeout(longest, wanted) => wanted.ok(),
        () = end => None,
    }
}

/// Completes after the shutdown grace period, or never if a request is active then.
pub(super) async fn silence(pulse: &Pulse) {
    tokio::time::sleep(SILENT).await;
    if pulse.running() > 0 {
        std::future::pending().await
    }
}

async fn turn(seat: Option<&Seat>) -> Option<Young> {
    Some(seat?.young().await)
}

/// Makes the socket close with RST, which leaves no `TIME_WAIT` state.
fn reset(stream: &TcpStream) {
    let _ = socket2::SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

/// Returns the client and local addresses. Configured load balancers must send a PROXY header; it
/// is not read from anyone else.
async fn ends(
    worker: &Worker,
    stream: &mut TcpStream,
    from: SocketAddr,
    is_balancer: bool,
) -> io::Result<ProxyEnds> {
    let own = ProxyEnds { client: from, local: stream.local_addr()? };
    if !is_balancer {
        return Ok(own);
    }
    let longest = worker.shared.config.header_timeout;
    let told = in_time(worker, longest, proxied::take(stream)).await;
    Ok(told.ok_or(io::ErrorKind::TimedOut)??.unwrap_or(own))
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

/// Serves one request and decides if it is the last on its connection.
pub(super) async fn answer(
    worker: Rc<Worker>,
    peer: Rc<Peer>,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    let most = worker.shared.config.requests_per_connection;
    let is_http1 = request.version() < Version::HTTP_2;
    let mut response = pipeline::answer(worker.clone(), peer.clone(), request).await;
    let shared = &worker.shared;
    let is_last = peer.pulse.begun() >= most
        || shared.health() == Health::Draining
        // Free the permit for clients that wait in the accept queue.
        || shared.crowd.is_full();
    if is_last && is_http1 && response.status() != StatusCode::SWITCHING_PROTOCOLS {
        headers::set(response.headers_mut(), CONNECTION, "close");
    } else if is_last {
        peer.pulse.end();
    }
    if !is_http1 && let Some(id) = response.headers_mut().get_mut(headers::X_REQUEST_ID) {
        // Keep unique ids out of the HPACK table, where they would evict reusable entries and slow
        // down lookups.
        id.set_sensitive(true);
    }
    Ok(response)
}
