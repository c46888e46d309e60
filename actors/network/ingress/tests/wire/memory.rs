//! Memory use under idle, non-reading and endlessly sending clients and services. A well-behaved
//! client must be served meanwhile.

use crate::child::Process;
use crate::differential::{exchange, request};
use crate::h2::wire::{
    CONTINUATION, DATA, END_HEADERS, HEADERS, PING, RST_STREAM, RawClient, SETTINGS, WINDOW_UPDATE,
    connect, fields, frame, get, post,
};
use crate::support::TIMEOUT;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Maximum memory growth of the proxy in KiB.
const MOST: u64 = 64 * 1024;
/// Connections that send or receive without end.
const GREEDY: usize = 64;

/// Bytes that the service received and sent.
#[derive(Debug, Default)]
struct Transferred {
    taken: AtomicU64,
    given: AtomicU64,
}

/// Starts a service that streams forever at `/endless`, never reads uploads to `/deaf`, and
/// otherwise responds briefly.
async fn service() -> (SocketAddr, Arc<Transferred>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let here = listener.local_addr().unwrap();
    let moved = Arc::new(Transferred::default());
    let counted = moved.clone();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve_connection(stream, counted.clone()));
        }
    });
    (here, moved)
}

async fn serve_connection(mut stream: TcpStream, moved: Arc<Transferred>) {
    loop {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            match stream.read_u8().await {
                Ok(byte) => head.push(byte),
                Err(_) => return,
            }
        }
        let head = String::from_utf8_lossy(&head).into_owned();
        if head.contains("/endless") {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 104857600\r\n\r\n").await;
            let part = vec![b'x'; 16 * 1024];
            while let Ok(count) = stream.write(&part).await {
                moved.given.fetch_add(count as u64, Ordering::Relaxed);
            }
            return;
        }
        if head.contains("/deaf") {
            moved.taken.fetch_add(1, Ordering::Relaxed);
            return std::future::pending().await;
        }
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        if stream.write_all(response).await.is_err() {
            return;
        }
    }
}

struct Fixture {
    process: Process,
    moved: Arc<Transferred>,
    before: u64,
}

impl Fixture {
    async fn start() -> Fixture {
        let (address, moved) = service().await;
        let process = Process::start(address).await;
        let mut fixture = Fixture { process, moved, before: 0 };
        // Warm up, so that one-time allocations are not measured.
        fixture.assert_serves().await;
        let mut wire = RawClient::begun(fixture.process.https, &fixture.process.root, &[]).await;
        wire.send(&get(1)).await;
        wire.until(|frame| frame.kind == HEADERS).await.expect("a response");
        fixture.before = fixture.process.resident();
        fixture.process.forget_peak();
        fixture
    }

    /// Asserts that a well-behaved client is served.
    async fn assert_serves(&self) {
        let asked = request("x", "Connection: close\r\n");
        let responses = exchange(self.process.http, asked.as_bytes(), usize::MAX).await;
        assert_eq!(responses.all.len(), 1, "{responses:?}");
        assert_eq!(responses.all[0].text(), "ok");
    }

    /// Waits until the byte count stops changing.
    async fn wait_until_stable(&self, count: impl Fn() -> u64) -> u64 {
        let mut last = u64::MAX;
        for _ in 0..TIMEOUT.as_millis() / 500 {
            let now = count();
            if now == last {
                return now;
            }
            last = now;
            self.assert_serves().await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        panic!("the byte count keeps changing: {last}");
    }

    fn costs(&self, what: &str) -> u64 {
        let cost = self.process.peak().saturating_sub(self.before);
        eprintln!("{what}: {cost} KiB over {} KiB", self.before);
        assert!(cost < MOST, "{what}: {cost} KiB over {} KiB", self.before);
        cost
    }
}

/// Connects from one of many addresses, to stay below the per-client limits.
async fn connect_from_many_ips(to: SocketAddr, at: usize) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    let last = u8::try_from(1 + at / 32 % 250).unwrap();
    socket.bind(SocketAddr::from(([127, 0, 3, last], 0))).unwrap();
    socket.connect(to).await.unwrap()
}

