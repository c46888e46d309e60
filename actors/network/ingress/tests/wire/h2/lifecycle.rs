//! Lifecycle of HTTP/2 connections: idle timeout, GOAWAY and HPACK state.

use super::wire::{ACK, GOAWAY, HEADERS, PING, RawClient, frame, get, serve, status};
use crate::servers::echo;
use crate::support::Proxy;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const IDLE: Duration = Duration::from_millis(300);

/// Starts a service that delays its response for several times [`IDLE`].
async fn slow_service() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let here = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        tokio::time::sleep(4 * IDLE).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
        // Wait for the proxy to close.
        let _ = stream.read_u8().await;
    });
    here
}

#[tokio::test]
async fn an_idle_connection_gets_a_goaway() {
    let proxy = Proxy::start(|config| config.idle_timeout = IDLE);
    let root = serve(&proxy, echo().await.port(), |_| {});
    let mut wire = RawClient::begun(proxy.https, &root, &[]).await;
    wire.send(&get(1)).await;
    wire.until(|frame| frame.kind == HEADERS).await.expect("a response");
    let leave = wire.until(|frame| frame.kind == GOAWAY).await.expect("a GOAWAY");
    assert_eq!(leave.code(), 0, "{leave:?}");
    // The PING acknowledgement confirms that the client has seen the GOAWAY.
    let ping = wire.until(|frame| frame.kind == PING).await.expect("a PING");
    wire.send(&frame(PING, ACK, 0, &ping.payload)).await;
    while wire.next().await.is_some() {}
}

#[tokio::test]
async fn a_connection_with_an_active_request_is_not_idle() {
    let proxy = Proxy::start(|config| config.idle_timeout = IDLE);
    let root = serve(&proxy, slow_service().await.port(), |_| {});
    let mut wire = RawClient::begun(proxy.https, &root, &[]).await;
    wire.send(&get(1)).await;
    let first = wire.until(|frame| [HEADERS, GOAWAY].contains(&frame.kind)).await.unwrap();
    assert_eq!(status(&first), Some(200), "{first:?}");
}

/// Request ids are never indexed (RFC 7541, 6.2.3), so each response has the name as a literal.
#[tokio::test]
async fn request_ids_are_never_indexed() {
    let proxy = Proxy::start(|_| {});
    let root = serve(&proxy, echo().await.port(), |_| {});
    let mut wire = RawClient::begun(proxy.https, &root, &[]).await;
    for stream in [1, 3, 5] {
        wire.send(&get(stream)).await;
        let response = wire.until(|frame| frame.kind == HEADERS).await.expect("a response");
        // Never indexed, with a name of nine compressed bytes: `x-request-id`.
        let mut pairs = response.payload.windows(2);
        assert!(pairs.any(|pair| pair == [0x10, 0x89]), "{response:?}");
    }
}
