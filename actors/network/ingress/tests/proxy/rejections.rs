//! Requests and connections that are rejected before routing get an error response and an access
//! log line with the reason.

use crate::http2_floods::{PREFACE, frame};
use crate::support::{Proxy, certify, echo, read_all, read_head, scripted, table};
use crate::tls;
use jaco_model::spec::AccessLog;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

struct Logged {
    proxy: Proxy,
    root: Vec<u8>,
    path: PathBuf,
    _directory: tempfile::TempDir,
}

impl Logged {
    async fn start() -> Logged {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("access.log");
        let proxy = Proxy::start(|config| {
            config.access_log = AccessLog::Errors;
            config.access_log_file = Some(path.clone());
            config.header_timeout = Duration::from_millis(500);
        });
        let service = echo("127.0.0.1:0").await;
        let mut table = table(&[Ipv4Addr::LOCALHOST], service.port(), |spec| {
            spec.options.https_redirect = false;
        });
        let root = certify(&mut table, "a.test");
        proxy.serve(table);
        Logged { proxy, root, path, _directory: directory }
    }

    /// Waits for `wanted` log lines and returns the status and reason of each.
    async fn lines(&self, wanted: usize) -> Vec<(u64, String)> {
        let reading = async {
            loop {
                let text = std::fs::read_to_string(&self.path).unwrap();
                if text.lines().count() >= wanted {
                    return text;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let text = match tokio::time::timeout(Duration::from_secs(4), reading).await {
            Ok(text) => text,
            Err(_) => std::fs::read_to_string(&self.path).unwrap(),
        };
        let read = |line: &str| {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            assert_eq!(line["client"], "127.0.0.1", "{line}");
            (line["status"].as_u64().unwrap(), line["reason"].as_str().unwrap().to_owned())
        };
        text.lines().map(read).collect()
    }
}

#[tokio::test]
async fn by_http1() {
    let logged = Logged::start().await;
    let host = "Host: a.test\r\n";
    let many = |count| "A: b\r\n".repeat(count);
    let mut wanted = Vec::new();
    for (name, text, status, reason) in [
        ("control character", format!("GET /\x01 HTTP/1.1\r\n{host}\r\n"), 400, "malformed"),
        ("two ports", format!("GET a.test:1:2 HTTP/1.1\r\n{host}\r\n"), 400, "malformed"),
        ("no authority", format!("GET http:///x HTTP/1.1\r\n{host}\r\n"), 400, "malformed"),
        ("no path", format!("GET x/y HTTP/1.1\r\n{host}\r\n"), 400, "malformed"),
        ("query alone", format!("GET ?x HTTP/1.1\r\n{host}\r\n"), 400, "malformed"),
        (
            "endless body",
            format!("PUT / HTTP/1.1\r\n{host}Content-Length: {}\r\n\r\n", u64::MAX),
            400,
            "malformed",
        ),
        ("no HTTP", "SSH-2.0-OpenSSH_9.2\r\n".to_owned(), 400, "malformed"),
        ("TLS", "\x16\x03\x01\x02\0\x01\0\x01".to_owned(), 400, "malformed"),
        ("LF", format!("GET / HTTP/1.1\n{host}\n"), 400, "malformed"),
        (
            "long address",
            format!("GET /{} HTTP/1.1\r\n{host}\r\n", "x".repeat(17 << 10)),
            414,
            "long_target",
        ),
        (
            "long by its escapes",
            format!("GET /{} HTTP/1.1\r\n{host}\r\n", "\"".repeat(6 << 10)),
            414,
            "long_target",
        ),
        (
            "long header",
            format!("GET / HTTP/1.1\r\n{host}A: {}\r\n\r\n", "x".repeat(33 << 10)),
            431,
            "long_header",
        ),
        ("fields", format!("GET / HTTP/1.1\r\n{host}{}\r\n", many(256)), 431, "long_header"),
        ("half a header", format!("GET / HTTP/1.1\r\n{host}"), 408, "client_timeout"),
        ("half a line", "GET /".to_owned(), 408, "client_timeout"),
        (
            "no such name",
            "GET / HTTP/1.1\r\nHost: b.test\r\nConnection: close\r\n\r\n".to_owned(),
            404,
            "no_route",
        ),
    ] {
        let mut stream = TcpStream::connect(logged.proxy.http).await.unwrap();
        stream.write_all(text.as_bytes()).await.unwrap();
        let response = read_all(&mut stream).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{name}: {response:?}");
        assert!(response.contains("server: jaco\r\n"), "{name}: {response}");
        assert!(response.contains("x-request-id: "), "{name}: {response}");
        wanted.push((status, reason.to_owned()));
        assert_eq!(logged.lines(wanted.len()).await, wanted, "{name}");
    }
}

/// Method and path are logged if the request line was valid.
#[tokio::test]
async fn the_log_has_the_request_line() {
    let logged = Logged::start().await;
    let mut wanted = Vec::new();
    for (text, method, path) in [
        ("PUT /a\"?b HTTP/1.1\r\nHost: a.test\r\nA : b\r\n\r\n", "PUT", "/a%22"),
        ("HEAD /x HTTP/1.1\r\n\r\n", "HEAD", "/x"),
        ("CONNECT a.test:1 HTTP/1.1\r\nA\r\n", "GET", "/"),
        ("PUT /x HTTP/1.2\r\n", "GET", "/"),
    ] {
        let response = logged.proxy.raw(text).await;
        assert!(response.starts_with("HTTP/1.1 400"), "{text:?}: {response}");
        wanted.push((String::new(), method.to_owned(), path.to_owned()));
        logged.lines(wanted.len()).await;
    }
    let text = std::fs::read_to_string(&logged.path).unwrap();
    let read = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let text = |name: &str| line[name].as_str().unwrap().to_owned();
        (text("host"), text("method"), text("path"))
    };
    assert_eq!(text.lines().map(read).collect::<Vec<_>>(), wanted);
}

/// Some clients send an empty line after a body (RFC 9112, 2.2). It does not start the header
/// timeout.
#[tokio::test]
async fn an_empty_line_after_a_body_is_ignored() {
    let logged = Logged::start().await;
    let mut stream = TcpStream::connect(logged.proxy.http).await.unwrap();
    for turn in 0..3 {
        let post = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\n\r\nabc\r\n";
        stream.write_all(post.as_bytes()).await.unwrap();
        let head = read_head(&mut stream).await;
        assert!(head.starts_with("HTTP/1.1 200"), "{turn}: {head}");
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        stream.read_exact(&mut body).await.unwrap();
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
}

/// Both protocols accept more than a hundred fields, as chains of proxies produce them.
#[tokio::test]
async fn a_header_may_have_many_fields() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let count = read_head(&mut stream).await.matches("\r\nx: y").count();
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{count} fields");
        stream.write_all(response.as_bytes()).await.unwrap();
    })
    .await;
    let mut table = table(&[Ipv4Addr::LOCALHOST], service.port(), |spec| {
        spec.options.https_redirect = false;
    });
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let response = proxy.send_request("GET", "/", &"x: y\r\n".repeat(200)).await;
    assert!(response.contains("\r\n200 fields"), "{response}");
    let mut client = tls::client(tls::connect(proxy.https, "a.test", &root).await.unwrap()).await;
    let mut request = tls::get("https://a.test/");
    for _ in 0..200 {
        request.headers_mut().append("x", "y".parse().unwrap());
    }
    let response = tls::text(client.send_request(request).await.unwrap()).await;
    assert_eq!(response, "200 fields");
}

