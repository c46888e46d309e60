//! Upstreams that violate HTTP. The client gets a 502, a complete response or a detectably
//! truncated body, and the upstream connection is not reused.

use crate::differential::{exchange, request};
use crate::reference_parser::{Message, Messages};
use crate::support::{Proxy, TIMEOUT, read_head, scripted, table};
use jaco_kit_core::hash::splitmix64;
use jaco_model::Millis;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The expected result at the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Bad,
    /// The response is truncated.
    Cut,
    Whole(&'static str),
}

/// The service's action after its first response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Then {
    Close,
    Stay,
}

const HONEST: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhonest";
const REUSED: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nreused";

/// Starts a service that responds to the first request with `first`. Later responses are valid and
/// report if that connection was reused.
async fn hostile(first: Vec<u8>, then: Then) -> SocketAddr {
    let first = Arc::new(first);
    let asked = Arc::new(AtomicUsize::new(0));
    scripted("127.0.0.1:0", move |stream| {
        serve_connection(stream, first.clone(), then, asked.clone())
    })
    .await
}

async fn serve_connection(
    mut stream: TcpStream,
    first: Arc<Vec<u8>>,
    then: Then,
    asked: Arc<AtomicUsize>,
) {
    stream.set_nodelay(true).unwrap();
    let mut is_spoilt = false;
    while read_quietly(&mut stream).await {
        if asked.fetch_add(1, Ordering::Relaxed) == 0 {
            is_spoilt = true;
            let _ = stream.write_all(&first).await;
            if then == Then::Close {
                return;
            }
        } else {
            let _ = stream.write_all(if is_spoilt { REUSED } else { HONEST }).await;
        }
    }
}

/// Reads a request head. Returns false if it is incomplete.
async fn read_quietly(stream: &mut TcpStream) -> bool {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match stream.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(_) => return false,
        }
    }
    true
}

async fn proxy_to(address: SocketAddr) -> Proxy {
    Proxy::serving(table(&[Ipv4Addr::LOCALHOST], address.port(), |spec| {
        spec.options.timeouts.response = Millis::secs(2);
    }))
}

