//! HTTP/2 frame floods: the client gets a GOAWAY, memory stays bounded, and other clients are
//! served.

use crate::support::{Proxy, TIMEOUT, certify, echo, read_all, scripted, table};
use crate::tls;
use jaco_kit::PausedClock;
use std::net::Ipv4Addr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A GET of `/` at a.test over https, from the static table of HPACK (RFC 7541, A).
const GET: &[u8] = b"\x82\x87\x84\x01\x06a.test";
const GOAWAY: u8 = 7;
/// `ENHANCE_YOUR_CALM`.
const ENHANCE_YOUR_CALM: u32 = 0xb;
/// Exceeds every frame limit.
const MANY: u32 = 20_000;

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A request without `END_STREAM`.
fn request(stream: u32) -> Vec<u8> {
    frame(1, 4, stream, GET)
}

/// Reads the type and payload of the next frame, or `None` at EOF.
pub(crate) async fn next(responses: &mut (impl AsyncReadExt + Unpin)) -> Option<(u8, Vec<u8>)> {
    let mut head = [0; 9];
    responses.read_exact(&mut head).await.ok()?;
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
    let mut payload = vec![0; length as usize];
    responses.read_exact(&mut payload).await.ok()?;
    Some((head[3], payload))
}

fn code(goaway: &[u8]) -> u32 {
    u32::from_be_bytes(goaway[4..8].try_into().unwrap())
}

/// Reads until EOF and returns the error code of the GOAWAY.
async fn read_goaway_code(mut responses: impl AsyncReadExt + Unpin) -> Option<u32> {
    let mut last = None;
    while let Some((kind, payload)) = next(&mut responses).await {
        if kind == GOAWAY {
            last = Some(code(&payload));
        }
    }
    last
}

/// Sends `begin`, then floods until the connection closes. Returns the GOAWAY code.
async fn flood(
    stream: TlsStream<TcpStream>,
    begin: &[u8],
    each: impl Fn(u32) -> Vec<u8>,
) -> Option<u32> {
    let (responses, mut to) = tokio::io::split(stream);
    let begin = [PREFACE, &frame(4, 0, 0, &[]), begin].concat();
    let sending = async {
        to.write_all(&begin).await?;
        for count in 0..MANY {
            to.write_all(&each(count)).await?;
        }
        to.flush().await
    };
    let both = async { tokio::join!(sending, read_goaway_code(responses)).1 };
    tokio::time::timeout(TIMEOUT, both).await.expect("the flood ends")
}

/// Returns the resident memory of this process, which includes the proxy, in KiB.
fn resident() -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// The component that detects the flood: our guard, or the parser if its own limit is lower.
#[derive(PartialEq)]
enum DetectedBy {
    Counters,
    Parser,
}

async fn floods(by: DetectedBy, begin: Vec<u8>, each: fn(u32) -> Vec<u8>) {
    let service = echo("127.0.0.1:0").await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let root = certify(&mut table, "a.test");
    let proxy = Proxy::serving(table);
    let open = || async { tls::connect(proxy.https, "a.test", &root).await.unwrap() };
    let mut honest = tls::client(open().await).await;
    let before = resident();
    for _ in 0..5 {
        assert_eq!(flood(open().await, &begin, each).await, Some(ENHANCE_YOUR_CALM));
        let response = honest.send_request(tls::get("https://a.test/")).await.unwrap();
        assert_eq!(response.status(), 200, "the other client is served");
    }
    assert!(by == DetectedBy::Parser || proxy.handle.counts().floods == 5);
    let grown = resident().saturating_sub(before);
    assert!(grown < 48 * 1024, "{grown} kB more than before");
}

#[tokio::test]
async fn requests_that_are_reset_at_once() {
    floods(DetectedBy::Parser, Vec::new(), |count| {
        let stream = 2 * count + 1;
        [request(stream), frame(3, 0, stream, &8_u32.to_be_bytes())].concat()
    })
    .await;
}

#[tokio::test]
async fn headers_that_never_end() {
    let begin = frame(1, 0, 1, GET);
    // The parser's own limit is lower, so it would be first if the frames arrived one by one.
    floods(DetectedBy::Counters, begin, |_| frame(9, 0, 1, b"\x00\x01a\x01b").repeat(32)).await;
}

#[tokio::test]
async fn settings() {
    floods(DetectedBy::Counters, Vec::new(), |_| frame(4, 0, 0, &[0, 4, 0, 1, 0, 0])).await;
}

#[tokio::test]
async fn pings() {
    floods(DetectedBy::Counters, Vec::new(), |_| frame(6, 0, 0, &[0; 8])).await;
}

#[tokio::test]
async fn empty_data_frames() {
    floods(DetectedBy::Parser, request(1), |_| frame(0, 0, 1, &[])).await;
}

#[tokio::test]
async fn window_updates() {
    floods(DetectedBy::Counters, request(1), |_| frame(8, 0, 0, &1_u32.to_be_bytes())).await;
}

/// The parser does not count resets of requests that it has already delivered.
#[tokio::test]
async fn requests_that_are_reset_while_they_run() {
    // The guard counts within a window of time, so a slow client would get further.
    let proxy = Proxy::start(|config| config.clock = PausedClock::at_zero().clock());
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_all(&mut stream).await;
    })
    .await;
    let mut table = table(&[LOCALHOST], service.port(), |_| {});
    let root = certify(&mut table, "a.test");
    proxy.serve(table);
    let stream = tls::connect(proxy.https, "a.test", &root).await.unwrap();
    let (mut responses, mut to) = tokio::io::split(stream);
    to.write_all(&[PREFACE, &frame(4, 0, 0, &[])].concat()).await.unwrap();
    let mut stream = 1;
    let mut last = None;
    while last.is_none() {
        let streams = || (stream..stream + 20).step_by(2);
        let mut bytes: Vec<u8> = streams().flat_map(|id| frame(1, 5, id, GET)).collect();
        bytes.extend(frame(6, 0, 0, &[0; 8]));
        to.write_all(&bytes).await.unwrap();
        // The PING acknowledgement shows that the proxy has read the requests.
        loop {
            match tokio::time::timeout(TIMEOUT, next(&mut responses)).await.unwrap() {
                Some((6, _)) => break,
                Some((GOAWAY, payload)) => {
                    last = Some(code(&payload));
                    break;
                }
                Some(_) => {}
                None => panic!("closed without a GOAWAY"),
            }
        }
        let resets: Vec<u8> =
            streams().flat_map(|id| frame(3, 0, id, &8_u32.to_be_bytes())).collect();
        // The connection may be closed already.
        let _ = to.write_all(&resets).await;
        stream += 20;
    }
    assert_eq!(last, Some(ENHANCE_YOUR_CALM));
    assert_eq!(proxy.handle.counts().floods, 1);
    assert!((2_000..=2_100).contains(&stream), "1,000 resets are let through: {stream}");
}
