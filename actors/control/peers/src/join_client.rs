//! Client of the join API: HTTPS that trusts only a pinned cluster CA, or a member's listed key.

use std::io;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::pki::{self, DigestMismatch, member_client_config, pinned_client_config};

/// Applies separately to connecting and to receiving the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a response body in bytes.
const RESPONSE_MAX: usize = 4 << 20;

/// The identity that a server must prove.
#[derive(Clone, Debug)]
pub struct Pins {
    /// SHA-256 of the SubjectPublicKeyInfo of the cluster CA.
    pub ca: [u8; 32],
    /// The server's listed key, which takes the place of the CA. A node that has not joined yet has
    /// no list.
    pub key: Option<String>,
}

/// Failure of a request to the join API.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The member cannot be reached. Nothing was sent.
    #[error("cannot connect to {address}")]
    Connect {
        address: String,
        #[source]
        source: io::Error,
    },
    /// The server's CA does not match the token. The secret was not sent.
    #[error("{0}")]
    CaDigestMismatch(DigestMismatch),
    /// The server's certificate does not verify against the pins. The secret was not sent.
    #[error("the server at {address} cannot prove that it is a member")]
    Handshake {
        address: String,
        #[source]
        source: io::Error,
    },
    /// If the request was already sent, it may have taken effect.
    #[error("{address} did not respond in time")]
    Timeout { address: String },
    #[error("invalid request path {path:?}")]
    Path { path: String },
    #[error("cannot set up TLS")]
    Setup(#[source] pki::Error),
    /// The response is malformed, too large or truncated. The request may have taken effect.
    #[error("{address} sent an invalid response")]
    Response {
        address: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Posts a JSON body to the join API at `address` (`host:port`), after verifying the server
/// against the pins. Returns the status and body of the response.
///
/// # Errors
/// See [`JoinError`]. Verification errors occur before any byte of the body is sent.
pub async fn join_call(
    address: &str,
    pins: &Pins,
    path: &str,
    body: Vec<u8>,
) -> Result<(u16, Vec<u8>), JoinError> {
    send(address, pins, Method::POST, path, body).await
}

/// Like [`join_call`], for a public endpoint of the API on the same port.
///
/// # Errors
/// See [`JoinError`].
pub async fn public_get(
    address: &str,
    pins: &Pins,
    path: &str,
) -> Result<(u16, Vec<u8>), JoinError> {
    send(address, pins, Method::GET, path, Vec::new()).await
}

async fn send(
    address: &str,
    pins: &Pins,
    method: Method,
    path: &str,
    body: Vec<u8>,
) -> Result<(u16, Vec<u8>), JoinError> {
    let timed_out = || JoinError::Timeout { address: address.into() };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, address)
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(|_| JoinError::Path { path: path.into() })?;
    let stream = timeout(TIMEOUT, connect(address, pins)).await.map_err(|_| timed_out())??;
    let response = exchange(stream, request);
    let response = timeout(TIMEOUT, response).await.map_err(|_| timed_out())?;
    response.map_err(|source| JoinError::Response { address: address.into(), source })
}

/// Connects and verifies the server.
async fn connect(address: &str, pins: &Pins) -> Result<TlsStream<TcpStream>, JoinError> {
    let config = match &pins.key {
        Some(key) => member_client_config(key),
        None => pinned_client_config(pins.ca),
    };
    let config = config.map_err(JoinError::Setup)?;
    let connected = TcpStream::connect(address).await;
    let socket =
        connected.map_err(|source| JoinError::Connect { address: address.into(), source })?;
    let rejected = |source| match DigestMismatch::of(&source) {
        Some(mismatch) => JoinError::CaDigestMismatch(mismatch),
        None => JoinError::Handshake { address: address.into(), source },
    };
    let handshake = TlsConnector::from(config).connect(server_name(address), socket);
    handshake.await.map_err(rejected)
}

/// Returns the name for SNI. Verification uses a different name (see [`pinned_client_config`]).
fn server_name(address: &str) -> ServerName<'static> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned())
        .unwrap_or(ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into()))
}

async fn exchange(
    stream: TlsStream<TcpStream>,
    request: Request<Full<Bytes>>,
) -> Result<(u16, Vec<u8>), Box<dyn std::error::Error + Send + Sync>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let response = async {
        let response = sender.send_request(request).await?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), RESPONSE_MAX).collect().await?;
        Ok((status, body.to_bytes().to_vec()))
    };
    let mut response = std::pin::pin!(response);
    tokio::select! {
        done = &mut response => done,
        // The connection may close before the buffered response has been consumed.
        ended = connection => match ended {
            Ok(()) => response.await,
            Err(error) => Err(error.into()),
        },
    }
}
