//! The PROXY protocol from a load balancer in front of the proxy.

use crate::support::{Proxy, certify, echo, read_all, table};
use crate::tls;
use std::net::Ipv4Addr;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
const LINE: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 4711 8443\r\n";

fn behind_a_balancer() -> Proxy {
    Proxy::start(|config| config.proxy_protocol = vec!["127.0.0.0/8".parse().unwrap()])
}

/// Version 2: signature, version and command, family, length, addresses, an extension.
fn binary(command: u8) -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n".to_vec();
    header.extend([command, 0x11, 0, 16, 192, 0, 2, 8, 192, 0, 2, 1, 0x12, 0x67, 0x20, 0xfb]);
    header.extend([4, 0, 1, 0]);
    header
}

async fn send_bytes(proxy: &Proxy, parts: &[&[u8]]) -> String {
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for part in parts {
        // The proxy may have closed already.
        let _ = stream.write_all(part).await;
        tokio::task::yield_now().await;
    }
    read_all(&mut stream).await
}

#[tokio::test]
async fn the_address_of_the_header_is_the_clients() {
    let proxy = behind_a_balancer();
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    let response = send_bytes(&proxy, &[LINE, REQUEST]).await;
    assert!(response.contains("x-forwarded-for: 192.0.2.7\n"), "{response}");
    assert!(response.contains("x-forwarded-port: 8443\n"), "{response}");
    let response = send_bytes(&proxy, &[&[&binary(0x21), REQUEST].concat()]).await;
    assert!(response.contains("x-forwarded-for: 192.0.2.8\n"), "{response}");
    let bytes: Vec<&[u8]> = LINE.chunks(1).chain([REQUEST]).collect();
    let response = send_bytes(&proxy, &bytes).await;
    assert!(response.contains("x-forwarded-for: 192.0.2.7\n"), "{response}");
    for own in [binary(0x20), b"PROXY UNKNOWN\r\n".to_vec()] {
        let response = send_bytes(&proxy, &[&own, REQUEST]).await;
        assert!(
            response.contains("x-forwarded-for: 127.0.0.1\n"),
            "the balancer's own: {response}"
        );
    }
}

#[tokio::test]
async fn address_rules_use_the_proxy_header() {
    let proxy = behind_a_balancer();
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |spec| {
        spec.options.ip_deny = vec!["192.0.2.7/32".parse().unwrap()];
    }));
    let response = send_bytes(&proxy, &[LINE, REQUEST]).await;
    assert!(response.starts_with("HTTP/1.1 403"), "{response}");
    let response = send_bytes(&proxy, &[&binary(0x21), REQUEST]).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test]
async fn the_header_is_expected_only_from_a_balancer() {
    let proxy = behind_a_balancer();
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    assert_eq!(send_bytes(&proxy, &[REQUEST]).await, "", "no response without a header");
    assert_eq!(send_bytes(&proxy, &[b"PROXY TCP5 1 2 3 4\r\n", REQUEST]).await, "");
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |_| {}));
    for header in [LINE.to_vec(), binary(0x21)] {
        let response = send_bytes(&proxy, &[&header, REQUEST]).await;
        assert!(response.starts_with("HTTP/1.1 400"), "{response}");
        assert!(!response.contains("x-forwarded-for"), "{response}");
    }
}

#[tokio::test]
async fn the_header_precedes_the_tls_handshake() {
    let proxy = behind_a_balancer();
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let root = certify(&mut table, "a.test");
    proxy.serve(table);
    let mut stream = TcpStream::connect(proxy.https).await.unwrap();
    stream.write_all(LINE).await.unwrap();
    let mut client = tls::client(tls::handshake(stream, "a.test", &root).await.unwrap()).await;
    let response = client.send_request(tls::get("https://a.test/")).await.unwrap();
    let text = tls::text(response).await;
    assert!(text.contains("x-forwarded-for: 192.0.2.7\n"), "{text}");
    assert!(tls::connect(proxy.https, "a.test", &root).await.is_err(), "without a header");
}
