//! A request that an HTTP/2 replica reports as unprocessed (RFC 9113, 8.7) is retried whatever its
//! method.

use crate::support::{Proxy, TIMEOUT, read_all, table};
use jaco_model::spec::UpstreamProtocol;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
const HEADERS: u8 = 1;
/// A GOAWAY with last stream id 0 and `NO_ERROR`.
const GO_AWAY: &[u8] = &[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behaviour {
    Answers,
    Resets(h2::Reason),
    GoesAway,
    /// Closes the connection without a GOAWAY.
    Dies,
    /// Like `Dies`, after a delay.
    DiesLate,
}

/// Starts a replica with this behaviour. Returns its port and request counter.
async fn replica(address: &str, behaviour: Behaviour) -> (u16, Arc<AtomicUsize>) {
    let listener = TcpListener::bind(address).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let seen = Arc::new(AtomicUsize::new(0));
    let counter = seen.clone();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let counter = counter.clone();
            tokio::spawn(async move {
                match behaviour {
                    Behaviour::Answers | Behaviour::Resets(_) => {
                        serve_http2(stream, behaviour, counter).await
                    }
                    Behaviour::GoesAway | Behaviour::Dies | Behaviour::DiesLate => {
                        close_at_first_request(stream, behaviour, counter).await
                    }
                }
            });
        }
    });
    (port, seen)
}

async fn serve_http2(stream: TcpStream, behaviour: Behaviour, seen: Arc<AtomicUsize>) {
    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
    while let Some(Ok((mut request, mut response))) = connection.accept().await {
        seen.fetch_add(1, Ordering::SeqCst);
        if let Behaviour::Resets(reason) = behaviour {
            response.send_reset(reason);
            continue;
        }
        tokio::spawn(async move {
            let mut length = 0;
            while let Some(Ok(data)) = request.body_mut().data().await {
                length += data.len();
                let _ = request.body_mut().flow_control().release_capacity(data.len());
            }
            let sent = format!("{} {length}", request.method());
            let head = hyper::Response::builder().header("content-length", sent.len());
            let mut body = response.send_response(head.body(()).unwrap(), false).unwrap();
            body.send_data(sent.into(), true).unwrap();
        });
    }
}

