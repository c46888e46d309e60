//! Route timeouts against stalled clients and services.

use crate::support::{Proxy, TIMEOUT, echo, read_all, read_head, scripted, table};
use jaco_model::Millis;
use jaco_model::spec::RouteTimeouts;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

async fn proxy_to(service: SocketAddr, adjust: impl FnOnce(&mut RouteTimeouts)) -> Proxy {
    Proxy::serving(table(&[LOCALHOST], service.port(), |spec| {
        spec.options.lb.retries = 0;
        adjust(&mut spec.options.timeouts);
    }))
}

/// Starts a service that sends `head` and then stalls.
async fn stalling_service(head: &'static str) -> SocketAddr {
    scripted("127.0.0.1:0", move |mut stream| async move {
        read_head(&mut stream).await;
        stream.write_all(head.as_bytes()).await.unwrap();
        read_all(&mut stream).await;
    })
    .await
}

#[tokio::test]
async fn connecting_times_out() {
    let full = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    full.bind(&"127.0.0.1:0".parse::<SocketAddr>().unwrap().into()).unwrap();
    full.listen(0).unwrap();
    let here = full.local_addr().unwrap().as_socket().unwrap();
    // Fill the accept queue, so that the kernel ignores the next SYN.
    let mut fill = Vec::new();
    while let Ok(Ok(stream)) =
        tokio::time::timeout(Duration::from_millis(500), TcpStream::connect(here)).await
    {
        fill.push(stream);
        assert!(fill.len() < 100, "the queue is never full");
    }
    let proxy = proxy_to(here, |timeouts| {
        timeouts.connect = Millis(200);
        timeouts.response = Millis(0);
    })
    .await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 502"), "{response}");
}

#[tokio::test]
async fn a_stalled_body_times_out_in_both_directions() {
    let service = echo("127.0.0.1:0").await;
    let proxy = proxy_to(service, |timeouts| timeouts.read = Millis(200)).await;
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 10\r\n\r\nhello";
    let response = proxy.raw(head).await;
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    let service = stalling_service("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhello").await;
    let proxy = proxy_to(service, |timeouts| timeouts.read = Millis(200)).await;
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    let response = read_all(&mut stream).await;
    assert!(response.ends_with("\r\n\r\nhello"), "the response is truncated: {response}");
}

#[tokio::test]
async fn an_idle_stream_has_its_own_timeout() {
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: x\n\n";
    let send_request = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
    let proxy =
        proxy_to(stalling_service(head).await, |timeouts| timeouts.stream_idle = Millis(200)).await;
    let response = proxy.raw(send_request).await;
    assert!(response.contains("data: x"), "{response}");
    // The read timeout does not apply to streams.
    let proxy =
        proxy_to(stalling_service(head).await, |timeouts| timeouts.read = Millis(200)).await;
    let waiting = tokio::time::timeout(Duration::from_secs(1), proxy.raw(send_request)).await;
    assert!(waiting.is_err(), "{waiting:?}");
}

#[tokio::test]
async fn an_idle_tunnel_times_out() {
    let head = "HTTP/1.1 101 Go\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\nhello";
    let proxy =
        proxy_to(stalling_service(head).await, |timeouts| timeouts.stream_idle = Millis(200)).await;
    let send_request =
        "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n";
    let response =
        tokio::time::timeout(TIMEOUT, proxy.raw(send_request)).await.expect("the stream ends");
    assert!(response.starts_with("HTTP/1.1 101") && response.ends_with("hello"), "{response}");
}
