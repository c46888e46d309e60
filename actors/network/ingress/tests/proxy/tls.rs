//! Downstream TLS: SNI, certificate updates, HTTP/2 and trailers.

use crate::support::{Proxy, certify, certify_until, echo, scripted, table};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_model::spec::UpstreamProtocol;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

pub(crate) async fn connect(
    to: SocketAddr,
    name: &str,
    root: &[u8],
) -> std::io::Result<TlsStream<TcpStream>> {
    handshake(TcpStream::connect(to).await.unwrap(), name, root).await
}

pub(crate) async fn handshake(
    stream: TcpStream,
    name: &str,
    root: &[u8],
) -> std::io::Result<TlsStream<TcpStream>> {
    handshake_for(b"h2", stream, name, root).await
}

/// Performs a handshake that offers `protocol` in ALPN.
pub(crate) async fn handshake_for(
    protocol: &[u8],
    stream: TcpStream,
    name: &str,
    root: &[u8],
) -> std::io::Result<TlsStream<TcpStream>> {
    let config = client_config(protocol, root);
    let name = ServerName::try_from(name.to_owned()).unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

/// Connects as nginx does to an upstream by default: without SNI. The certificate must be of `name`.
async fn connect_without_sni(
    to: SocketAddr,
    name: &str,
    root: &[u8],
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut config = client_config(b"h2", root);
    config.enable_sni = false;
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let stream = TcpStream::connect(to).await.unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}

fn client_config(protocol: &[u8], root: &[u8]) -> ClientConfig {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from(root.to_vec())).unwrap();
    let provider = Arc::new(jaco_kit::crypto_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    config
}

pub(crate) async fn client<S>(stream: S) -> http2::SendRequest<Full<Bytes>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

pub(crate) fn get(url: &str) -> Request<Full<Bytes>> {
    Request::get(url).body(Full::default()).unwrap()
}

pub(crate) async fn text(response: Response<Incoming>) -> String {
    let body = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(body.to_vec()).unwrap()
}

#[tokio::test]
async fn http2_over_tls_reaches_the_service() {
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |spec| spec.options.hsts = Some(60));
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let mut client = client(connect(proxy.https, "a.test", &root).await.unwrap()).await;
    for _ in 0..20 {
        let response = client.send_request(get("https://a.test/x?y")).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["strict-transport-security"], "max-age=60");
        let text = text(response).await;
        assert!(text.contains("GET /x?y\n"), "{text}");
        assert!(text.contains("host: a.test\n"), "{text}");
        assert!(text.contains("x-forwarded-proto: https\n"), "{text}");
    }
    let response = client.send_request(get("https://b.test/")).await.unwrap();
    assert_eq!(response.status(), 421);
}

#[tokio::test]
async fn the_proxy_answers_head_over_http2_without_content() {
    let mut table = table(&[LOCALHOST], 1, |_| {});
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let mut client = client(connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let page = text(client.send_request(get("https://b.test/")).await.unwrap()).await;
    let head = Request::head("https://b.test/").body(Full::default()).unwrap();
    let response = client.send_request(head).await.unwrap();
    assert_eq!(response.status(), 421);
    assert_eq!(response.headers()["content-length"], page.len().to_string());
    assert_eq!(text(response).await, "");
}

#[tokio::test]
async fn unknown_names_get_an_alert_and_new_certificates_are_served_at_once() {
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let old = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table.clone());
    let error = connect(proxy.https, "b.test", &old).await.unwrap_err().to_string();
    assert!(error.contains("UnrecognisedName"), "{error}");
    let mut running = client(connect(proxy.https, "a.test", &old).await.unwrap()).await;
    let new = certify(&mut table, "a.test");
    proxy.serve(table);
    assert!(connect(proxy.https, "a.test", &old).await.is_err(), "the old one is gone");
    connect(proxy.https, "a.test", &new).await.unwrap();
    let response = running.send_request(get("https://a.test/")).await.unwrap();
    assert_eq!(response.status(), 200, "open connections still work");
}

