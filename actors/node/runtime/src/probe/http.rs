//! HTTP probes: one request on a fresh connection.

use super::{tls, with_connection};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::Request;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST, USER_AGENT};
use hyper_util::rt::TokioIo;
use jaco_model::spec::HttpProbe;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Bytes of a failed response's body that are quoted in the error.
const BODY_EXCERPT: usize = 400;

pub(super) async fn probe(stream: TcpStream, probe: &HttpProbe) -> Result<(), String> {
    if probe.https {
        return send(tls::unverified(stream, &probe.host).await?, probe).await;
    }
    send(stream, probe).await
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    probe: &HttpProbe,
) -> Result<(), String> {
    let request = request(probe).map_err(|error| format!("bad request: {error}"))?;
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| format!("http: {error}"))?;
    with_connection(connection, async move {
        let response = sender.send_request(request).await;
        let response = response.map_err(|error| format!("http: {error}"))?;
        let status = response.status();
        if (probe.status_min..=probe.status_max).contains(&status.as_u16()) {
            return Ok(());
        }
        let body = body_prefix(response.into_body()).await;
        Err(format!("{} {} {body}", probe.path, status.as_u16()).trim_end().to_owned())
    })
    .await
}

fn request(probe: &HttpProbe) -> Result<Request<Empty<Bytes>>, hyper::http::Error> {
    let mut request = Request::builder()
        .uri(&probe.path)
        .header(USER_AGENT, "jaco-probe")
        .header(CONNECTION, "close");
    // A server must answer 400 to a request with two of them (RFC 9112, 3.2).
    if !probe.headers.keys().any(|name| name.eq_ignore_ascii_case(HOST.as_str())) {
        request = request.header(HOST, &probe.host);
    }
    for (name, value) in &probe.headers {
        request = request.header(name, value);
    }
    request.body(Empty::new())
}

/// Reads the start of a body. A read error truncates the result.
async fn body_prefix(mut body: Incoming) -> String {
    let mut text = Vec::new();
    while text.len() < BODY_EXCERPT
        && let Some(Ok(frame)) = body.frame().await
    {
        if let Some(data) = frame.data_ref() {
            text.extend_from_slice(data);
        }
    }
    text.truncate(BODY_EXCERPT);
    String::from_utf8_lossy(&text).trim().to_owned()
}
