//! A retired proxy: it accepts nothing, soon begins no request, and lets all else run on.

use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, read_head, scripted, table};
use crate::tls;
use http_body_util::BodyExt;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
const HOUR: Duration = Duration::from_hours(1);

/// Longer than the grace that a stop gives a connection without a request.
const AFTER_GRACE: Duration = Duration::from_millis(1_500);

async fn until_unused(proxy: &Proxy) {
    let unused = async {
        while proxy.handle.connections() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, unused).await.expect("the connections end");
}

/// Returns a connection that has had one exchange.
async fn kept_alive(proxy: &Proxy) -> TcpStream {
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(b"HEAD / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    read_head(&mut stream).await;
    stream
}

#[tokio::test]
async fn an_open_connection_gets_one_more_response() {
    let proxy = Proxy::serving(table(&[LOCALHOST], echo("127.0.0.1:0").await.port(), |_| {}));
    let mut stream = kept_alive(&proxy).await;
    proxy.handle.retire(HOUR).await;
    assert!(TcpStream::connect(proxy.http).await.is_err());
    stream.write_all(GET).await.unwrap();
    let response = read_all(&mut stream).await.to_lowercase();
    assert!(response.starts_with("http/1.1 200"), "{response}");
    assert!(response.contains("\r\nconnection: close\r\n"), "{response}");
    until_unused(&proxy).await;
}

#[tokio::test]
async fn no_request_reaches_a_replica_after_the_limit() {
    let proxy = Proxy::serving(table(&[LOCALHOST], echo("127.0.0.1:0").await.port(), |_| {}));
    let mut half = TcpStream::connect(proxy.http).await.unwrap();
    half.write_all(&GET[..10]).await.unwrap();
    let mut idle = kept_alive(&proxy).await;
    proxy.handle.retire(Duration::ZERO).await;
    // The proxy may have closed the connection already.
    let _ = half.write_all(&GET[10..]).await;
    let response = read_all(&mut half).await;
    assert!(response.is_empty() || response.starts_with("HTTP/1.1 503"), "{response}");
    assert_eq!(read_all(&mut idle).await, "");
    until_unused(&proxy).await;
}

#[tokio::test]
async fn a_tunnel_goes_on_and_counts_as_a_connection() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        let switch = b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        stream.write_all(switch).await.unwrap();
        let (mut from, mut to) = stream.split();
        tokio::io::copy(&mut from, &mut to).await.unwrap();
    })
    .await;
    let proxy = Proxy::serving(table(&[LOCALHOST], service.port(), |_| {}));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let upgrade =
        "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    stream.write_all(upgrade.as_bytes()).await.unwrap();
    assert!(read_head(&mut stream).await.starts_with("HTTP/1.1 101"));
    proxy.handle.retire(Duration::ZERO).await;
    tokio::time::sleep(AFTER_GRACE).await;
    stream.write_all(b"?").await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), b'?');
    assert_eq!(proxy.handle.connections(), 1);
    drop(stream);
    until_unused(&proxy).await;
}

#[tokio::test]
async fn a_slow_client_gets_the_end_that_the_replica_has_long_sent() {
    // More than the client's window, and less than that and the proxy's buffer together.
    const LENGTH: usize = (2 << 20) + 100_000;
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {LENGTH}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&vec![0; LENGTH]).await.unwrap();
    })
    .await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let mut client = tls::client(tls::connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let response = client.send_request(tls::get("https://a.test/")).await.unwrap();
    proxy.handle.retire(Duration::ZERO).await;
    tokio::time::sleep(AFTER_GRACE).await;
    assert_eq!(response.into_body().collect().await.unwrap().to_bytes().len(), LENGTH);
    until_unused(&proxy).await;
}
