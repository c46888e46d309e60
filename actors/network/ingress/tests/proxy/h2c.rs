//! HTTP/2 without TLS by prior knowledge (RFC 9113, 3.3), on the port of HTTP/1.

use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, table};
use crate::tls::{client, get, grpc_passes, grpc_service, text};
use jaco_model::spec::TlsMode;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The empty SETTINGS frame that starts a connection.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];

async fn connect(proxy: &Proxy) -> TcpStream {
    let stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

#[tokio::test]
async fn a_route_without_tls_is_served_and_another_redirects() {
    let service = echo("127.0.0.1:0").await;
    let mut both = table(&[LOCALHOST], service.port(), |spec| spec.tls = TlsMode::Off);
    let other = table(&[LOCALHOST], service.port(), |spec| spec.domain = "b.test".to_owned());
    both.virtual_hosts.extend(other.virtual_hosts);
    certify(&mut both, "b.test");
    let proxy = Proxy::serving(both);
    let mut client = client(connect(&proxy).await).await;
    for _ in 0..3 {
        let response = client.send_request(get("http://a.test/x?y")).await.unwrap();
        assert_eq!(response.status(), 200);
        let text = text(response).await;
        assert!(text.contains("GET /x?y\n"), "{text}");
        assert!(text.contains("x-forwarded-proto: http\n"), "{text}");
    }
    let response = client.send_request(get("http://b.test/x?y")).await.unwrap();
    assert_eq!(response.status(), 308);
    assert_eq!(response.headers()["location"], "https://b.test/x?y");
    assert_eq!(proxy.handle.counts().connections, 1);
}

#[tokio::test]
async fn an_upgrade_to_another_http_is_served_as_http1() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |spec| spec.tls = TlsMode::Off));
    for protocol in ["h2c", "H2C", "h2c-14", "websocket, h2c", "HTTP/2.0", "TLS/1.2"] {
        let lines = format!(
            "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: {protocol}\r\n\
             HTTP2-Settings: AAMAAABk\r\n"
        );
        let response = proxy.send_request("GET", "/", &lines).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert!(!response.contains("upgrade") && !response.contains("settings"), "{response}");
    }
}

#[tokio::test]
async fn grpc_without_tls_passes() {
    let port = grpc_service().await;
    let proxy = Proxy::serving(table(&[LOCALHOST], port, |spec| spec.tls = TlsMode::Off));
    let mut client = client(connect(&proxy).await).await;
    grpc_passes(&mut client, "http://a.test/x.Y/Z").await;
}

#[tokio::test]
async fn the_first_bytes_may_come_one_by_one() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |spec| spec.tls = TlsMode::Off));
    let request = b"PROPFIND / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    for (bytes, begin) in [(&request[..], "HTTP/1.1 200"), (PREFACE, "\0\0")] {
        let mut stream = connect(&proxy).await;
        for byte in bytes.chunks(1) {
            stream.write_all(byte).await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        // For HTTP/2 the response is the proxy's SETTINGS and the acknowledgement of ours.
        stream.write_all(SETTINGS).await.unwrap();
        stream.shutdown().await.unwrap();
        let response = read_all(&mut stream).await;
        assert!(response.starts_with(begin), "{response:?}");
    }
}

#[tokio::test]
async fn silent_connections_time_out() {
    let proxy = Proxy::start(|config| {
        config.header_timeout = Duration::from_millis(500);
        config.idle_timeout = Duration::from_secs(1);
    });
    let began = Instant::now();
    let mut part = connect(&proxy).await;
    part.write_all(&PREFACE[..5]).await.unwrap();
    read_all(&mut part).await;
    let for_part = began.elapsed();
    let began = Instant::now();
    let mut whole = client(connect(&proxy).await).await;
    let closing = async {
        while whole.ready().await.is_ok() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, closing).await.expect("it is closed");
    let for_whole = began.elapsed();
    println!("closed after {for_part:?} with a part of the preface, {for_whole:?} with all of it");
    assert!(for_part >= Duration::from_millis(500), "{for_part:?}");
    assert!(for_whole >= Duration::from_secs(1), "{for_whole:?}");
}

#[tokio::test]
async fn a_flood_is_cut_off() {
    let proxy = Proxy::serving(table(&[LOCALHOST], 80, |_| {}));
    let mut stream = connect(&proxy).await;
    stream.write_all(PREFACE).await.unwrap();
    let flooding = async { while stream.write_all(&SETTINGS.repeat(50)).await.is_ok() {} };
    timeout(TIMEOUT, flooding).await.expect("the connection is closed");
    assert_eq!(proxy.handle.counts().floods, 1);
}

/// The HTTP/2 preface releases the handshake permit.
#[tokio::test]
async fn preconnected_clients_do_not_block_others() {
    let proxy = Proxy::start(|config| config.connections.handshakes = 1);
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |spec| spec.tls = TlsMode::Off));
    let _early = client(connect(&proxy).await).await;
    let mut other = client(connect(&proxy).await).await;
    let response = timeout(TIMEOUT / 4, other.send_request(get("http://a.test/"))).await;
    assert_eq!(response.expect("the client is served").unwrap().status(), 200);
}
