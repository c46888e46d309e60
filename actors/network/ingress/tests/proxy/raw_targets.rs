//! Request targets with raw bytes, as scripts send them, reach the service percent-encoded in every
//! protocol.

use crate::http2_floods::{PREFACE, frame, next};
use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, table};
use crate::tls;
use jaco_kit_core::hash::splitmix64;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::process::Command;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const TARGETS: &[(&[u8], &str)] = &[
    (b"/series?match[]=up{job=\"x\"}", "/series?match[]=up{job=%22x%22}"),
    (b"/a?q=<b>&r=`c`", "/a?q=%3Cb%3E&r=%60c%60"),
    (b"/`a`/<b>/\"c\"", "/%60a%60/%3Cb%3E/%22c%22"),
    (b"/caf\xe9?x=\xfc", "/caf%E9?x=%FC"),
    (b"/k\xc3\xa4se", "/k%C3%A4se"),
    (b"/plain?a=b", "/plain?a=b"),
    (b"/\"x\"", "/%22x%22"),
];

async fn start() -> (Proxy, Vec<u8>) {
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[Ipv4Addr::LOCALHOST], service.port(), |spec| {
        spec.options.https_redirect = false;
    });
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    (proxy, root)
}

#[tokio::test]
async fn by_http1() {
    let (proxy, _) = start().await;
    for is_slow in [false, true] {
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        stream.set_nodelay(true).unwrap();
        // Pipeline all requests, each with a body.
        let mut bytes = Vec::new();
        for (target, _) in TARGETS {
            let rest = b" HTTP/1.1\r\nHost: a.test\r\nContent-Length: 3\r\n\r\n<\"\xff";
            bytes.extend_from_slice(&[b"POST ", *target, rest].concat());
        }
        bytes.extend_from_slice(b"GET http://a.test/\"end\" HTTP/1.1\r\nHost: a.test\r\n");
        bytes.extend_from_slice(b"Connection: close\r\n\r\n");
        for piece in bytes.chunks(if is_slow { 7 } else { bytes.len() }) {
            stream.write_all(piece).await.unwrap();
            tokio::task::yield_now().await;
        }
        let responses = read_all(&mut stream).await;
        let mut rest = responses.as_str();
        for (_, wanted) in TARGETS {
            let line = format!("\nPOST {wanted}\n");
            let at = rest.find(&line).unwrap_or_else(|| panic!("{wanted} in {rest}"));
            rest = &rest[at + line.len()..];
            assert!(rest.contains("\nbody 3\n"), "{rest}");
        }
        assert!(rest.contains("\nGET /%22end%22\n"), "{rest}");
    }
}

/// HPACK representations of a literal field (RFC 7541, 6.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    /// Used by curl for paths.
    Once = 0,
    /// Used by Go's client.
    Indexed = 0x40,
    Secret = 0x10,
}

fn path(kind: Field, path: &[u8]) -> Vec<u8> {
    let length = u8::try_from(path.len()).unwrap();
    [&[kind as u8 | 4, length], path].concat()
}

/// A GET with this representation of its path, in the order of Go's client.
fn get(stream: u32, path: &[u8]) -> Vec<u8> {
    let block = [&b"\x41\x06a.test\x82"[..], path, b"\x87\x40\x01x\x01y"].concat();
    frame(1, 5, stream, &block)
}

/// Opens an HTTP/2 connection with a large flow control window.
async fn connected(proxy: &Proxy, root: &[u8]) -> TlsStream<TcpStream> {
    let mut stream = tls::connect(proxy.https, "a.test", root).await.unwrap();
    let room = frame(8, 0, 0, &(1_u32 << 24).to_be_bytes());
    stream.write_all(&[PREFACE, &frame(4, 0, 0, &[]), &room].concat()).await.unwrap();
    stream
}

/// Returns the response body of the only open request, or a description of its failure.
async fn body(stream: &mut (impl AsyncReadExt + Unpin)) -> String {
    let mut text = String::new();
    loop {
        let frame = tokio::time::timeout(TIMEOUT, next(stream)).await.expect("a response");
        match frame {
            Some((0, data)) => text.push_str(&String::from_utf8_lossy(&data)),
            Some((kind @ (3 | 7), payload)) => return format!("frame {kind}: {payload:?}"),
            Some(_) => {}
            None => return format!("the end after {text:?}"),
        }
        if text.contains("\nbody ") {
            return text;
        }
    }
}

#[tokio::test]
async fn by_http2() {
    let (proxy, root) = start().await;
    for kind in [Field::Once, Field::Indexed, Field::Secret] {
        let mut stream = connected(&proxy, &root).await;
        for (at, (target, wanted)) in TARGETS.iter().enumerate() {
            let bytes = get(1 + 2 * at as u32, &path(kind, target));
            stream.write_all(&bytes).await.unwrap();
            let response = body(&mut stream).await;
            assert!(
                response.contains(&format!("\nGET {wanted}\n")),
                "{kind:?} {wanted}: {response}"
            );
        }
    }
}

