//! Probes whether a domain points to this cluster, over plain HTTP as a CA would.

use super::http::CLIENT_NAME;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::header::{CONNECTION, HOST, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use jaco_queries::ReachProbe;
use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The port of HTTP-01 validation (RFC 8555 §8.3).
pub(super) const PORT: u16 = 80;
/// Timeout per address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of addresses to probe.
const ADDRESSES_MAX: usize = 8;
/// Maximum size of a response body in bytes.
const BODY_MAX: usize = 1024;

/// Returns true if every address responds with the cluster's proof. Addresses without a route from
/// this host, such as IPv6 ones, are skipped. Redirects are not followed, so false is inconclusive.
pub async fn points_to_cluster(
    domain: &str,
    addresses: &BTreeSet<IpAddr>,
    port: u16,
    probe: &ReachProbe,
) -> bool {
    let mut has_responded = false;
    for address in addresses.iter().take(ADDRESSES_MAX) {
        let result = timeout(
            PROBE_TIMEOUT,
            fetch_proof(domain, SocketAddr::new(*address, port), &probe.path),
        )
        .await;
        match result {
            Ok(Ok(Some(response))) if response == probe.proof.as_bytes() => has_responded = true,
            Ok(Err(error)) if has_no_route(error.as_ref()) => {}
            _ => return false,
        }
    }
    has_responded && !probe.proof.is_empty()
}

fn has_no_route(error: &(dyn Error + 'static)) -> bool {
    let error = error.downcast_ref::<io::Error>();
    error.is_some_and(|error| error.kind() == io::ErrorKind::NetworkUnreachable)
}

/// Returns the response body, or `None` if the status is not 200.
async fn fetch_proof(
    domain: &str,
    server: SocketAddr,
    path: &str,
) -> Result<Option<Bytes>, Box<dyn Error + Send + Sync>> {
    let stream = TcpStream::connect(server).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(path)
        .header(HOST, domain)
        .header(USER_AGENT, CLIENT_NAME)
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    let response = async {
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Ok(None);
        }
        Ok(Some(Limited::new(response.into_body(), BODY_MAX).collect().await?.to_bytes()))
    };
    tokio::pin!(connection);
    tokio::pin!(response);
    tokio::select! {
        done = &mut response => done,
        // The connection may have buffered the response before it closed.
        _ = &mut connection => response.await,
    }
}
