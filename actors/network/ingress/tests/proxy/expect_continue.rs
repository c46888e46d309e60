//! `Expect: 100-continue`: the replica either requests the body or responds without it.

use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, read_head, scripted, table};
use crate::tls::{client, connect};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_model::spec::{BasicAuth, UpstreamProtocol};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";
const HEAD: &str =
    "POST / HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n";

/// Starts a proxy that practically never stops waiting for `100 Continue`.
fn proxy_with_long_continue_timeout() -> Proxy {
    Proxy::start(|config| config.continue_timeout = Duration::from_mins(10))
}

async fn begin(proxy: &Proxy, head: &str) -> TcpStream {
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    stream
}

/// Asserts that nothing arrives for 300 ms.
async fn assert_no_data(stream: &mut TcpStream) {
    let received = tokio::time::timeout(Duration::from_millis(300), stream.read_u8()).await;
    assert!(received.is_err(), "{received:?}");
}

async fn read_body(stream: &mut TcpStream, body: &mut [u8]) {
    let reading = stream.read_exact(body);
    tokio::time::timeout(TIMEOUT, reading).await.expect("a body comes").unwrap();
}

/// Reads a 200 response with a two-byte body.
async fn read_ok(stream: &mut TcpStream) -> String {
    let head = read_head(stream).await;
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    read_body(stream, &mut [0; 2]).await;
    head.to_lowercase()
}

/// Responds with 200 to each request after reading its five-byte body.
async fn takes_bodies(mut stream: TcpStream, interim: Option<&str>, go: Arc<Semaphore>) {
    while read_head(&mut stream).await.ends_with("\r\n\r\n") {
        go.acquire().await.unwrap().forget();
        if let Some(interim) = interim {
            stream.write_all(interim.as_bytes()).await.unwrap();
        }
        read_body(&mut stream, &mut [0; 5]).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
    }
}

/// The client gets 100 only after the replica sends it, and the connection stays usable.
#[tokio::test]
async fn the_replica_asks_for_the_body() {
    let proxy = proxy_with_long_continue_timeout();
    let go = Arc::new(Semaphore::new(0));
    let gate = go.clone();
    let service = scripted("127.0.0.1:0", move |stream| {
        takes_bodies(
            stream,
            Some("HTTP/1.1 103 Early\r\nLink: </a>\r\n\r\nHTTP/1.1 100 Go\r\n\r\n"),
            gate.clone(),
        )
    })
    .await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    for _ in 0..3 {
        stream.write_all(HEAD.as_bytes()).await.unwrap();
        assert_no_data(&mut stream).await;
        go.add_permits(1);
        assert_eq!(read_head(&mut stream).await, CONTINUE);
        stream.write_all(b"hello").await.unwrap();
        let head = read_ok(&mut stream).await;
        assert!(!head.contains("connection: close"), "{head}");
    }
}

/// A replica that rejects the request gets no body. Neither connection is reused, because the start
/// of the next request is unknown.
#[tokio::test]
async fn a_replica_that_rejects_the_request_gets_no_body() {
    let proxy = proxy_with_long_continue_timeout();
    let after = Arc::new(AtomicUsize::new(0));
    let closed = Arc::new(Semaphore::new(0));
    let rest = after.clone();
    let ends = closed.clone();
    let service = scripted("127.0.0.1:0", move |mut stream| {
        let rest = rest.clone();
        let ends = ends.clone();
        async move {
            let head = read_head(&mut stream).await;
            assert!(head.to_lowercase().contains("expect: 100-continue"), "{head}");
            let status = if head.starts_with("PUT") { "417 No" } else { "401 Who" };
            let response = format!("HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\nno");
            stream.write_all(response.as_bytes()).await.unwrap();
            let mut more = Vec::new();
            let _ = stream.read_to_end(&mut more).await;
            rest.fetch_add(more.len(), Ordering::SeqCst);
            ends.add_permits(1);
        }
    })
    .await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    for (method, status) in [("PUT", "417"), ("POST", "401")] {
        let mut stream = begin(&proxy, &HEAD.replace("POST", method)).await;
        let response = read_all(&mut stream).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.to_lowercase().contains("connection: close"), "{response}");
        assert!(response.ends_with("\r\n\r\nno"), "{response}");
        let ended = tokio::time::timeout(TIMEOUT, closed.acquire()).await;
        ended.expect("the replica's connection ends").unwrap().forget();
    }
    assert_eq!(after.load(Ordering::SeqCst), 0);
}

/// A local reply neither requests the body nor contacts a replica.
#[tokio::test]
async fn a_local_reply_comes_before_the_body() {
    let proxy = proxy_with_long_continue_timeout();
    let asked = Arc::new(AtomicUsize::new(0));
    let seen = asked.clone();
    let service = scripted("127.0.0.1:0", move |_| {
        seen.fetch_add(1, Ordering::SeqCst);
        std::future::ready(())
    })
    .await;
    let auth = BasicAuth { realm: "shop".into(), users: BTreeMap::new(), ..BasicAuth::default() };
    for (head, status) in [
        (HEAD.to_owned(), "401"),
        (HEAD.to_owned(), "413"),
        (HEAD.replace("a.test", "b.test"), "404"),
        (HEAD.replace("100-continue", "100-continue, tea"), "417"),
    ] {
        proxy.serve(table(&[LOCALHOST], service.port(), |spec| {
            spec.options.basic_auth = (status == "401").then(|| auth.clone());
            spec.options.body_limit = (status == "413").then_some(4);
        }));
        let response = read_all(&mut begin(&proxy, &head).await).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.to_lowercase().contains("connection: close"), "{response}");
    }
    assert_eq!(asked.load(Ordering::SeqCst), 0);
}

