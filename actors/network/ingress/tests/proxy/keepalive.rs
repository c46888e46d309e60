//! Idle downstream connections: parking, reuse and timeouts.

use crate::support::{Proxy, TIMEOUT, certify, echo, table};
use crate::tls::{self, handshake_for};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// Long enough for a connection to be parked.
const PARK_DELAY: Duration = Duration::from_millis(500);

/// Starts a proxy for `a.test` and `b.test` that trusts loopback. Also returns the root
/// certificate.
async fn proxy(idle: Duration) -> (Proxy, Vec<u8>) {
    let proxy = Proxy::start(|config| {
        config.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
        config.proxy_idle_timeout = idle;
    });
    let service = echo("127.0.0.1:0").await;
    let mut both = table(&[LOCALHOST], service.port(), |spec| spec.options.https_redirect = false);
    let other = table(&[LOCALHOST], service.port(), |spec| spec.domain = "b.test".to_owned());
    both.virtual_hosts.extend(other.virtual_hosts);
    let root = certify(&mut both, "a.test");
    proxy.serve(both);
    (proxy, root)
}

/// Reads one response of the echo service.
async fn read<S: AsyncRead + Unpin>(stream: &mut S) -> String {
    let mut response = Vec::new();
    let reading = async {
        while !response.ends_with(b"body 0\n") && !response.ends_with(b"body 3\n") {
            response.push(stream.read_u8().await.unwrap());
        }
    };
    timeout(TIMEOUT, reading).await.expect("a response arrives");
    String::from_utf8(response).unwrap()
}

async fn send_request<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    host: &str,
    client: &str,
) -> String {
    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\nX-Forwarded-For: {client}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    read(stream).await
}

#[tokio::test]
async fn each_request_after_a_pause_gets_its_own_forwarding_headers() {
    let (proxy, _) = proxy(Duration::from_secs(60)).await;
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    for (host, client, pauses) in [
        ("a.test", "1.1.1.1", false),
        ("b.test", "1.1.1.1", false),
        ("b.test", "2.2.2.2", true),
        ("a.test", "2001:db8::1", true),
        ("a.test", "2001:db8::1", false),
    ] {
        let response = send_request(&mut stream, host, client).await;
        let quoted = if client.contains(':') { format!("\"[{client}]\"") } else { client.into() };
        for line in [
            format!("x-forwarded-host: {host}\n"),
            format!("x-real-ip: {client}\n"),
            format!("x-forwarded-for: {client}, 127.0.0.1\n"),
            format!("\nforwarded: for={quoted};host=\"{host}\";proto=http\n"),
        ] {
            assert!(response.contains(&line), "{line}: {response}");
        }
        if pauses {
            sleep(PARK_DELAY).await;
        }
    }
    assert_eq!(proxy.handle.counts().connections, 1);
}

#[tokio::test]
async fn split_and_pipelined_requests_work_after_a_pause() {
    let (proxy, root) = proxy(Duration::from_secs(60)).await;
    let plain = TcpStream::connect(proxy.http).await.unwrap();
    let secure = TcpStream::connect(proxy.https).await.unwrap();
    let secure = handshake_for(b"http/1.1", secure, "a.test", &root).await.unwrap();
    tokio::join!(pieces(plain), pieces(secure));
    assert_eq!(proxy.handle.counts().connections, 2);
    assert_eq!(proxy.handle.counts().requests, 14);
}

async fn pieces<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    assert!(send_request(&mut stream, "a.test", "1.1.1.1").await.starts_with("HTTP/1.1 200"));
    for round in 0..2 {
        sleep(PARK_DELAY).await;
        for piece in ["POST / HT", "TP/1.1\r\nHost: a.test\r\nContent-", "Length: 3\r\n\r\nab", "c"]
        {
            stream.write_all(piece.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
            sleep(PARK_DELAY).await;
        }
        let response = read(&mut stream).await;
        assert!(
            response.contains("POST /\n") && response.ends_with("body 3\n"),
            "{round}: {response}"
        );
        sleep(PARK_DELAY).await;
        let two = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n".repeat(2);
        stream.write_all(two.as_bytes()).await.unwrap();
        for _ in 0..2 {
            assert!(read(&mut stream).await.starts_with("HTTP/1.1 200"));
        }
    }
}

