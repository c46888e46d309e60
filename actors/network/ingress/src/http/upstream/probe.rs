//! Sends a probe to a replica. It uses no pool, and leaves no trace in the metrics or the balancing.

use super::connect::{Connector, MaybeTlsStream, TlsParams, UpstreamKey, UpstreamTls};
use hyper::header::USER_AGENT;
use hyper::{Request, Uri};
use jaco_ingress_core::request::header_values::host_of;
use jaco_ingress_core::route_watch::{Probe, WHOLE_SERVER};
use jaco_model::entity::RouteCause;
use jaco_model::spec::UpstreamProtocol;
use std::borrow::Cow;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

const AGENT: &str = "jaco-probe";

/// The bytes of a response that are read, so that the application logs no broken connection.
const DRAINED_MAX: u64 = 1 << 20;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Succeeds if the replica accepts the connection, and responds to a request with any status.
pub(crate) async fn send(tls: &UpstreamTls, probe: &Probe) -> Result<(), RouteCause> {
    if matches!(probe.target.protocol, UpstreamProtocol::H2c | UpstreamProtocol::Grpc) {
        return send_http2(tls, probe).await;
    }
    let mut result = send_http1(tls, probe).await;
    // Some servers drop unknown paths or methods on purpose, as nginx does with `return 444`.
    if result == Err(RouteCause::Closed) && probe.path.is_some_and(|path| path != WHOLE_SERVER) {
        let mut general = probe.clone();
        general.path = Some(WHOLE_SERVER);
        result = send_http1(tls, &general).await;
    }
    // The proxy passes gRPC on in HTTP/2 on any route, so a replica may speak nothing else.
    if matches!(result, Err(RouteCause::Closed | RouteCause::Protocol)) {
        let mut brief = probe.clone();
        brief.response_timeout = probe.connect_timeout;
        return send_http2(tls, &brief).await.or(result);
    }
    result
}

async fn send_http1(tls: &UpstreamTls, probe: &Probe) -> Result<(), RouteCause> {
    let mut stream = connect(tls, probe, false).await?;
    let Probe { path: Some(path), host, .. } = probe else { return Ok(()) };
    let head = format!(
        "OPTIONS {path} HTTP/1.1\r\nHost: {host}\r\n\
         User-Agent: {AGENT}\r\nConnection: close\r\n\r\n"
    );
    let mut start = [0_u8; "HTTP/1.1 200".len()];
    let exchange = async {
        stream.write_all(head.as_bytes()).await?;
        stream.flush().await?;
        stream.read_exact(&mut start).await
    };
    let read = timeout(probe.response_timeout, exchange).await.map_err(|_| RouteCause::Timeout)?;
    read.map_err(|_| RouteCause::Closed)?;
    if !start.trim_ascii_start().starts_with(b"HTTP/1.") {
        return Err(RouteCause::Protocol);
    }
    let mut rest = stream.take(DRAINED_MAX);
    let _ = timeout(DRAIN_TIMEOUT, tokio::io::copy(&mut rest, &mut tokio::io::sink())).await;
    Ok(())
}

async fn send_http2(tls: &UpstreamTls, probe: &Probe) -> Result<(), RouteCause> {
    let stream = connect(tls, probe, true).await?;
    let Some(path) = probe.path else { return Ok(()) };
    let scheme = if probe.target.protocol == UpstreamProtocol::Https { "https" } else { "http" };
    let uri = Uri::builder().scheme(scheme).authority(probe.host.as_str()).path_and_query(path);
    let request = Request::options(uri.build().map_err(|_| RouteCause::Protocol)?);
    let request = request.header(USER_AGENT, AGENT).body(()).map_err(|_| RouteCause::Protocol)?;
    match timeout(probe.response_timeout, exchange_http2(stream, request)).await {
        Ok(Ok(())) => Ok(()),
        // Some gRPC servers reset a stream that is no call.
        Ok(Err(error)) if error.is_remote() => Ok(()),
        Ok(Err(error)) if error.is_io() => Err(RouteCause::Closed),
        Ok(Err(_)) => Err(RouteCause::Protocol),
        Err(_) => Err(RouteCause::Timeout),
    }
}

async fn exchange_http2(stream: MaybeTlsStream, request: Request<()>) -> Result<(), h2::Error> {
    let (mut sender, connection) = h2::client::handshake(stream).await?;
    let (mut response, _body) = sender.send_request(request, true)?;
    tokio::select! {
        head = &mut response => return head.map(drop),
        _ = connection => {}
    }
    // The response may have come with the end of the connection.
    response.await.map(drop)
}

async fn connect(
    upstream_tls: &UpstreamTls,
    probe: &Probe,
    is_http2: bool,
) -> Result<MaybeTlsStream, RouteCause> {
    let tls = (probe.target.protocol == UpstreamProtocol::Https).then(|| {
        let name = host_of(&probe.server_name).map_or_else(String::new, Cow::into_owned);
        Arc::new(TlsParams { name, verify: probe.target.verify })
    });
    let key = UpstreamKey { to: (probe.endpoint.address, probe.target.port).into(), tls };
    let connector = Connector { upstream_tls, timeout: probe.connect_timeout };
    connector.connect(&key, is_http2).await.map_err(|error| cause_of(&error))
}

fn cause_of(error: &io::Error) -> RouteCause {
    if jaco_kit::descriptors::is_shortage(error) {
        return RouteCause::Overload;
    }
    match error.kind() {
        ErrorKind::ConnectionRefused => RouteCause::Refused,
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => {
            RouteCause::Closed
        }
        // These are the errors of TLS.
        ErrorKind::InvalidData | ErrorKind::Other => RouteCause::Protocol,
        _ => RouteCause::Unreachable,
    }
}
