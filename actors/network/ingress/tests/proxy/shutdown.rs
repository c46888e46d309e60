//! Graceful shutdown: draining, closing the listeners, and ending requests, streams and tunnels.

use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, read_head, scripted, table};
use crate::tls;
use jaco_ingress::PortStore;
use jaco_ingress_core::{ListenKey, ListenKind};
use jaco_model::spec::Protocol;
use socket2::Socket;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::sync::mpsc;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
/// Exceeds the test timeout, so a shutdown that waits needlessly fails the test.
const HOUR: Duration = Duration::from_hours(1);

async fn stop(proxy: &Proxy) {
    tokio::time::timeout(TIMEOUT, proxy.handle.stop(HOUR)).await.expect("it ends in time");
}

#[tokio::test]
async fn a_draining_proxy_still_serves() {
    let proxy = Proxy::start(|config| config.names = vec!["node.test".to_owned()]);
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |spec| {
        spec.options.https_redirect = false;
    });
    let root = certify(&mut table, "a.test");
    assert!(!proxy.handle.serves());
    proxy.serve(table);
    assert!(proxy.handle.serves());
    let mut old = TcpStream::connect(proxy.http).await.unwrap();
    let mut old_tls = tls::client(tls::connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let response = old_tls.send_request(tls::get("https://a.test/")).await.unwrap();
    assert_eq!(response.status(), 200);

    proxy.handle.drain();
    let health = b"GET /.well-known/jaco/health HTTP/1.1\r\nHost: node.test\r\n\r\n";
    let mut new = TcpStream::connect(proxy.http).await.unwrap();
    for (stream, send_request, status) in [(&mut old, GET, "200"), (&mut new, &health[..], "503")] {
        stream.write_all(send_request).await.unwrap();
        let response = read_all(stream).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.to_lowercase().contains("\r\nconnection: close\r\n"), "{response}");
    }
    let gone = async {
        while old_tls.ready().await.is_ok() {
            tokio::task::yield_now().await
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.expect("GOAWAY");
    let mut new = tls::client(tls::connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let response = new.send_request(tls::get("https://a.test/")).await.unwrap();
    assert_eq!(response.status(), 200);
    stop(&proxy).await;
    assert!(TcpStream::connect(proxy.http).await.is_err());
}

#[tokio::test]
async fn shutdown_does_not_wait_for_idle_clients() {
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |spec| {
        spec.options.https_redirect = false;
    });
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let mut idle = TcpStream::connect(proxy.http).await.unwrap();
    idle.write_all(GET).await.unwrap();
    read_head(&mut idle).await;
    let _silent = TcpStream::connect(proxy.http).await.unwrap();
    let _before_tls = TcpStream::connect(proxy.https).await.unwrap();
    let mut half = TcpStream::connect(proxy.http).await.unwrap();
    half.write_all(&GET[..10]).await.unwrap();
    let _silent_tls = tls::connect(proxy.https, "a.test", &root).await.unwrap();
    let mut client = tls::client(tls::connect(proxy.https, "a.test", &root).await.unwrap()).await;
    client.send_request(tls::get("https://a.test/")).await.unwrap();
    stop(&proxy).await;
}

#[tokio::test]
async fn connections_in_the_accept_queue_are_served() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |_| {}));
    let mut streams = Vec::new();
    for _ in 0..50 {
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        stream.write_all(GET).await.unwrap();
        streams.push(stream);
    }
    stop(&proxy).await;
    assert_eq!(proxy.handle.counts().connections, 50);
    for (at, mut stream) in streams.into_iter().enumerate() {
        let mut response = Vec::new();
        let ended = stream.read_to_end(&mut response).await;
        let response = String::from_utf8(response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{at}: {response} {ended:?}");
    }
}

/// Holds one listening socket.
#[derive(Debug)]
struct Inherited(TcpListener);

impl PortStore for Inherited {
    fn open(
        &self,
        (_, address): (Protocol, SocketAddr),
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        if address == self.0.local_addr()? { self.0.try_clone().map(Socket::from) } else { bind() }
    }

    fn close(&self, _: (Protocol, SocketAddr)) {}
}

#[tokio::test]
async fn connections_wait_in_an_inherited_socket_during_a_restart() {
    let service = echo("127.0.0.1:0").await;
    let kept = TcpListener::bind("127.0.0.1:0").unwrap();
    kept.set_nonblocking(true).unwrap();
    let key = ListenKey { kind: ListenKind::Http, address: kept.local_addr().unwrap() };
    let store = Arc::new(Inherited(kept));
    let old = Proxy::start(|config| config.store = Some(store.clone()));
    old.handle.listen(key).unwrap();
    stop(&old).await;
    let mut waiting = TcpStream::connect(key.address).await.unwrap();
    waiting.write_all(GET).await.unwrap();

    let new = Proxy::start(|config| config.store = Some(store));
    new.serve(table(&[LOCALHOST], service.port(), |_| {}));
    new.handle.listen(key).unwrap();
    assert_eq!(new.handle.address(key), Some(key.address));
    let head = read_head(&mut waiting).await;
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
}

#[tokio::test]
async fn event_streams_end_at_a_chunk_boundary() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        let response = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\
                       Transfer-Encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n";
        stream.write_all(response).await.unwrap();
        read_all(&mut stream).await;
    })
    .await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |_| {}));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(GET).await.unwrap();
    let head = read_head(&mut stream).await;
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    let mut first = [0; 14];
    stream.read_exact(&mut first).await.unwrap();
    assert_eq!(&first, b"9\r\ndata: 1\n\n\r\n");
    stop(&proxy).await;
    assert_eq!(read_all(&mut stream).await, "0\r\n\r\n", "a complete response");
}

/// Stops the proxy after the service has sent these bytes. Returns the bytes that both ends of the
/// WebSocket receive.
async fn bytes_at_shutdown(sent: &'static [u8]) -> (Vec<u8>, Vec<u8>) {
    let (received, mut of_service) = mpsc::unbounded_channel();
    let received = Arc::new(Mutex::new(received));
    let service = scripted("127.0.0.1:0", move |mut stream| {
        let received = received.clone();
        async move {
            read_head(&mut stream).await;
            let response = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\
                           Upgrade: websocket\r\nSec-WebSocket-Accept: x\r\n\r\n";
            stream.write_all(&[response, sent].concat()).await.unwrap();
            let mut all = Vec::new();
            let _ = stream.read_to_end(&mut all).await;
            received.lock().await.send(all).unwrap();
        }
    })
    .await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |_| {}));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let send_request = b"GET /ws HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\n\
                Upgrade: websocket\r\nSec-WebSocket-Key: x\r\nSec-WebSocket-Version: 13\r\n\r\n";
    stream.write_all(send_request).await.unwrap();
    assert!(read_head(&mut stream).await.starts_with("HTTP/1.1 101"));
    let mut first = vec![0; sent.len()];
    stream.read_exact(&mut first).await.unwrap();
    stop(&proxy).await;
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.unwrap();
    (rest, of_service.recv().await.unwrap())
}

#[tokio::test]
async fn a_websocket_gets_a_close_frame() {
    let to_service = [0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe9];
    let (client, service) = bytes_at_shutdown(b"\x81\x02hi").await;
    assert_eq!((&client[..], &service[..]), (&b"\x88\x02\x03\xe9"[..], &to_service[..]));
    let (client, service) = bytes_at_shutdown(b"\x81\x05hel").await;
    assert_eq!((&client[..], &service[..]), (&b""[..], &to_service[..]), "not within a message");
}