#[tokio::test]
async fn an_idle_connection_closes_on_timeout_and_on_shutdown() {
    let (proxy, root) = proxy(Duration::from_secs(1)).await;
    let mut plain = TcpStream::connect(proxy.http).await.unwrap();
    let secure = TcpStream::connect(proxy.https).await.unwrap();
    let mut secure = handshake_for(b"http/1.1", secure, "a.test", &root).await.unwrap();
    for _ in 0..2 {
        send_request(&mut plain, "a.test", "1.1.1.1").await;
        send_request(&mut secure, "a.test", "1.1.1.1").await;
        sleep(PARK_DELAY).await;
    }
    // TLS ends with `close_notify`, so reading does not fail.
    let mut rest = Vec::new();
    timeout(TIMEOUT, plain.read_to_end(&mut rest)).await.unwrap().unwrap();
    timeout(TIMEOUT, secure.read_to_end(&mut rest)).await.unwrap().unwrap();
    assert!(rest.is_empty());
    let (proxy, _) = self::proxy(Duration::from_mins(10)).await;
    let mut plain = TcpStream::connect(proxy.http).await.unwrap();
    send_request(&mut plain, "a.test", "1.1.1.1").await;
    sleep(PARK_DELAY).await;
    timeout(TIMEOUT, proxy.handle.stop(Duration::from_mins(10))).await.expect("it ends at once");
    timeout(TIMEOUT, plain.read_to_end(&mut rest)).await.unwrap().unwrap();
    assert!(rest.is_empty());
}

#[tokio::test]
async fn a_malformed_request_after_a_pause_is_rejected() {
    let (proxy, _) = proxy(Duration::from_secs(60)).await;
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    send_request(&mut stream, "a.test", "1.1.1.1").await;
    sleep(PARK_DELAY).await;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a.test\nX: y\r\n\r\n").await.unwrap();
    let mut response = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
}

#[tokio::test]
async fn a_trusted_proxy_has_a_longer_idle_timeout() {
    let idle = Duration::from_secs(1);
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |spec| spec.options.https_redirect = false);
    let root = certify(&mut table, "a.test");
    let us = || vec!["127.0.0.0/8".parse().unwrap()];
    let stranger = Proxy::start(|config| config.idle_timeout = idle);
    let trusted = Proxy::start(|config| {
        config.idle_timeout = idle;
        config.trusted_proxies = us();
    });
    let balancer = Proxy::start(|config| {
        config.idle_timeout = idle;
        config.proxy_protocol = us();
    });
    for (proxy, header, is_kept) in [
        (stranger, "", false),
        (trusted, "", true),
        (balancer, "PROXY TCP4 192.0.2.7 192.0.2.1 1 2\r\n", true),
    ] {
        proxy.serve(table.clone());
        let mut plain = TcpStream::connect(proxy.http).await.unwrap();
        plain.write_all(header.as_bytes()).await.unwrap();
        send_request(&mut plain, "a.test", "1.1.1.1").await;
        let mut secure = TcpStream::connect(proxy.https).await.unwrap();
        secure.write_all(header.as_bytes()).await.unwrap();
        let secure = tls::handshake(secure, "a.test", &root).await.unwrap();
        let mut client = tls::client(secure).await;
        client.send_request(tls::get("https://a.test/")).await.unwrap();
        // HTTP/2 connections are checked only once per idle period.
        sleep(3 * idle).await;
        let silent = timeout(PARK_DELAY, plain.read_u8()).await;
        assert_eq!(silent.is_err(), is_kept, "{header}: {silent:?}");
        assert_eq!(client.ready().await.is_ok(), is_kept, "{header}: HTTP/2");
    }
}