/// A request whose fields take one frame or more.
fn request(block: &[u8]) -> Vec<u8> {
    let mut parts = block.chunks(16 << 10).peekable();
    let mut bytes = Vec::new();
    let mut kind = 1;
    while let Some(part) = parts.next() {
        let ends = if parts.peek().is_none() { 4 } else { 0 };
        // A GET has no body.
        bytes.extend(frame(kind, ends | u8::from(kind == 1), 1, part));
        kind = 9;
    }
    bytes
}

/// `GET https://a.test` without its path.
const BEGIN: &[u8] = b"\x82\x87\x01\x06a.test";

#[tokio::test]
async fn by_http2() {
    let logged = Logged::start().await;
    let with = |more: &[&[u8]]| request(&[BEGIN, &more.concat()].concat());
    let long = [&b"\x04\x7f\x81\x88\x01/"[..], &[b'x'; 17_535]].concat();
    let mut wanted = Vec::new();
    for (name, bytes, status, reason) in [
        ("blank in the path", with(&[b"\x04\x04/a b"]), 400, "malformed"),
        ("no path", with(&[]), 400, "malformed"),
        ("capitals in a name", with(&[b"\x84\0\x01X\x01y"]), 400, "malformed"),
        ("connection field", with(&[b"\x84\0\x0aconnection\x05close"]), 400, "malformed"),
        ("long address", with(&[&long]), 414, "long_target"),
        ("fields", with(&[b"\x84\x40\x01x\x01y", &[0xbe; 256]]), 431, "long_header"),
        (
            "long header",
            with(&[b"\x84\x40\x01x\x7f\xd1\x0e", &[b'y'; 2000], &[0xbe; 40]]),
            431,
            "long_header",
        ),
        ("index 0", with(&[b"\x84\x80"]), 400, "malformed"),
        ("no frame", vec![b'x'; 64], 400, "malformed"),
        ("pings", frame(6, 0, 0, &[0; 8]).repeat(2_000), 429, "flood"),
    ] {
        let mut stream = tls::connect(logged.proxy.https, "a.test", &logged.root).await.unwrap();
        let begin = [PREFACE, &frame(4, 0, 0, &[])].concat();
        stream.write_all(&[begin, bytes].concat()).await.unwrap();
        wanted.push((status, reason.to_owned()));
        assert_eq!(logged.lines(wanted.len()).await, wanted, "{name}");
        drop(stream);
    }
}
