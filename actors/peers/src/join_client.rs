//! Client of the join API: HTTPS that trusts only the cluster CA pinned by the join token.

use std::io;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, OtherError};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::pki::JoinToken;
use crate::tls::{DigestMismatch, pinned_client_config};

/// Applies separately to connecting and to receiving the response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a response body in bytes.
const RESPONSE_MAX: usize = 4 << 20;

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
    /// The server's certificate does not verify against the pinned CA. The secret was not sent.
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
    Setup(#[source] crate::Error),
    /// The response is malformed, too large or truncated. The request may have taken effect.
    #[error("{address} sent an invalid response")]
    Response {
        address: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Posts a JSON body to the join API at `address` (`host:port`), after verifying that the server is
/// a member of the token's cluster. Returns the status and body of the response.
///
/// # Errors
/// See [`JoinError`]. Verification errors occur before any byte of the body is sent.
pub async fn join_call(
    address: &str,
    token: &JoinToken,
    path: &str,
    body: Vec<u8>,
) -> Result<(u16, Vec<u8>), JoinError> {
    let timed_out = || JoinError::Timeout { address: address.into() };
    let request = Request::post(path)
        .header(HOST, address)
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)))
        .map_err(|_| JoinError::Path { path: path.into() })?;
    let stream = timeout(TIMEOUT, connect(address, token)).await.map_err(|_| timed_out())??;
    let response = exchange(stream, request);
    let response = timeout(TIMEOUT, response).await.map_err(|_| timed_out())?;
    response.map_err(|source| JoinError::Response { address: address.into(), source })
}

/// Connects and verifies the server.
async fn connect(address: &str, token: &JoinToken) -> Result<TlsStream<TcpStream>, JoinError> {
    let config = pinned_client_config(token.digest).map_err(JoinError::Setup)?;
    let connected = TcpStream::connect(address).await;
    let socket =
        connected.map_err(|source| JoinError::Connect { address: address.into(), source })?;
    TlsConnector::from(config).connect(server_name(address), socket).await.map_err(|source| {
        match mismatch(&source) {
            Some(mismatch) => JoinError::CaDigestMismatch(mismatch),
            None => JoinError::Handshake { address: address.into(), source },
        }
    })
}

/// Returns the name for SNI. Verification uses a different name (see `tls::pinned_ca`).
fn server_name(address: &str) -> ServerName<'static> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned())
        .unwrap_or(ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into()))
}

/// Extracts the verifier's [`DigestMismatch`] from a handshake error.
fn mismatch(error: &io::Error) -> Option<DigestMismatch> {
    let tls = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(reason))) = tls else {
        return None;
    };
    reason.downcast_ref::<DigestMismatch>().cloned()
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
