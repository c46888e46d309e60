//! The connections to the entry's address, which close before the address moves.

use super::running::responding;
use super::{GET, LOCALHOST, MOMENT, call, echo_port, proxy_with, send, send_held, serving, until};
use crate::support::{Proxy, read_all, read_head, scripted};
use crate::virtual_time;
use jaco_ingress_core::Table;
use jaco_model::spec::EntryAddress;
use std::net::Ipv4Addr;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep};

const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 0\r\n\r\n";

fn with_entry(ipv4: Ipv4Addr, port: u16) -> Proxy {
    proxy_with(Table { entry: Some(EntryAddress { ipv4, ipv6: None }), ..serving(port) })
}

/// Starts a service that answers after five moments, and without a body.
async fn slow_port() -> u16 {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        sleep(5 * MOMENT).await;
        stream.write_all(b"HTTP/1.1 204 Done\r\nConnection: close\r\n\r\n").await.unwrap();
    });
    service.await.port()
}

fn asks_to_close(head: &str) -> bool {
    assert!(head.starts_with("HTTP/1.1 204"), "{head}");
    head.to_lowercase().contains("connection: close")
}

#[test]
fn a_running_request_finishes_and_an_idle_connection_closes() {
    virtual_time::run(async {
        let proxy = with_entry(LOCALHOST, slow_port().await);
        let mut idle = send(&proxy, POST).await;
        assert!(!asks_to_close(&read_head(&mut idle).await));
        let mut busy = send(&proxy, POST).await;
        sleep(MOMENT).await;

        let began = Instant::now();
        proxy.handle.leave_entry(MOMENT);
        assert_eq!(read_all(&mut idle).await, "");
        assert!((MOMENT..3 * MOMENT).contains(&began.elapsed()), "{:?}", began.elapsed());
        assert!(proxy.handle.has_entry_connections());
        assert!(asks_to_close(&read_all(&mut busy).await));
        drop((idle, busy));
        until(|| !proxy.handle.has_entry_connections()).await;

        proxy.handle.return_to_entry();
        assert!(!asks_to_close(&read_head(&mut send(&proxy, POST).await).await));
    });
}

#[test]
fn a_connection_to_another_address_stays() {
    virtual_time::run(async {
        let proxy = with_entry(Ipv4Addr::new(127, 0, 0, 2), slow_port().await);
        let mut stream = send(&proxy, POST).await;
        proxy.handle.leave_entry(MOMENT);
        assert!(!asks_to_close(&read_head(&mut stream).await));
        assert!(!proxy.handle.has_entry_connections());
    });
}

#[test]
fn an_event_stream_ends_at_once() {
    virtual_time::run(async {
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\nx";
        let proxy = with_entry(LOCALHOST, responding(head.to_owned()).await);
        let mut stream = send(&proxy, GET).await;
        read_head(&mut stream).await;
        let began = Instant::now();
        proxy.handle.leave_entry(MOMENT);
        read_all(&mut stream).await;
        assert!(began.elapsed() < 2 * MOMENT, "{:?}", began.elapsed());
    });
}

#[test]
fn a_held_request_is_seen_until_its_release() {
    virtual_time::run(async {
        let proxy = with_entry(LOCALHOST, echo_port().await);
        proxy.handle.quiesce(&call(true));
        assert!(!proxy.handle.has_held_requests());
        let mut stream = send_held(&proxy, GET).await;
        assert!(proxy.handle.has_held_requests());
        proxy.handle.quiesce(&call(false));
        read_head(&mut stream).await;
        assert!(!proxy.handle.has_held_requests());
    });
}