fn post(method: &str) -> String {
    format!(
        "{method} /x HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    )
}

fn final_response(responses: &Messages) -> Option<&Message> {
    responses.finals().next()
}

async fn check(name: &str, method: &str, first: &[u8], then: Then, wanted: Expected) {
    let proxy = proxy_to(hostile(first.to_vec(), then).await).await;
    let responses = exchange(proxy.http, post(method).as_bytes(), usize::MAX).await;
    let shown = format!("{name}: {responses:?}");
    let response = final_response(&responses);
    match wanted {
        Expected::Bad => assert_eq!(response.map(Message::status), Some(502), "{shown}"),
        Expected::Cut => {
            let is_cut =
                response.is_none_or(|response| !response.is_whole || response.status() == 502);
            assert!(is_cut, "{shown}");
        }
        Expected::Whole(body) if method == "HEAD" => {
            assert!(response.is_some_and(|response| response.status() < 400), "{shown}");
            assert!(response.is_some_and(|response| response.text() == body), "{shown}");
        }
        Expected::Whole(body) => {
            let response = response.expect("a response");
            assert!(response.is_whole && response.status() < 400, "{shown}");
            assert_eq!(response.text(), body, "{shown}");
        }
    }
    assert_eq!(responses.finals().count().max(1), 1, "{shown}");
    for _ in 0..3 {
        let responses = exchange(proxy.http, post("POST").as_bytes(), usize::MAX).await;
        let text = final_response(&responses).map(Message::text);
        assert_eq!(text.as_deref(), Some("honest"), "after {name}: {responses:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

const OK: &str = "HTTP/1.1 200 OK\r\n";
const EVIL: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil";

#[tokio::test]
async fn a_response_with_ambiguous_length_is_rejected() {
    for (name, fields) in [
        ("length and coding", "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n"),
        ("coding and length", "Transfer-Encoding: chunked\r\nContent-Length: 3\r\n"),
        ("two lengths", "Content-Length: 3\r\nContent-Length: 4\r\n"),
        ("same length twice", "Content-Length: 3\r\nContent-Length: 3\r\n"),
        ("list of lengths", "Content-Length: 3, 3\r\n"),
        ("plus", "Content-Length: +3\r\n"),
        ("minus", "Content-Length: -3\r\n"),
        ("no number", "Content-Length: x\r\n"),
        ("empty", "Content-Length:\r\n"),
        ("gzip, chunked", "Transfer-Encoding: gzip, chunked\r\n"),
        ("chunked, gzip", "Transfer-Encoding: chunked, gzip\r\n"),
        ("identity", "Transfer-Encoding: identity\r\n"),
        ("xchunked", "Transfer-Encoding: xchunked\r\n"),
        ("coding twice", "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n"),
        ("blank before colon", "Transfer-Encoding : chunked\r\n"),
        ("folded", "Transfer-Encoding:\r\n chunked\r\n"),
        ("NUL", "A: b\0c\r\nContent-Length: 3\r\n"),
        ("CR", "A: b\rc\r\nContent-Length: 3\r\n"),
        ("no name", ": b\r\nContent-Length: 3\r\n"),
    ] {
        let bytes = format!("{OK}{fields}\r\n3\r\nabc\r\n0\r\n\r\n");
        check(name, "POST", bytes.as_bytes(), Then::Stay, Expected::Bad).await;
    }
    let old = "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n";
    check("coding of 1.0", "POST", old.as_bytes(), Then::Stay, Expected::Bad).await;
}

#[tokio::test]
async fn a_response_that_is_not_http_is_rejected() {
    let long = format!("{OK}A: {}\r\n\r\n", "x".repeat(1 << 20));
    let many = format!("{OK}{}\r\n", "A: b\r\n".repeat(30_000));
    for (name, bytes) in [
        ("nothing", ""),
        ("another protocol", "SSH-2.0-OpenSSH_9.2\r\n\r\n"),
        ("no first line", "<html>evil</html>"),
        ("half a first line", "HTTP/1.1 20"),
        ("half a header", "HTTP/1.1 200 OK\r\nContent-Le"),
        ("letters for a status", "HTTP/1.1 abc OK\r\n\r\n"),
        ("version 2.0", "HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n"),
        ("a request", "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"),
        ("binary", "\u{1}\u{2}\u{3}\r\n\r\n"),
        ("long header", long.as_str()),
        ("many headers", many.as_str()),
        ("only an interim answer", "HTTP/1.1 100 Continue\r\n\r\n"),
    ] {
        check(name, "POST", bytes.as_bytes(), Then::Close, Expected::Bad).await;
    }
    let switch = format!("HTTP/1.1 101 S\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\n{EVIL}");
    check("101 unasked", "POST", switch.as_bytes(), Then::Stay, Expected::Bad).await;
}

#[tokio::test]
async fn a_truncated_body_is_detectable() {
    for (name, rest) in [
        ("length", "Content-Length: 10\r\n\r\nabc"),
        ("nothing of it", "Content-Length: 10\r\n\r\n"),
        ("no last chunk", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"),
        ("half a chunk", "Transfer-Encoding: chunked\r\n\r\n5\r\nabc"),
        ("no end of trailers", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n"),
        ("no size", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\nx\r\nabc\r\n0\r\n\r\n"),
        ("more than a chunk", "Transfer-Encoding: chunked\r\n\r\n3\r\nabcd\r\n0\r\n\r\n"),
        (
            "size over 64 bits",
            "Transfer-Encoding: chunked\r\n\r\n10000000000000003\r\nabc\r\n0\r\n\r\n",
        ),
    ] {
        let bytes = format!("{OK}{rest}");
        check(name, "POST", bytes.as_bytes(), Then::Close, Expected::Cut).await;
    }
}

#[tokio::test]
async fn bytes_after_a_response_are_discarded() {
    for (name, method, response, wanted) in [
        ("length", "POST", format!("{OK}Content-Length: 3\r\n\r\nabc"), "abc"),
        (
            "chunks",
            "POST",
            format!("{OK}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"),
            "abc",
        ),
        ("no body", "POST", format!("{OK}Content-Length: 0\r\n\r\n"), ""),
        ("204", "POST", "HTTP/1.1 204 No\r\n\r\n".to_owned(), ""),
        ("204 with length", "POST", "HTTP/1.1 204 No\r\nContent-Length: 45\r\n\r\n".to_owned(), ""),
        ("304", "POST", "HTTP/1.1 304 No\r\nContent-Length: 45\r\n\r\n".to_owned(), ""),
        ("HEAD", "HEAD", format!("{OK}Content-Length: 45\r\n\r\n"), ""),
    ] {
        let bytes = format!("{response}{EVIL}");
        check(name, method, bytes.as_bytes(), Then::Stay, Expected::Whole(wanted)).await;
    }
}

#[tokio::test]
async fn close_delimited_responses_are_forwarded() {
    for (name, bytes) in [
        ("1.1", "HTTP/1.1 200 OK\r\n\r\nabc"),
        ("1.0", "HTTP/1.0 200 OK\r\n\r\nabc"),
        ("close", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 3\r\n\r\nabc"),
        (
            "interim answers first",
            "HTTP/1.1 100 C\r\n\r\nHTTP/1.1 103 E\r\nLink: x\r\n\r\nHTTP/1.1 200 OK\r\n\r\nabc",
        ),
    ] {
        check(name, "POST", bytes.as_bytes(), Then::Close, Expected::Whole("abc")).await;
    }
}

#[tokio::test]
async fn endless_interim_responses_are_cut_off() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let here = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                read_head(&mut stream).await;
                let many = b"HTTP/1.1 100 Continue\r\n\r\n".repeat(100);
                while stream.write_all(&many).await.is_ok() {}
            });
        }
    });
    let proxy = proxy_to(here).await;
    let responses = exchange(proxy.http, post("POST").as_bytes(), 1).await;
    assert_eq!(final_response(&responses).map(Message::status), Some(504), "{responses:?}");
}

const ODD: &[u8] = b"\r\n\0 :;,0123afxA\t\x80";

/// Mutates a response by changing, dropping, duplicating or swapping bytes.
fn mutated(good: &[u8], seed: u64) -> Vec<u8> {
    let mut random = seed;
    let mut bytes = good.to_vec();
    let mut below = |most: usize| (splitmix64(&mut random) % most as u64) as usize;
    for _ in 0..1 + below(3) {
        let at = below(bytes.len());
        match below(4) {
            0 => bytes[at] = ODD[below(ODD.len())],
            1 => drop(bytes.remove(at)),
            2 => bytes.insert(at, bytes[below(bytes.len())]),
            _ => {
                let other = below(bytes.len());
                bytes.swap(at, other);
            }
        }
    }
    bytes
}

#[tokio::test]
async fn mutated_responses_do_not_affect_later_responses() {
    let good = [
        format!("{OK}Content-Length: 3\r\nA: b\r\n\r\nabc"),
        format!("{OK}Transfer-Encoding: chunked\r\n\r\n3;x=y\r\nabc\r\n0\r\nA: b\r\n\r\n"),
        "HTTP/1.1 100 C\r\n\r\nHTTP/1.1 204 No\r\nConnection: keep-alive\r\n\r\n".to_owned(),
    ];
    for seed in 0..150 {
        let first = &good[seed as usize % good.len()];
        let mut bytes = mutated(first.as_bytes(), seed);
        bytes.extend_from_slice(EVIL.as_bytes());
        // Rarely keep the connection open, because the client may then wait for a timeout.
        let then = if seed % 30 == 0 { Then::Stay } else { Then::Close };
        let proxy = proxy_to(hostile(bytes.clone(), then).await).await;
        for turn in 0..3 {
            let responses = exchange(proxy.http, post("POST").as_bytes(), usize::MAX).await;
            let shown =
                format!("{seed}, {turn}: {:?}: {responses:?}", String::from_utf8_lossy(&bytes));
            assert!(responses.finals().count() <= 1, "{shown}");
            let text = final_response(&responses).map(Message::text).unwrap_or_default();
            assert_ne!(text, "evil", "{shown}");
            assert!(turn == 0 || text == "honest", "{shown}");
        }
    }
}

/// The service responds early and never reads the body.
#[tokio::test]
async fn an_early_response_is_forwarded_and_its_connection_closed() {
    let early = b"HTTP/1.1 413 Too Large\r\nContent-Length: 5\r\n\r\nearly";
    let proxy = proxy_to(hostile(early.to_vec(), Then::Stay).await).await;
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let head = "POST /x HTTP/1.1\r\nHost: a.test\r\nContent-Length: 100000000\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let (mut from, mut to) = stream.split();
    // A service that stops reading at its response would parse this body as requests.
    let inner = request("smuggled", "").repeat(1000);
    let sending = async { while to.write_all(inner.as_bytes()).await.is_ok() {} };
    let mut got = Vec::new();
    let reading = async {
        let mut buffer = [0; 1024];
        while !got.ends_with(b"early") {
            match from.read(&mut buffer).await {
                Ok(count @ 1..) => got.extend_from_slice(&buffer[..count]),
                _ => break,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, async {
        tokio::select! { () = sending => {}, () = reading => {} }
    })
    .await
    .expect("a response or EOF");
    let text = String::from_utf8_lossy(&got).into_owned();
    drop(stream);
    assert!(text.starts_with("HTTP/1.1 413"), "{text}");
    let responses = exchange(proxy.http, post("POST").as_bytes(), usize::MAX).await;
    assert_eq!(
        final_response(&responses).map(Message::text).as_deref(),
        Some("honest"),
        "{responses:?}"
    );
}
