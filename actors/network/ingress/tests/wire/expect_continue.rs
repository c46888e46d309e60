//! `Expect: 100-continue` (RFC 9110, 10.1.1) on the wire: bodies arrive exactly once, and an early
//! final response does not desynchronise the connection.

use crate::reference_parser::{Kind, Message, Messages};
use crate::support::{Proxy, TIMEOUT, read_head, scripted, table};
use std::assert_matches;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const INNER: &str = "GET /smuggled HTTP/1.1\r\nHost: a.test\r\n\r\n";

async fn proxy_to(service: SocketAddr) -> Proxy {
    Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}))
}

fn head(length: usize) -> String {
    format!(
        "POST /x HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\n\
         Content-Length: {length}\r\n\r\n"
    )
}

/// Reads until a final response or EOF.
async fn read(stream: &mut TcpStream) -> Messages {
    let mut got = Vec::new();
    loop {
        let so_far = Messages::read(&got, Kind::Response);
        if so_far.finals().any(|response| response.is_whole) {
            return so_far;
        }
        let mut buffer = [0; 1024];
        let reading = tokio::time::timeout(TIMEOUT, stream.read(&mut buffer)).await;
        match reading.expect("a response or EOF") {
            Ok(count @ 1..) => got.extend_from_slice(&buffer[..count]),
            _ => return so_far,
        }
    }
}

/// The service sees the expectation, and the body as it was sent, whether the client waits or not.
#[tokio::test]
async fn the_body_comes_once() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let head = read_head(&mut stream).await.to_lowercase();
        assert!(head.contains("\r\nexpect: 100-continue\r\n"), "{head}");
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await.unwrap();
        let mut body = vec![0; INNER.len()];
        stream.read_exact(&mut body).await.unwrap();
        assert_eq!(body, INNER.as_bytes());
        let response = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\ngood";
        stream.write_all(response).await.unwrap();
        // The body must not arrive again as a request.
        let rest = stream.read(&mut [0; 64]).await;
        assert_matches!(rest, Ok(0) | Err(_));
    })
    .await;
    let proxy = proxy_to(service).await;
    for waits in [false, true] {
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        stream.write_all(head(INNER.len()).as_bytes()).await.unwrap();
        if waits {
            let interim = tokio::time::timeout(TIMEOUT, read_head(&mut stream)).await.unwrap();
            assert_eq!(interim, "HTTP/1.1 100 Continue\r\n\r\n");
        }
        stream.write_all(INNER.as_bytes()).await.unwrap();
        let responses = read(&mut stream).await;
        let actual = responses.finals().next().map(Message::text);
        assert_eq!(actual.as_deref(), Some("good"), "{responses:?}");
    }
}

/// After an early final response, further client bytes count as the body or as the next request,
/// never as both.
#[tokio::test]
async fn after_a_final_response_nothing_is_read_twice() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let head = read_head(&mut stream).await;
        assert!(!head.contains("smuggled"), "{head}");
        let response = b"HTTP/1.1 417 No\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno";
        stream.write_all(response).await.unwrap();
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
        let whole = [head.as_bytes(), &rest].concat();
        let asked = Messages::read(&whole, Kind::Request);
        assert_eq!(asked.all.len(), 1, "{}", String::from_utf8_lossy(&whole));
    })
    .await;
    let proxy = proxy_to(service).await;
    for length in [INNER.len(), 10_000_000] {
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        stream.write_all(head(length).as_bytes()).await.unwrap();
        let responses = read(&mut stream).await;
        let actual = responses.finals().next().map(Message::status);
        assert_eq!(actual, Some(417), "{responses:?}");
        let _ = stream.write_all(INNER.as_bytes()).await;
        let mut rest = Vec::new();
        let reading = stream.read_to_end(&mut rest);
        let ended = tokio::time::timeout(Duration::from_secs(3), reading).await;
        let rest = String::from_utf8_lossy(&rest).into_owned();
        assert!(!rest.contains("HTTP/1.1 2") && !rest.contains("417"), "{ended:?}: {rest}");
    }
}
