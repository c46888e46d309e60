//! Requests of load balancers: health checks, no host, addresses as hosts.

use crate::support::{Proxy, certify, echo, table};
use crate::tls::handshake_for;
use jaco_ingress_core::{Readiness, Table, TableDelta};
use jaco_model::name::ANY_HOST;
use jaco_model::spec::TlsMode;
use std::net::Ipv4Addr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const HEALTH: &str = "/.well-known/jaco/health";

/// A proxy with one route for any host.
async fn proxy() -> Proxy {
    let port = echo("127.0.0.1:0").await.port();
    let proxy = Proxy::start(|config| config.names = vec!["node.test".to_owned()]);
    proxy.serve(table(&[LOCALHOST], port, |spec| {
        spec.domain = ANY_HOST.to_owned();
        spec.tls = TlsMode::Off;
    }));
    proxy
}

#[tokio::test]
async fn health_is_served_without_a_host_and_by_address() {
    let proxy = proxy().await;
    for (version, host) in [
        ("1.0", ""),
        ("1.0", "Host: 10.213.1.1\r\n"),
        ("1.1", "Host: 10.213.1.1:80\r\n"),
        ("1.1", "Host: [fd00::1]:80\r\n"),
        ("1.1", "Host: node.test\r\n"),
    ] {
        let request = format!("GET {HEALTH} HTTP/{version}\r\n{host}Connection: close\r\n\r\n");
        let response = proxy.raw(&request).await;
        assert!(response.contains(" 200 OK") && response.ends_with("ready"), "{host}: {response}");
    }
    let other = format!("GET {HEALTH} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
    let response = proxy.raw(&other).await;
    assert!(response.contains("GET /.well-known/jaco/health"), "a service has its own: {response}");
}

#[tokio::test]
async fn health_follows_the_readiness_of_the_table() {
    let proxy = proxy().await;
    for (readiness, status, text) in [
        (Readiness::CutOff, " 503 ", "cut off"),
        (Readiness::Avoided, " 503 ", "avoided"),
        (Readiness::Alone, " 200 ", "alone"),
        (Readiness::Ready, " 200 ", "ready"),
    ] {
        let delta = TableDelta::between(None, &Table { readiness, ..Table::default() });
        proxy.serve(delta.apply(&Table::default()));
        let response = proxy.raw(&format!("GET {HEALTH} HTTP/1.0\r\n\r\n")).await;
        assert!(response.contains(status) && response.ends_with(text), "{response}");
    }
}

#[tokio::test]
async fn a_request_without_a_host_uses_the_catch_all_route() {
    let proxy = proxy().await;
    let response = proxy.raw("GET /x HTTP/1.0\r\n\r\n").await;
    assert!(response.contains("GET /x") && response.contains("host: 127.0.0.1\n"), "{response}");
    let response = proxy.raw("GET /x HTTP/1.1\r\nConnection: close\r\n\r\n").await;
    assert!(response.starts_with("HTTP/1.1 400"), "HTTP/1.1 requires a host: {response}");
    proxy.serve(Table::default());
    let response = proxy.raw("GET /x HTTP/1.0\r\n\r\n").await;
    assert!(response.contains(" 404 "), "{response}");
}

#[tokio::test]
async fn the_host_of_an_absolute_target_is_used() {
    let proxy = proxy().await;
    for (target, host, wanted) in [
        ("http://a.test:80/x", "a.test", "200"),
        ("http://a.test/x", "A.test:80", "200"),
        ("http://a.test/x", "b.test", "400"),
    ] {
        let request = format!("GET {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let response = proxy.raw(&request).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {wanted}")), "{target} {host}: {response}");
    }
}

/// A proxy in front that redirects everything to HTTPS also redirects the ACME CA.
#[tokio::test]
async fn challenges_are_also_served_over_tls() {
    let port = echo("127.0.0.1:0").await.port();
    let mut table = table(&[LOCALHOST], port, |_| {});
    let root = certify(&mut table, "a.test");
    table.tokens.insert(("a.test".to_owned(), "token".to_owned()), "token.print".to_owned());
    let proxy = Proxy::serving(table);
    for (path, wanted) in [("token", "token.print"), ("other", "body 0\n")] {
        let stream = TcpStream::connect(proxy.https).await.unwrap();
        let mut stream = handshake_for(b"http/1.1", stream, "a.test", &root).await.unwrap();
        let path = format!("/.well-known/acme-challenge/{path}");
        let request = format!("GET {path} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        let _ = stream.read_to_string(&mut response).await;
        assert!(response.ends_with(wanted), "{response}");
    }
}