/// The parser accepts these raw bytes without the escaper.
#[tokio::test]
async fn by_http2_in_a_later_frame() {
    let (proxy, root) = start().await;
    for (target, wanted) in [(&b"/k\xc3\xa4se"[..], "/k%C3%A4se"), (b"/\"x\"", "/%22x%22")] {
        let mut stream = connected(&proxy, &root).await;
        let rest = [&path(Field::Once, target)[..], b"\x87\x01\x06a.test"].concat();
        let frames = [frame(1, 1, 1, b"\x82"), frame(9, 4, 1, &rest)].concat();
        stream.write_all(&frames).await.unwrap();
        let response = body(&mut stream).await;
        assert!(response.contains(&format!("\nGET {wanted}\n")), "{wanted}: {response}");
    }
}

/// The client's side of the dynamic table (RFC 7541, 2.3.2 and 4).
#[derive(Default)]
struct ClientTable(VecDeque<(u8, Vec<u8>)>);

impl ClientTable {
    /// Encodes a field as compactly as possible. `name` is an index into the static table.
    fn write(&mut self, name: u8, value: &[u8]) -> Vec<u8> {
        let known = self.0.iter().position(|(at, known)| *at == name && known == value);
        if let Some(at) = known {
            return vec![0x80 | u8::try_from(62 + at).unwrap()];
        }
        self.0.push_front((name, value.to_vec()));
        let length = |name| if name == 4 { ":path".len() } else { "user-agent".len() };
        let bytes = |table: &VecDeque<(u8, Vec<u8>)>| -> usize {
            table.iter().map(|(name, value)| length(*name) + value.len() + 32).sum()
        };
        while bytes(&self.0) > 4096 {
            self.0.pop_back();
        }
        [&[0x40 | name, u8::try_from(value.len()).unwrap()], value].concat()
    }
}

/// Both sides must evict the same entries, or a later request would get another's path.
#[tokio::test]
async fn a_client_may_refer_to_paths_as_long_as_they_are_in_its_table() {
    let (proxy, root) = start().await;
    let mut stream = connected(&proxy, &root).await;
    let mut table = ClientTable::default();
    let mut random = 1;
    let mut referred = 0;
    for turn in 0..400 {
        let path = splitmix64(&mut random) % 60;
        let agent = splitmix64(&mut random) % 9;
        let end = if path.is_multiple_of(3) { "x" } else { "\"" };
        let target = format!("/{path}?{}{end}", "y".repeat(path as usize));
        let path = table.write(4, target.as_bytes());
        referred += u32::from(path.len() == 1);
        let agent = table.write(58, format!("probe/{agent}").as_bytes());
        let block = [&b"\x82\x87\x01\x06a.test"[..], &path, &agent].concat();
        stream.write_all(&frame(1, 5, 1 + 2 * turn, &block)).await.unwrap();
        let response = body(&mut stream).await;
        let wanted = format!("\nGET {}\n", target.replace('"', "%22"));
        assert!(response.contains(&wanted), "{turn}, {target}: {response}");
    }
    assert!((100..350).contains(&referred), "{referred} of 400 were in the table");
}

/// A route matches both the raw and the encoded form of its path.
#[tokio::test]
async fn a_non_ascii_route_matches_raw_and_encoded_paths() {
    let service = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |spec| {
        spec.path = "/käse".to_owned();
    }));
    for (path, status) in [("/käse/x", 200), ("/k%C3%A4se/x", 200), ("/kase", 404)] {
        let response = proxy.send_request("GET", path, "").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {response}");
    }
}

#[tokio::test]
#[ignore = "needs curl"]
async fn by_curl() {
    let (proxy, _) = start().await;
    let ports = [("http", proxy.http.port()), ("https", proxy.https.port())];
    for ((scheme, port), version) in
        [(ports[0], "--http1.1"), (ports[1], "--http1.1"), (ports[1], "--http2")]
    {
        let url = format!("{scheme}://a.test:{port}/series?match[]=up{{job=\"x\"}}");
        let mut command = Command::new("curl");
        command.args(["-sgk", version, "--noproxy", "*", "--max-time", "10", "--resolve"]);
        command.arg(format!("a.test:{port}:127.0.0.1")).arg(&url);
        let curl_output =
            tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        let text = String::from_utf8_lossy(&curl_output.stdout).into_owned();
        assert!(
            text.contains("\nGET /series?match[]=up{job=%22x%22}\n"),
            "{url} {version}: {} {text}",
            curl_output.status
        );
    }
}
