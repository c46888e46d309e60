//! Request smuggling: ambiguous requests get a 400 and never reach the service.

use crate::support::{Proxy, certify, echo, read_all, read_head, scripted, table};
use std::net::Ipv4Addr;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const AMBIGUOUS: &[&str] = &[
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\nContent-Length: 3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3, 3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: +3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0x3\r\n\r\nabc",
    "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: \r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding : chunked\r\n\r\n0\r\n\r\n",
    "POST / HTTP/1.0\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "GET / HTTP/1.1\nHost: a.test\n\n",
    "GET / HTTP/1.1\r\nHost: a.test\r\nX: a\rb\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: a.test\r\nX: a\0b\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: a.test\r\nX: a\r\n b\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: a.test\r\n: a\r\n\r\n",
    "GET / HTTP/1.1\r\nHost: a.test\r\nHost: b.test\r\n\r\n",
    "GET http://b.test/ HTTP/1.1\r\nHost: a.test\r\n\r\n",
    "GET / HTTP/1.1\r\n\r\n",
    "GET  / HTTP/1.1\r\nHost: a.test\r\n\r\n",
    "GET / HTTP/1.2\r\nHost: a.test\r\n\r\n",
    "G\x01T / HTTP/1.1\r\nHost: a.test\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1;x=y\r\na\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n-1\r\na\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nab\r\n0\r\n\r\n",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\na",
    "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\na\r\n0\r\n\r\n",
];

#[tokio::test]
async fn ambiguous_requests_are_rejected() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}));
    for bytes in AMBIGUOUS {
        let response = proxy.raw(bytes).await;
        assert!(
            response.starts_with("HTTP/1.1 400") || response.starts_with("HTTP/1.0 400"),
            "{bytes:?}: {response}"
        );
        assert_eq!(response.matches("HTTP/1.").count(), 1, "{bytes:?}: {response}");
    }
}

#[tokio::test]
async fn earlier_pipelined_requests_are_served_first() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}));
    for bytes in AMBIGUOUS {
        let good = "GET /first HTTP/1.1\r\nHost: a.test\r\n\r\n";
        let response = proxy.raw(&format!("{good}{bytes}")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{bytes:?}: {response}");
        let rest = response.rsplit_once("HTTP/1.").unwrap().1;
        assert!(rest.starts_with("1 400") || rest.starts_with("0 400"), "{bytes:?}: {response}");
        assert!(!response.contains(" 500"), "{response}");
    }
}

#[tokio::test]
async fn byte_by_byte_input_has_the_same_result() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}));
    let good = "POST /first HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n\
                3\r\nabc\r\n0\r\n\r\n";
    let text = format!("{good}{}", AMBIGUOUS[0]);
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for byte in text.bytes() {
        // The proxy may close at the first invalid byte.
        if stream.write_all(&[byte]).await.is_err() {
            break;
        }
        tokio::task::yield_now().await;
    }
    let response = read_all(&mut stream).await;
    assert!(response.contains("body 3"), "{response}");
}

#[tokio::test]
async fn long_targets_and_headers_are_refused() {
    let proxy = Proxy::start(|_| {});
    let long = "x".repeat(17 * 1024);
    let response = proxy.send_request("GET", &format!("/{long}"), "").await;
    assert!(response.is_empty() || response.starts_with("HTTP/1.1 414"), "{response}");
    let many = "A: b\r\n".repeat(301);
    let response = proxy.send_request("GET", "/", &many).await;
    assert!(response.starts_with("HTTP/1.1 431"), "{response}");
}

#[tokio::test]
async fn an_invalid_upstream_response_is_rejected() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n").await;
    })
    .await;
    let mut table = table(&[Ipv4Addr::LOCALHOST], service.port(), |spec| {
        spec.options.https_redirect = false;
    });
    certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let response = proxy.send_request("POST", "/", "Content-Length: 0\r\n").await;
    assert!(response.starts_with("HTTP/1.1 502"), "{response}");
}