/// Returns the number of file descriptors that a test can safely use.
fn many() -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let soft: usize = line.split_whitespace().nth(3).unwrap().parse().unwrap_or(1024);
    (soft / 2).min(2000)
}

#[tokio::test]
async fn thousands_of_idle_connections() {
    let fixture = Fixture::start().await;
    let mut open = Vec::new();
    for at in 0..many() {
        let mut stream = connect_from_many_ips(fixture.process.http, at).await;
        // A third each sends a complete request, a partial request and nothing.
        let text = match at % 3 {
            0 => request("x", ""),
            1 => "GET /half HTTP/1.1\r\nHost: a.te".to_owned(),
            _ => String::new(),
        };
        stream.write_all(text.as_bytes()).await.unwrap();
        open.push(stream);
        if at % 500 == 0 {
            fixture.assert_serves().await;
        }
    }
    for stream in open.iter_mut().step_by(3) {
        let reading = stream.read_u8();
        tokio::time::timeout(TIMEOUT, reading).await.expect("a response").unwrap();
    }
    fixture.assert_serves().await;
    let cost = fixture.costs(&format!("{} silent connections", open.len()));
    let each = cost * 1024 / open.len() as u64;
    eprintln!("{each} bytes each");
}

#[tokio::test]
async fn parked_connections() {
    let fixture = Fixture::start().await;
    let before = fixture.process.anonymous();
    let mut open = Vec::new();
    for at in 0..many() {
        let mut stream = connect_from_many_ips(fixture.process.http, at).await;
        stream.write_all(request("x", "").as_bytes()).await.unwrap();
        tokio::time::timeout(TIMEOUT, stream.read_u8()).await.expect("a response").unwrap();
        open.push(stream);
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    let each = (fixture.process.anonymous() - before) * 1024 / open.len() as u64;
    eprintln!("{each} bytes for each of {} connections that asked once", open.len());
    // Without parking it would be 15 KiB, even in a release build.
    assert!(each < 12 * 1024, "{each} bytes each");
}

#[tokio::test]
async fn headers_that_never_end() {
    let fixture = Fixture::start().await;
    let mut open = Vec::new();
    let head = format!("GET / HTTP/1.1\r\nHost: a.test\r\nX: {}", "x".repeat(30_000));
    for at in 0..500 {
        let mut stream = connect_from_many_ips(fixture.process.http, at).await;
        stream.write_all(head.as_bytes()).await.unwrap();
        open.push(stream);
    }
    fixture.assert_serves().await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    fixture.costs("500 headers of 30 kB without end");
}

#[tokio::test]
async fn unread_downloads() {
    let fixture = Fixture::start().await;
    let send_request = "GET /endless HTTP/1.1\r\nHost: a.test\r\n\r\n";
    let mut open = Vec::new();
    for _ in 0..GREEDY {
        let mut stream = TcpStream::connect(fixture.process.http).await.unwrap();
        stream.write_all(send_request.as_bytes()).await.unwrap();
        open.push(stream);
    }
    let given = fixture.wait_until_stable(|| fixture.moved.given.load(Ordering::Relaxed)).await;
    fixture.assert_serves().await;
    let each = given / GREEDY as u64;
    let cost = fixture.costs(&format!("{GREEDY} unread downloads, {each} bytes taken each"));
    // The total includes the kernel's socket buffers on both sides.
    assert!(each < 32 << 20, "{each} bytes of 100 MiB were taken from the service");
    assert!(cost < GREEDY as u64 * 512, "{cost} KiB for {GREEDY} streams");
}

#[tokio::test]
async fn unread_streams() {
    let fixture = Fixture::start().await;
    // Maximum windows, so that only the connection's buffers apply backpressure.
    let window = [&[0, 4][..], &0x7fff_ffff_u32.to_be_bytes()].concat();
    let mut wire = RawClient::begun(fixture.process.https, &fixture.process.root, &window).await;
    wire.send(&frame(WINDOW_UPDATE, 0, 0, &0x7ffe_0000_u32.to_be_bytes())).await;
    for stream in 0..100 {
        let block = fields("GET", "/endless", &[]);
        wire.send(&frame(HEADERS, 5, 2 * stream + 1, &block)).await;
    }
    fixture.wait_until_stable(|| fixture.moved.given.load(Ordering::Relaxed)).await;
    fixture.assert_serves().await;
    fixture.costs("100 unread streams on one connection");
}

#[tokio::test]
async fn unread_uploads() {
    let fixture = Fixture::start().await;
    let sent = Arc::new(AtomicU64::new(0));
    let mut sending = JoinSet::new();
    for _ in 0..GREEDY {
        let sent = sent.clone();
        let to = fixture.process.http;
        sending.spawn(async move {
            let mut stream = TcpStream::connect(to).await.unwrap();
            let head = "POST /deaf HTTP/1.1\r\nHost: a.test\r\nContent-Length: 104857600\r\n\r\n";
            stream.write_all(head.as_bytes()).await.unwrap();
            let part = vec![b'x'; 16 * 1024];
            while let Ok(count) = stream.write(&part).await {
                sent.fetch_add(count as u64, Ordering::Relaxed);
            }
        });
    }
    let sent = fixture.wait_until_stable(|| sent.load(Ordering::Relaxed)).await;
    fixture.assert_serves().await;
    let each = sent / GREEDY as u64;
    let cost = fixture.costs(&format!("{GREEDY} unread uploads, {each} bytes sent each"));
    assert!(each < 32 << 20, "{each} bytes of 100 MiB were taken from the client");
    assert!(cost < GREEDY as u64 * 512, "{cost} KiB for {GREEDY} streams");
    sending.abort_all();
}

/// Sends frames without reading, until all are sent or the proxy stops accepting them.
async fn flood(fixture: &Fixture, what: &str, begin: Vec<u8>, each: impl Fn(u32) -> Vec<u8>) {
    let mut wires = Vec::new();
    for _ in 0..4 {
        let mut wire = RawClient::begun(fixture.process.https, &fixture.process.root, &[]).await;
        wire.send(&begin).await;
        for round in 0..100_u32 {
            let part: Vec<u8> = (0..200).flat_map(|at| each(round * 200 + at)).collect();
            // The write may block, because the client never reads.
            let sending = tokio::time::timeout(Duration::from_secs(1), wire.send(&part));
            if sending.await != Ok(true) {
                break;
            }
        }
        wires.push(wire);
    }
    fixture.assert_serves().await;
    fixture.costs(what);
}

#[tokio::test]
async fn floods_of_frames() {
    let fixture = Fixture::start().await;
    let id = |at: u32| 2 * at + 1;
    let cancel = |at| frame(RST_STREAM, 0, id(at), &[0, 0, 0, 8]);
    flood(&fixture, "rapid reset", Vec::new(), |at| [get(id(at)), cancel(at)].concat()).await;
    flood(&fixture, "resets of uploads", Vec::new(), |at| [post(id(at)), cancel(at)].concat())
        .await;
    flood(&fixture, "settings", Vec::new(), |_| frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1])).await;
    flood(&fixture, "pings", Vec::new(), |_| frame(PING, 0, 0, &[0; 8])).await;
    let begun = frame(HEADERS, 1, 1, &fields("GET", "/", &[]));
    let more = fields("GET", "/", &[]);
    flood(&fixture, "continuations", begun, |_| frame(CONTINUATION, 0, 1, &more)).await;
    flood(&fixture, "empty bodies", post(1), |_| frame(DATA, 0, 1, &[])).await;
    let send_request =
        |at| frame(HEADERS, END_HEADERS | 1, id(at), &fields("GET", "/endless", &[]));
    flood(&fixture, "requests", Vec::new(), send_request).await;
}

#[tokio::test]
async fn handshakes_that_never_end() {
    let fixture = Fixture::start().await;
    let mut open = Vec::new();
    // A truncated ClientHello that announces 16 KiB.
    let hello = [&[22, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc, 3, 3][..], &[0; 8000]].concat();
    for at in 0..500 {
        let mut stream = connect_from_many_ips(fixture.process.https, at).await;
        let _ = stream.write_all(&hello).await;
        open.push(stream);
    }
    fixture.assert_serves().await;
    connect(fixture.process.https, &fixture.process.root, "h2")
        .await
        .expect("other handshakes succeed");
    fixture.costs("500 handshakes without end");
}
