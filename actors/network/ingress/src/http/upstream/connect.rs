//! Opens TCP and TLS connections to upstreams.

use jaco_https::Trust;
use jaco_kit::descriptors::Purpose;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

/// The pool key. Requests share a connection only if their keys are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UpstreamKey {
    pub(crate) to: SocketAddr,
    /// `None` for plain TCP.
    pub(crate) tls: Option<Arc<TlsParams>>,
}

/// TLS parameters of an upstream.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TlsParams {
    /// The server name for SNI and, if enabled, certificate verification.
    pub(crate) name: String,
    pub(crate) verify: bool,
}

/// A plain or encrypted stream to an upstream.
pub(crate) type MaybeTlsStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// Returns true if the socket has neither data nor EOF pending. It asks the kernel, because the
/// event loop's readiness may be stale.
pub(crate) fn has_no_input(stream: &MaybeTlsStream) -> bool {
    let stream = match stream {
        Either::Left(stream) => stream,
        Either::Right(stream) => stream.get_ref().0,
    };
    let peeked = socket2::SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]);
    peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// TLS client configurations, each with ALPN for HTTP/1.1 and for HTTP/2.
#[derive(Debug)]
pub(crate) struct UpstreamTls {
    unverified: [Arc<ClientConfig>; 2],
    /// `None` when the host's trusted roots cannot be read.
    verified: Option<[Arc<ClientConfig>; 2]>,
}

impl UpstreamTls {
    pub(crate) fn new(roots: Option<&[CertificateDer<'_>]>) -> Result<UpstreamTls, rustls::Error> {
        // Replicas on the cluster network often use self-signed certificates.
        let unverified = jaco_kit::unverified_tls()?;
        let trust = match roots {
            Some(roots) => Trust::of(roots).ok_or_else(|| "none is valid".to_owned()),
            None => Trust::load(None),
        };
        let trust = trust.inspect_err(|error| tracing::warn!(%error, "there are no trusted roots"));
        let verified = trust.ok().map(|trust| with_alpn(trust.into_client_config()));
        Ok(UpstreamTls { unverified: with_alpn(unverified), verified })
    }

    fn config(&self, tls: &TlsParams, is_http2: bool) -> io::Result<Arc<ClientConfig>> {
        let missing = || io::Error::other("the host's trusted roots cannot be read");
        let configs =
            if tls.verify { self.verified.as_ref().ok_or_else(missing)? } else { &self.unverified };
        Ok(configs[usize::from(is_http2)].clone())
    }
}

fn with_alpn(config: ClientConfig) -> [Arc<ClientConfig>; 2] {
    [&b"http/1.1"[..], &b"h2"[..]].map(|protocol| {
        let mut config = config.clone();
        config.alpn_protocols = vec![protocol.to_vec()];
        Arc::new(config)
    })
}

/// Opens upstream connections with a timeout.
#[derive(Clone, Copy)]
pub(crate) struct Connector<'a> {
    pub(crate) upstream_tls: &'a UpstreamTls,
    /// Includes the TLS handshake. Zero disables the timeout.
    pub(crate) timeout: Duration,
}

impl Connector<'_> {
    pub(crate) async fn connect(
        self,
        key: &UpstreamKey,
        is_http2: bool,
    ) -> io::Result<MaybeTlsStream> {
        // Boxed, so that the TLS state does not enlarge the future that every request moves.
        let connecting = Box::pin(self.connect_inner(key, is_http2));
        if self.timeout.is_zero() {
            return connecting.await;
        }
        tokio::time::timeout(self.timeout, connecting).await.map_err(|_| io::ErrorKind::TimedOut)?
    }

    async fn connect_inner(self, key: &UpstreamKey, is_http2: bool) -> io::Result<MaybeTlsStream> {
        let socket = if key.to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let stream = Purpose::Ingress.admit(socket?)?.connect(key.to).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &key.tls else { return Ok(Either::Left(stream)) };
        let name = match ServerName::try_from(tls.name.clone()) {
            Ok(name) => name,
            Err(error) if tls.verify => return Err(io::Error::other(error)),
            Err(_) => ServerName::from(key.to.ip()),
        };
        let connector = TlsConnector::from(self.upstream_tls.config(tls, is_http2)?);
        let stream = connector.connect(name, stream).await?;
        if is_http2 && stream.get_ref().1.alpn_protocol() != Some(b"h2") {
            return Err(io::Error::other("the replica did not negotiate HTTP/2"));
        }
        Ok(Either::Right(Box::new(stream)))
    }
}