#[tokio::test]
async fn a_client_without_sni_gets_the_first_valid_certificate() {
    let stranger = Proxy::start(|_| {});
    let trusted =
        Proxy::start(|config| config.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()]);
    let service = echo("127.0.0.1:0").await;
    let mut all = table(&[LOCALHOST], service.port(), |spec| spec.domain = "b.test".to_owned());
    for domain in ["a.test", "0.test"] {
        let other = table(&[LOCALHOST], service.port(), |spec| spec.domain = domain.to_owned());
        all.virtual_hosts.extend(other.virtual_hosts);
    }
    certify(&mut all, "b.test");
    // This certificate sorts first, but has expired.
    certify_until(&mut all, "0.test", 2020);
    let root = certify(&mut all, "a.test");
    for (proxy, other_host) in [(stranger, 421), (trusted, 200)] {
        proxy.serve(all.clone());
        let stream = connect_without_sni(proxy.https, "a.test", &root).await.unwrap();
        let mut client = client(stream).await;
        for (url, status) in [("https://a.test/", 200), ("https://b.test/", other_host)] {
            let response = client.send_request(get(url)).await.unwrap();
            assert_eq!(response.status(), status, "{url}");
            if status == 200 {
                let text = text(response).await;
                assert!(text.contains("x-forwarded-proto: https\n"), "{text}");
            }
        }
        let error = connect(proxy.https, "c.test", &root).await.unwrap_err().to_string();
        assert!(error.contains("UnrecognisedName"), "{error}");
    }
}

#[tokio::test]
async fn without_a_certificate_a_client_without_sni_gets_an_alert() {
    let root = certify(&mut table(&[LOCALHOST], 80, |_| {}), "a.test");
    let proxy = Proxy::serving(table(&[LOCALHOST], 80, |_| {}));
    let error = connect_without_sni(proxy.https, "a.test", &root).await.unwrap_err().to_string();
    assert!(error.contains("UnrecognisedName"), "{error}");
}

#[tokio::test]
async fn trailers_of_grpc_pass() {
    let port = grpc_service().await;
    let mut table = table(&[LOCALHOST], port, |spec| {
        spec.target.as_mut().unwrap().protocol = UpstreamProtocol::Http;
    });
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table.clone());
    let mut client = client(connect(proxy.https, "a.test", &root).await.unwrap()).await;
    grpc_passes(&mut client, "https://a.test/x.Y/Z").await;
    table.services.clear();
    proxy.serve(table);
    let response = client.send_request(grpc_call("https://a.test/x.Y/Z")).await.unwrap();
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["grpc-status"], "14", "a local reply is a gRPC error");
}

/// Starts a service that echoes the body with a status trailer. Returns its port.
pub(crate) async fn grpc_service() -> u16 {
    scripted("127.0.0.1:0", move |stream| {
        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder.serve_connection(TokioIo::new(stream), service_fn(grpc))
    })
    .await
    .port()
}

pub(crate) fn grpc_call(url: &str) -> Request<Full<Bytes>> {
    Request::post(url)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(Bytes::from_static(b"hello")))
        .unwrap()
}

pub(crate) async fn grpc_passes(client: &mut http2::SendRequest<Full<Bytes>>, url: &str) {
    let response = client.send_request(grpc_call(url)).await.unwrap();
    assert_eq!(response.status(), 200);
    let body = response.into_body().collect().await.unwrap();
    assert_eq!(body.trailers().unwrap()["grpc-status"], "7");
    assert_eq!(body.to_bytes(), "hello");
}

async fn grpc(
    request: Request<Incoming>,
) -> Result<Response<http_body_util::combinators::BoxBody<Bytes, !>>, !> {
    assert_eq!(request.headers()["te"], "trailers");
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", "7".parse().unwrap());
    let body = Full::new(body).with_trailers(async move { Some(Ok(trailers)) });
    Ok(Response::builder().header("content-type", "application/grpc").body(body.boxed()).unwrap())
}

#[tokio::test]
async fn only_a_trusted_proxy_can_report_tls_termination() {
    let stranger = Proxy::start(|_| {});
    let trusted =
        Proxy::start(|config| config.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()]);
    let port = echo("127.0.0.1:0").await.port();
    let mut secure = table(&[LOCALHOST], port, |spec| spec.options.hsts = Some(60));
    certify(&mut secure, "a.test");
    for (proxy, scheme, status) in
        [(&stranger, "https", "308"), (&trusted, "http", "308"), (&trusted, "HTTPS, http", "200")]
    {
        proxy.serve(secure.clone());
        let response =
            proxy.send_request("GET", "/", &format!("X-Forwarded-Proto: {scheme}\r\n")).await;
        assert_eq!(response.split(' ').nth(1), Some(status), "{response}");
        assert_eq!(response.contains("max-age=60"), status == "200", "{response}");
    }
    // One connection carries requests of both schemes.
    trusted.serve(table(&[LOCALHOST], port, |_| {}));
    let mut client = client(TcpStream::connect(trusted.http).await.unwrap()).await;
    for (scheme, port) in [("https", 443), ("http", 80)] {
        let mut request = get("http://a.test/");
        request.headers_mut().insert("x-forwarded-proto", scheme.parse().unwrap());
        let seen = text(client.send_request(request).await.unwrap()).await;
        assert!(seen.contains(&format!("x-forwarded-proto: {scheme}\n")), "{seen}");
        assert!(seen.contains(&format!("x-forwarded-port: {port}\n")), "{seen}");
    }
}
