//! Reuse of upstream connections that the service may be closing at the same time.

use crate::support::{Proxy, TIMEOUT, read_head, scripted, table};
use crate::virtual_time;
use jaco_kit::PausedClock;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Starts a service that adds the header lines `more` and closes connections that are idle for
/// `after`. Returns its port and connection counter.
async fn closing(after: Duration, more: &'static str) -> (u16, Arc<AtomicUsize>) {
    let opened = Arc::new(AtomicUsize::new(0));
    let counter = opened.clone();
    let here = scripted("127.0.0.1:0", move |mut stream| {
        counter.fetch_add(1, Ordering::SeqCst);
        async move {
            let mut longest = TIMEOUT;
            while let Ok(Ok(1)) = timeout(longest, stream.peek(&mut [0])).await {
                let head = read_head(&mut stream).await;
                if head.starts_with("POST") && stream.read_exact(&mut [0; 2]).await.is_err() {
                    return;
                }
                longest = after;
                let response = format!("HTTP/1.1 200 OK\r\n{more}Content-Length: 2\r\n\r\nok");
                if stream.write_all(response.as_bytes()).await.is_err() {
                    return;
                }
            }
        }
    })
    .await;
    (here.port(), opened)
}

/// A client that keeps its own connection.
struct Client(TcpStream);

impl Client {
    async fn new(proxy: &Proxy) -> Client {
        Client(TcpStream::connect(proxy.http).await.unwrap())
    }

    /// Returns true if the expected response arrives.
    async fn send_request(&mut self, method: &str) -> bool {
        let body = if method == "POST" { "Content-Length: 2\r\n\r\nhi" } else { "\r\n" };
        self.exchange(&format!("{method} / HTTP/1.1\r\nHost: a.test\r\n{body}")).await
    }

    /// Returns once the proxy is done with the previous request, and has its connection back.
    async fn wait_until_released(&mut self) {
        assert!(!self.exchange("GET / HTTP/1.1\r\nHost: unknown.test\r\n\r\n").await);
    }

    async fn exchange(&mut self, request: &str) -> bool {
        self.0.write_all(request.as_bytes()).await.unwrap();
        let head = read_head(&mut self.0).await.to_lowercase();
        let length = head.split("content-length: ").nth(1).and_then(|rest| rest.lines().next());
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        timeout(TIMEOUT, self.0.read_exact(&mut body)).await.expect("a body").unwrap();
        head.starts_with("http/1.1 200")
    }
}

/// The service always closes an idle connection just as the next request arrives.
#[test]
fn a_post_takes_no_connection_that_may_be_closing() {
    virtual_time::run(async {
        let proxy = virtual_time::proxy(|_| {});
        let service = scripted("127.0.0.1:0", |mut stream| async move {
            let mut last = Instant::now();
            while read_head(&mut stream).await.ends_with("\r\n\r\n") {
                if last.elapsed() >= Duration::from_millis(100) {
                    return;
                }
                stream.read_exact(&mut [0; 2]).await.unwrap();
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
                last = Instant::now();
            }
        })
        .await;
        proxy.serve(table(&[LOCALHOST], service.port(), |_| {}));
        let mut client = Client::new(&proxy).await;
        for _ in 0..5 {
            assert!(client.send_request("POST").await);
            sleep(Duration::from_millis(120)).await;
        }
    });
}

/// Safe requests reuse any connection; others reuse only one that was just released.
#[tokio::test]
async fn connection_reuse_depends_on_the_method() {
    let time = PausedClock::at_zero();
    let proxy = Proxy::start(|config| config.clock = time.clock());
    let (port, opened) = closing(TIMEOUT, "").await;
    proxy.serve(table(&[LOCALHOST], port, |_| {}));
    let mut client = Client::new(&proxy).await;
    // Method, idle milliseconds before each of 50 requests, and the connections opened so far.
    for (method, idle_ms, wanted) in [("GET", 200, 1), ("POST", 20, 1), ("POST", 21, 51)] {
        for _ in 0..50 {
            client.wait_until_released().await;
            time.advance(Duration::from_millis(idle_ms));
            assert!(client.send_request(method).await);
        }
        assert_eq!(opened.load(Ordering::SeqCst), wanted, "{method} after {idle_ms} ms");
    }
}

/// The pool honours the `Keep-Alive` timeout.
#[tokio::test]
async fn the_upstream_keep_alive_timeout_is_honoured() {
    for (says, wanted) in [("1", 3), ("2", 1)] {
        let time = PausedClock::at_zero();
        let proxy = Proxy::start(|config| config.clock = time.clock());
        let more = format!("Connection: keep-alive\r\nKeep-Alive: timeout={says}, max=9\r\n");
        let (port, opened) = closing(TIMEOUT, more.leak()).await;
        proxy.serve(table(&[LOCALHOST], port, |_| {}));
        let mut client = Client::new(&proxy).await;
        for _ in 0..3 {
            assert!(client.send_request("GET").await);
            client.wait_until_released().await;
            time.advance(Duration::from_millis(600));
        }
        assert_eq!(opened.load(Ordering::SeqCst), wanted, "{says}");
    }
}

/// Counts the failed POSTs of clients that pause for about `after`, the idle timeout of their
/// services. Six clients share each service.
async fn regular(after: Duration, services: usize, rounds: u32) -> usize {
    let mut clients = JoinSet::new();
    for _ in 0..services {
        let proxy = Arc::new(virtual_time::proxy(|_| {}));
        let (port, _) = closing(after, "").await;
        proxy.serve(table(&[LOCALHOST], port, |_| {}));
        for number in 0..6 {
            let proxy = proxy.clone();
            clients.spawn(async move {
                let mut client = Client::new(&proxy).await;
                let mut failed = 0;
                for round in 0..rounds {
                    failed += usize::from(!client.send_request("POST").await);
                    // Jitter of ±2 ms.
                    let shift =
                        Duration::from_micros(u64::from((number * 7 + round * 13) % 40) * 100);
                    sleep(after + shift - Duration::from_millis(2)).await;
                }
                failed
            });
        }
    }
    clients.join_all().await.into_iter().sum()
}

/// Counts the failures of 60 clients that POST all at once, each time just before the service closes
/// their connections.
async fn bursts(after: Duration, rounds: u32) -> usize {
    let proxy = Arc::new(virtual_time::proxy(|_| {}));
    let (port, _) = closing(after, "").await;
    proxy.serve(table(&[LOCALHOST], port, |_| {}));
    let mut clients = JoinSet::new();
    let began = Instant::now();
    for number in 0..60 {
        let proxy = proxy.clone();
        clients.spawn(async move {
            let mut client = Client::new(&proxy).await;
            let mut failed = 0;
            for round in 0..rounds {
                let early = Duration::from_micros(number * 50);
                sleep_until(began + (after - early) * round).await;
                failed += usize::from(!client.send_request("POST").await);
            }
            failed
        });
    }
    clients.join_all().await.into_iter().sum()
}

#[test]
fn no_post_is_lost_to_services_that_close_idle_connections() {
    virtual_time::run(async {
        let short = Duration::from_millis(100);
        let (regular, bursts) = tokio::join!(regular(short, 4, 50), bursts(5 * short, 10));
        assert_eq!((regular, bursts), (0, 0), "failures of 1,200 and of 600");
    });
}