/// Replicas that ignore `Expect` get the body after the timeout.
#[tokio::test]
async fn a_silent_replica_gets_the_body_anyway() {
    let proxy = Proxy::start(|config| config.continue_timeout = Duration::from_millis(200));
    let go = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
    let service =
        scripted("127.0.0.1:0", move |stream| takes_bodies(stream, None, go.clone())).await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    for _ in 0..2 {
        stream.write_all(HEAD.as_bytes()).await.unwrap();
        assert_eq!(read_head(&mut stream).await, CONTINUE);
        stream.write_all(b"hello").await.unwrap();
        read_ok(&mut stream).await;
    }
}

/// HTTP/1.0 has no expectations, and without a body there is nothing to wait for.
#[tokio::test]
async fn an_inapplicable_expect_header_is_not_forwarded() {
    let proxy = proxy_with_long_continue_timeout();
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
    let old = HEAD.replace("HTTP/1.1", "HTTP/1.0") + "hello";
    let tea = old.replace("100-continue", "tea");
    for (text, body) in [(old, "body 5"), (tea, "body 5")] {
        let response = proxy.raw(&text).await;
        assert!(response.contains(body) && !response.contains("expect"), "{response}");
    }
    let response =
        proxy.send_request("POST", "/", "Expect: 100-continue\r\nContent-Length: 0\r\n").await;
    assert!(response.contains("body 0") && !response.contains("expect"), "{response}");
}

/// Any method is retried if the replica disconnects before requesting the body. After 100 or an
/// invalid response, the normal retry rules apply.
#[tokio::test]
async fn a_request_with_an_unread_body_is_retried() {
    for interim in ["", CONTINUE, "no answer at all\r\n\r\n"] {
        let proxy = proxy_with_long_continue_timeout();
        let bad = scripted("127.0.0.1:0", move |mut stream| async move {
            read_head(&mut stream).await;
            stream.write_all(interim.as_bytes()).await.unwrap();
        })
        .await;
        let go = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
        let other = format!("{OTHER}:{}", bad.port());
        scripted(&other, move |stream| takes_bodies(stream, Some(CONTINUE), go.clone())).await;
        proxy.serve(table(&[LOCALHOST, OTHER], bad.port(), |_| {}));
        let mut lost = 0;
        for _ in 0..20 {
            let mut stream = begin(&proxy, HEAD).await;
            let first = read_head(&mut stream).await;
            if first == CONTINUE {
                stream.write_all(b"hello").await.unwrap();
                let head = read_head(&mut stream).await;
                lost += usize::from(head.starts_with("HTTP/1.1 502"));
            } else {
                assert!(first.starts_with("HTTP/1.1 502"), "{first}");
                lost += 1;
            }
        }
        let retries = proxy.handle.counts().retries;
        assert_eq!((lost > 0, retries > 0), (!interim.is_empty(), interim.is_empty()), "{lost}");
    }
}

/// An HTTP/2 client gets no 100, but does get the early response.
#[tokio::test]
async fn http2_clients_wait_too() {
    let proxy = proxy_with_long_continue_timeout();
    let service = scripted("127.0.0.1:0", move |mut stream| async move {
        let head = read_head(&mut stream).await;
        if head.starts_with("PUT") {
            stream.write_all(b"HTTP/1.1 417 No\r\nContent-Length: 2\r\n\r\nno").await.unwrap();
            let mut rest = Vec::new();
            let _ = stream.read_to_end(&mut rest).await;
            assert!(rest.is_empty(), "{rest:?}");
        } else {
            assert_no_data(&mut stream).await;
            stream.write_all(CONTINUE.as_bytes()).await.unwrap();
            read_body(&mut stream, &mut [0; 5]).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
        }
    })
    .await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let root = certify(&mut table, "a.test");
    proxy.serve(table);
    let mut client = client(connect(proxy.https, "a.test", &root).await.unwrap()).await;
    for (method, status) in [("PUT", 417), ("POST", 200), ("PUT", 417)] {
        let request = Request::builder()
            .method(method)
            .uri("https://a.test/")
            .header("expect", "100-continue")
            .body(Full::new(Bytes::from_static(b"hello")))
            .unwrap();
        let response = tokio::time::timeout(TIMEOUT, client.send_request(request)).await;
        assert_eq!(response.expect("a response").unwrap().status(), status);
    }
}

/// The 100 of an HTTP/2 replica is not visible, but its rejection is.
#[tokio::test]
async fn http2_replicas_can_reject_before_the_body() {
    for (thinks, status) in [(6_000, 403), (1, 200)] {
        let proxy = Proxy::start(|config| config.continue_timeout = Duration::from_secs(thinks));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let service =
                    hyper::service::service_fn(move |request: Request<Incoming>| async move {
                        let mut response = hyper::Response::new(String::new());
                        if status == 200 {
                            let body = http_body_util::BodyExt::collect(request.into_body()).await;
                            assert_eq!(body.unwrap().to_bytes(), "hello");
                        }
                        *response.status_mut() = StatusCode::from_u16(status).unwrap();
                        Ok::<_, !>(response)
                    });
                let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(builder.serve_connection(TokioIo::new(stream), service));
            }
        });
        proxy.serve(table(&[LOCALHOST], port, |spec| {
            spec.target.as_mut().unwrap().protocol = UpstreamProtocol::H2c;
        }));
        let mut stream = begin(&proxy, HEAD).await;
        let head = read_head(&mut stream).await;
        if status == 200 {
            assert_eq!(head, CONTINUE);
            stream.write_all(b"hello").await.unwrap();
            let head = read_head(&mut stream).await;
            assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        } else {
            assert!(head.starts_with("HTTP/1.1 403"), "{head}");
            assert!(head.to_lowercase().contains("connection: close"), "{head}");
        }
    }
}