/// Ends the connection at the first request.
async fn close_at_first_request(
    mut stream: TcpStream,
    behaviour: Behaviour,
    seen: Arc<AtomicUsize>,
) {
    stream.read_exact(&mut [0; 24]).await.unwrap();
    stream.write_all(SETTINGS).await.unwrap();
    loop {
        let mut head = [0; 9];
        if stream.read_exact(&mut head).await.is_err() {
            return;
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        stream.read_exact(&mut vec![0; length as usize]).await.unwrap();
        if head[3] == HEADERS {
            break;
        }
    }
    seen.fetch_add(1, Ordering::SeqCst);
    if behaviour == Behaviour::DiesLate {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    if behaviour == Behaviour::GoesAway {
        stream.write_all(GO_AWAY).await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
}

/// Sends `count` requests to one bad and one good replica, passing the good replica's counter to
/// each. Returns the request counts and the responses.
async fn responses(
    bad: Behaviour,
    count: usize,
    send_request: impl AsyncFn(&Proxy, &AtomicUsize) -> String,
) -> (usize, usize, Vec<String>) {
    let (port, refused) = replica("127.0.0.1:0", bad).await;
    let (_, served) = replica(&format!("{OTHER}:{port}"), Behaviour::Answers).await;
    let proxy = Proxy::serving(table(&[LOCALHOST, OTHER], port, |spec| {
        spec.target.as_mut().unwrap().protocol = UpstreamProtocol::H2c;
    }));
    let mut all = Vec::new();
    while all.len() < count || refused.load(Ordering::SeqCst) == 0 {
        all.push(send_request(&proxy, &served).await);
        assert!(all.len() < 1_000, "the bad one is never chosen");
    }
    (refused.load(Ordering::SeqCst), served.load(Ordering::SeqCst), all)
}

#[tokio::test]
async fn a_refused_stream_is_retried_on_another_replica() {
    for behaviour in [Behaviour::Resets(h2::Reason::REFUSED_STREAM), Behaviour::GoesAway] {
        for method in ["GET", "POST", "DELETE"] {
            let send_request =
                async |proxy: &Proxy, _: &AtomicUsize| proxy.send_request(method, "/", "").await;
            let (_, served, all) = responses(behaviour, 20, send_request).await;
            assert_eq!(served, all.len(), "{behaviour:?} {method}");
            let is_good = |response: &String| response.ends_with(&format!("\r\n{method} 0"));
            assert!(all.iter().all(is_good), "{behaviour:?} {method}: {all:?}");
        }
    }
}

/// A body that has not arrived yet reaches the next replica intact.
#[tokio::test]
async fn an_unread_body_is_sent_with_the_retry() {
    let send_request = async |proxy: &Proxy, served: &AtomicUsize| {
        let before = served.load(Ordering::SeqCst);
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        let head =
            "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 5\r\nConnection: close\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        let waiting = async {
            while served.load(Ordering::SeqCst) == before {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, waiting).await.expect("the good replica gets the request");
        stream.write_all(b"hello").await.unwrap();
        read_all(&mut stream).await
    };
    for behaviour in [Behaviour::Resets(h2::Reason::REFUSED_STREAM), Behaviour::GoesAway] {
        let (_, _, all) = responses(behaviour, 4, send_request).await;
        let is_whole = |response: &String| response.ends_with("\r\nPOST 5");
        assert!(all.iter().all(is_whole), "{behaviour:?}: {all:?}");
    }
}

/// After any other failure the request may have been processed.
#[tokio::test]
async fn a_possibly_processed_request_is_not_retried() {
    for behaviour in [Behaviour::Resets(h2::Reason::INTERNAL_ERROR), Behaviour::Dies] {
        let send_request =
            async |proxy: &Proxy, _: &AtomicUsize| proxy.send_request("POST", "/", "").await;
        let (refused, served, all) = responses(behaviour, 20, send_request).await;
        let lost = all.iter().filter(|response| response.starts_with("HTTP/1.1 502")).count();
        assert_eq!((lost, served), (refused, all.len() - refused), "{behaviour:?}");
        let send_request =
            async |proxy: &Proxy, _: &AtomicUsize| proxy.send_request("GET", "/", "").await;
        let (_, served, all) = responses(behaviour, 1, send_request).await;
        assert_eq!(served, all.len(), "{behaviour:?}: a GET is safe to retry");
    }
}

/// After the continue timeout the body is released, so the replica may have processed the request.
#[tokio::test]
async fn a_request_with_a_released_body_is_not_retried() {
    let proxy = Proxy::start(|config| config.continue_timeout = Duration::from_millis(100));
    let (port, seen) = replica("127.0.0.1:0", Behaviour::DiesLate).await;
    proxy.serve(table(&[LOCALHOST], port, |spec| {
        spec.target.as_mut().unwrap().protocol = UpstreamProtocol::H2c;
    }));
    let response =
        proxy.send_request("POST", "/", "Expect: 100-continue\r\nContent-Length: 5\r\n").await;
    let rest = response.strip_prefix("HTTP/1.1 100 Continue\r\n\r\n");
    assert!(rest.is_some_and(|rest| rest.starts_with("HTTP/1.1 502")), "{response}");
    assert_eq!(seen.load(Ordering::SeqCst), 1);
}

/// Retries are limited even if all replicas refuse.
#[tokio::test]
async fn a_request_is_retried_at_most_twice() {
    let (port, seen) = replica("127.0.0.1:0", Behaviour::Resets(h2::Reason::REFUSED_STREAM)).await;
    let proxy = Proxy::serving(table(&[LOCALHOST], port, |spec| {
        spec.target.as_mut().unwrap().protocol = UpstreamProtocol::H2c;
    }));
    for turn in 1..=2 {
        let asking = proxy.send_request("POST", "/", "");
        let response = tokio::time::timeout(TIMEOUT, asking).await.expect("a response");
        assert!(response.starts_with("HTTP/1.1 502"), "{response}");
        assert_eq!(seen.load(Ordering::SeqCst), 3 * turn);
    }
}
