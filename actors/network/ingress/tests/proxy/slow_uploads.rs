//! Timeouts of slow uploads and bidirectional streams.

use crate::support::{Proxy, TIMEOUT, certify, read_all, table};
use crate::{tls, virtual_time};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_model::Millis;
use jaco_model::spec::{RouteSpec, UpstreamProtocol};
use std::net::Ipv4Addr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// The pause between two writes of a slow client.
const PAUSE: Duration = pauses(1).std();
const PROTOCOLS: [UpstreamProtocol; 2] = [UpstreamProtocol::Http, UpstreamProtocol::H2c];

const fn pauses(count: u64) -> Millis {
    Millis(count * 150)
}

/// A body streamed from a channel.
struct Channel(mpsc::Receiver<Bytes>);

impl Body for Channel {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        self.0.poll_recv(cx).map(|data| data.map(|data| Ok(Frame::data(data))))
    }
}

/// Starts a streaming service. The semaphore gains a permit for each finished request.
///
/// `/echo` echoes each chunk, `/watch` sends periodically after the first chunk, and `/count` sends
/// the total length at the end. These respond immediately; `/late` first reads the whole body and
/// pauses.
async fn service(protocol: UpstreamProtocol) -> (u16, Arc<Semaphore>) {
    let over = Arc::new(Semaphore::new(0));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let ended = over.clone();
    tokio::spawn(async move {
        loop {
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            let ended = ended.clone();
            let service = service_fn(move |request| response(request, ended.clone()));
            if protocol == UpstreamProtocol::H2c {
                let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(builder.serve_connection(stream, service));
            } else {
                let builder = hyper::server::conn::http1::Builder::new();
                tokio::spawn(builder.serve_connection(stream, service));
            }
        }
    });
    (port, over)
}

async fn response(
    request: Request<Incoming>,
    over: Arc<Semaphore>,
) -> Result<Response<Channel>, !> {
    let (sender, receiver) = mpsc::channel(1);
    let path = request.uri().path().to_owned();
    let mut body = request.into_body();
    if path == "/late" {
        while body.frame().await.is_some() {}
        sleep(PAUSE).await;
    }
    tokio::spawn(async move {
        let mut count = 0;
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(data) = frame.into_data() else { continue };
            count += data.len();
            if path == "/echo" && sender.send(data).await.is_err() {
                break;
            }
            for _ in 0..if path == "/watch" { 10 } else { 0 } {
                sleep(PAUSE).await;
                let _ = sender.send(Bytes::from_static(b"event")).await;
            }
        }
        if path == "/count" {
            let _ = sender.send(count.to_string().into()).await;
        }
        over.add_permits(1);
    });
    Ok(Response::new(Channel(receiver)))
}

/// A request whose body is still open.
struct Duplex {
    sender: mpsc::Sender<Bytes>,
    response: Incoming,
}

