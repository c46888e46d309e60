//! Route options that admit requests: TLS redirects, challenges, methods and hosts.

use crate::support::{Proxy, certify, echo, table};
use crate::tls::{client, connect, get};
use jaco_model::spec::{HostHeader, RouteSpec, TlsMode};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const TOKEN: &str = "/.well-known/acme-challenge/theirs";

/// Starts a proxy, with or without a certificate, in front of an echo service.
async fn proxy_to_echo(has_certificate: bool, adjust: impl FnOnce(&mut RouteSpec)) -> (Proxy, u16) {
    let port = echo("127.0.0.1:0").await.port();
    let mut table = table(&[LOCALHOST], port, adjust);
    if has_certificate {
        certify(&mut table, "a.test");
    }
    let proxy = Proxy::serving(table);
    (proxy, port)
}

#[tokio::test]
async fn a_route_may_wait_for_its_certificate() {
    let (proxy, _) = proxy_to_echo(false, |spec| spec.options.tls_pending_refuse = true).await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    assert!(response.contains("retry-after: 5\r\n"), "{response}");
}

#[tokio::test]
async fn a_route_with_a_certificate_may_serve_plain_http() {
    let (proxy, _) = proxy_to_echo(true, |spec| spec.options.https_redirect = false).await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let (proxy, _) = proxy_to_echo(true, |spec| spec.tls = TlsMode::Off).await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test]
async fn foreign_challenges_are_forwarded_if_configured() {
    for (tls, passes, status) in
        [(TlsMode::Off, true, "200"), (TlsMode::Off, false, "404"), (TlsMode::Auto, true, "404")]
    {
        let adjust = |spec: &mut RouteSpec| {
            spec.tls = tls.clone();
            spec.options.acme_passthrough = passes;
        };
        let (proxy, _) = proxy_to_echo(false, adjust).await;
        let response = proxy.send_request("GET", TOKEN, "").await;
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{tls:?} {passes}: {response}"
        );
    }
}

#[tokio::test]
async fn a_rejected_method_gets_the_allow_header() {
    let methods = BTreeSet::from(["GET".to_owned(), "PUT".to_owned()]);
    let (proxy, _) = proxy_to_echo(false, |spec| spec.options.methods = methods).await;
    for (method, status) in [("GET", "200"), ("PUT", "200"), ("POST", "405"), ("DELETE", "405")] {
        let response = proxy.send_request(method, "/", "Content-Length: 0\r\n").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{method}: {response}");
        let has_allow = response.contains("allow: GET, PUT\r\n");
        assert_eq!(has_allow, status == "405", "{method}: {response}");
    }
}

#[tokio::test]
async fn the_service_sees_the_configured_host() {
    for (host, wanted) in [
        (HostHeader::Client, "host: a.test\n".to_owned()),
        (HostHeader::Literal("shop.internal:81".to_owned()), "host: shop.internal:81\n".to_owned()),
        (HostHeader::Upstream, String::new()),
    ] {
        let (proxy, port) =
            proxy_to_echo(false, |spec| spec.options.host_header = host.clone()).await;
        let wanted = if wanted.is_empty() { format!("host: {LOCALHOST}:{port}\n") } else { wanted };
        let response = proxy.send_request("GET", "/", "").await;
        assert!(response.contains(&wanted), "{host:?}: {response}");
        assert!(response.contains("x-forwarded-host: a.test\n"), "{host:?}: {response}");
    }
}

/// Unknown hosts use the catch-all route, but only over plain HTTP.
#[tokio::test]
async fn the_catch_all_route_serves_unknown_hosts() {
    let (proxy, port) = proxy_to_echo(false, |_| {}).await;
    let mut all = table(&[LOCALHOST], port, |_| {});
    let root = certify(&mut all, "a.test");
    let any = table(&[LOCALHOST], port, |spec| {
        spec.domain = "*".to_owned();
        spec.path = "/any".to_owned();
        spec.tls = TlsMode::Off;
    });
    all.virtual_hosts = all.virtual_hosts.iter().chain(any.virtual_hosts.iter()).cloned().collect();
    proxy.serve(all);
    let send_request = async |host: &str, path: &str| {
        let text = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        proxy.raw(&text).await
    };
    for (host, path, status) in [
        ("a.test", "/any", "308"),
        ("b.test", "/any/x", "200"),
        ("192.0.2.1", "/any", "200"),
        ("localhost:8080", "/any", "200"),
        ("b.test", "/", "404"),
        ("b.test", TOKEN, "404"),
    ] {
        let response = send_request(host, path).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{host}{path}: {response}");
    }
    let response = send_request("b.test", "/any").await;
    assert!(response.contains("host: b.test\n"), "{response}");
    let mut secure = client(connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let response = secure.send_request(get("https://b.test/any")).await.unwrap();
    assert_eq!(response.status(), 421, "its certificate is another one's");
    assert!(connect(proxy.https, "b.test", &root).await.is_err());
}
