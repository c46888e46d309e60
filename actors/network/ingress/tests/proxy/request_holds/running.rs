//! The running requests that a call counts, and the streams that a hold leaves alone.

use super::{GET, MOMENT, call, proxy_with, send, send_held, serving, until};
use crate::support::{Proxy, read_all, read_head, scripted};
use crate::virtual_time;
use jaco_model::request_hold::SLOW_AFTER;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{advance, sleep};

/// Returns the recent and the slow requests.
fn running(proxy: &Proxy, holds: bool) -> (u32, u32) {
    let running = proxy.handle.quiesce(&call(holds));
    (running.n_recent, running.n_slow)
}

/// Starts a service that sends `head`, and then echoes.
pub(super) async fn responding(head: String) -> u16 {
    let service = scripted("127.0.0.1:0", move |mut stream| {
        let head = head.clone();
        async move {
            read_head(&mut stream).await;
            stream.write_all(head.as_bytes()).await.unwrap();
            let (mut from, mut to) = stream.split();
            let _ = tokio::io::copy(&mut from, &mut to).await;
        }
    });
    service.await.port()
}

#[test]
fn a_request_runs_from_its_release_until_the_end_of_its_response() {
    virtual_time::run(async {
        let service = scripted("127.0.0.1:0", |mut stream| async move {
            read_head(&mut stream).await;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no").await.unwrap();
            sleep(2 * SLOW_AFTER).await;
            stream.write_all(b"k").await.unwrap();
        });
        let proxy = proxy_with(serving(service.await.port()));
        assert_eq!(running(&proxy, true), (0, 0));
        let mut stream = send_held(&proxy, GET).await;
        for _ in 0..3 {
            advance(SLOW_AFTER / 2).await;
            assert_eq!(running(&proxy, true), (0, 0));
        }
        running(&proxy, false);
        read_head(&mut stream).await;
        assert_eq!(running(&proxy, true), (1, 0));
        advance(SLOW_AFTER).await;
        assert_eq!(running(&proxy, true), (0, 1));
        advance(SLOW_AFTER).await;
        assert_eq!(read_all(&mut stream).await, "ok");
        until(|| running(&proxy, true) == (0, 0)).await;
    });
}

#[test]
fn an_endless_stream_does_not_count() {
    virtual_time::run(async {
        for (kind, count) in [("text/event-stream", 0), ("application/grpc", 0), ("text/html", 1)] {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\n\r\nx");
            let proxy = proxy_with(serving(responding(head).await));
            let mut stream = send(&proxy, GET).await;
            read_head(&mut stream).await;
            assert_eq!(running(&proxy, true), (count, 0), "{kind}");
        }
    });
}

#[test]
fn an_open_websocket_goes_on_and_a_new_one_waits() {
    virtual_time::run(async {
        let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n";
        let proxy = proxy_with(serving(responding(format!("HTTP/1.1 101 Go\r\n{upgrade}")).await));
        let handshake = format!("GET / HTTP/1.1\r\nHost: a.test\r\n{upgrade}");
        let mut open = send(&proxy, &handshake).await;
        read_head(&mut open).await;
        assert_eq!(running(&proxy, true), (0, 0));
        let mut new = send_held(&proxy, &handshake).await;
        sleep(MOMENT).await;
        open.write_all(b"?").await.unwrap();
        assert_eq!(open.read_u8().await.unwrap(), b'?');
        running(&proxy, false);
        assert!(read_head(&mut new).await.starts_with("HTTP/1.1 101"));
    });
}