impl Duplex {
    async fn begin(proxy: &Proxy, root: Option<&[u8]>, path: &str) -> Duplex {
        let (sender, receiver) = mpsc::channel(1);
        sender.send(Bytes::from_static(b"first")).await.unwrap();
        let origin = if root.is_some() { "https://a.test" } else { "" };
        let request = Request::post(format!("{origin}{path}")).header("host", "a.test");
        let request = request.body(Channel(receiver)).unwrap();
        let response = if let Some(root) = root {
            let stream = tls::connect(proxy.https, "a.test", root).await.unwrap();
            let shake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
            let (mut client, connection) = shake.unwrap();
            tokio::spawn(connection);
            client.send_request(request).await
        } else {
            let stream = TcpStream::connect(proxy.http).await.unwrap();
            let (mut client, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
            tokio::spawn(connection);
            client.send_request(request).await
        };
        let response = response.unwrap();
        assert_eq!(response.status(), 200);
        Duplex { sender, response: response.into_body() }
    }

    async fn send_bytes(&self, text: &'static str) {
        self.sender.send(Bytes::from_static(text.as_bytes())).await.unwrap();
    }

    /// Returns the next chunk or error, or `None` at the end.
    async fn receive(&mut self) -> Option<Result<Bytes, hyper::Error>> {
        let frame = timeout(TIMEOUT, self.response.frame()).await.expect("data or EOF arrives")?;
        Some(frame.map(|frame| frame.into_data().unwrap()))
    }

    async fn assert_receives(&mut self, text: &str) {
        assert_eq!(
            self.receive().await.expect("the stream stays open").expect("the stream stays open"),
            text
        );
    }
}

/// Runs a test concurrently for each pair of client and upstream protocols. HTTP/2 clients get the
/// root certificate.
async fn with_all<Fut: Future<Output = ()>>(
    log: Option<&Path>,
    adjust: impl Fn(&mut RouteSpec),
    run: impl Fn(Arc<Proxy>, Option<Vec<u8>>, Arc<Semaphore>) -> Fut,
) {
    let mut all = Vec::new();
    for protocol in PROTOCOLS {
        for is_http2 in [false, true] {
            let proxy = virtual_time::proxy(|config| {
                config.min_rate_grace = 3 * PAUSE;
                config.access_log_file = log.map(Path::to_owned);
            });
            let (port, over) = service(protocol).await;
            let mut table = table(&[LOCALHOST], port, |spec| {
                spec.target.as_mut().unwrap().protocol = protocol;
                spec.options.timeouts.read = pauses(4);
                adjust(spec);
            });
            let root = is_http2.then(|| certify(&mut table, "a.test"));
            proxy.serve(table);
            all.push(run(Arc::new(proxy), root, over));
        }
    }
    let [a, b, c, d] = <[Fut; 4]>::try_from(all).ok().unwrap();
    tokio::join!(a, b, c, d);
}

#[test]
fn the_minimum_rate_ends_when_the_response_starts() {
    virtual_time::run(async {
        let run = |proxy: Arc<Proxy>, root: Option<Vec<u8>>, _| async move {
            let mut duplex = Duplex::begin(&proxy, root.as_deref(), "/echo").await;
            duplex.assert_receives("first").await;
            for _ in 0..6 {
                sleep(PAUSE).await;
                duplex.send_bytes("line").await;
                duplex.assert_receives("line").await;
            }
            sleep(6 * PAUSE).await;
            duplex.send_bytes("last").await;
            duplex.assert_receives("last").await;
            drop(duplex.sender);
            let rest = timeout(TIMEOUT, duplex.response.collect()).await.expect("the stream ends");
            assert!(rest.expect("a clean end of stream").to_bytes().is_empty());
        };
        with_all(None, |_| {}, run).await;
    });
}

/// Covers a client that only receives after its first message, and one that receives nothing until
/// it has finished.
#[test]
fn a_stream_is_idle_only_if_neither_side_sends() {
    virtual_time::run(async {
        let idle = |spec: &mut RouteSpec| {
            spec.options.timeouts.stream_idle = pauses(4);
        };
        let watches = |proxy: Arc<Proxy>, root: Option<Vec<u8>>, _| async move {
            let mut duplex = Duplex::begin(&proxy, root.as_deref(), "/watch").await;
            for _ in 0..10 {
                duplex.assert_receives("event").await;
            }
        };
        let ships = |proxy: Arc<Proxy>, root: Option<Vec<u8>>, _| async move {
            let mut duplex = Duplex::begin(&proxy, root.as_deref(), "/count").await;
            for _ in 0..10 {
                sleep(PAUSE).await;
                duplex.send_bytes("lines").await;
            }
            drop(std::mem::replace(&mut duplex.sender, mpsc::channel(1).0));
            duplex.assert_receives("55").await;
        };
        tokio::join!(with_all(None, idle, watches), with_all(None, idle, ships));
    });
}

/// The client sees a truncated response, the service sees a disconnect, and the log has the reason.
#[test]
fn an_aborted_upload_aborts_the_response() {
    virtual_time::run(async {
        for (word, reason) in [("much more than ten", "body_limit"), ("", "client_timeout")] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("access.log");
            let limits = |spec: &mut RouteSpec| {
                spec.options.body_limit = Some(10);
                spec.options.timeouts.stream_idle = pauses(4);
            };
            let run = |proxy: Arc<Proxy>, root: Option<Vec<u8>>, over: Arc<Semaphore>| async move {
                let mut duplex = Duplex::begin(&proxy, root.as_deref(), "/echo").await;
                duplex.assert_receives("first").await;
                if !word.is_empty() {
                    duplex.send_bytes(word).await;
                }
                let end = duplex.receive().await.expect("an error instead of EOF");
                assert!(end.is_err(), "{end:?}");
                timeout(TIMEOUT, over.acquire())
                    .await
                    .expect("the service sees it")
                    .unwrap()
                    .forget();
            };
            with_all(Some(&path), limits, run).await;
            let says = format!("\"reason\":\"{reason}\"");
            let logged = async {
                while std::fs::read_to_string(&path).unwrap().matches(&says).count() < 4 {
                    sleep(PAUSE / 10).await;
                }
            };
            timeout(TIMEOUT, logged).await.expect("each is in the log");
        }
    });
}

/// Sends a body byte by byte for ten pauses, and then its end.
async fn drips(min_rate: Option<u64>) -> String {
    let proxy = virtual_time::proxy(|config| config.min_rate_grace = 3 * PAUSE);
    let service = crate::support::echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), |spec| {
        let timeouts = &mut spec.options.timeouts;
        timeouts.min_rate = min_rate.unwrap_or(timeouts.min_rate);
    }));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 20\r\nConnection: close\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    for _ in 0..20 {
        sleep(PAUSE / 2).await;
        // The proxy may have rejected the request already.
        let _ = stream.write_all(b"x").await;
    }
    read_all(&mut stream).await
}

#[test]
fn the_route_sets_the_minimum_rate() {
    virtual_time::run(async {
        let (usual, low, none) = tokio::join!(drips(None), drips(Some(5)), drips(Some(0)));
        assert!(usual.is_empty() || usual.starts_with("HTTP/1.1 408"), "{usual}");
        assert!(low.contains("body 20\n"), "{low}");
        assert!(none.contains("body 20\n"), "{none}");
    });
}

/// The response timeout starts at the end of the request body. Message streams may pause for longer
/// than other bodies.
#[test]
fn a_client_pause_does_not_trigger_the_response_timeout() {
    virtual_time::run(async {
        let kinds = [("text/plain", 8), ("application/connect+json", 4)];
        for (protocol, (kind, read)) in
            PROTOCOLS.into_iter().flat_map(|protocol| kinds.map(|kind| (protocol, kind)))
        {
            let proxy = virtual_time::proxy(|_| {});
            let (port, _) = service(protocol).await;
            proxy.serve(table(&[LOCALHOST], port, |spec| {
                spec.target.as_mut().unwrap().protocol = protocol;
                let timeouts = &mut spec.options.timeouts;
                timeouts.response = pauses(3);
                timeouts.read = pauses(read);
            }));
            let mut stream = TcpStream::connect(proxy.http).await.unwrap();
            let head = format!(
                "POST /late HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\
             Content-Type: {kind}\r\nConnection: close\r\n\r\n1\r\nx\r\n"
            );
            stream.write_all(head.as_bytes()).await.unwrap();
            sleep(5 * PAUSE).await;
            let _ = stream.write_all(b"0\r\n\r\n").await;
            let response = read_all(&mut stream).await;
            assert!(response.starts_with("HTTP/1.1 200"), "{protocol:?} {kind}: {response}");
        }
    });
}
