//! Probes and the counts of visits agree with what a visitor gets.

use crate::support::{Proxy, read_all, read_head, scripted, table};
use jaco_ingress_core::Table;
use jaco_ingress_core::route_watch::{Probe, ProbeMode, RouteWatch, Visits, WHOLE_SERVER};
use jaco_kit_core::Mono;
use jaco_model::Millis;
use jaco_model::entity::RouteCause;
use std::net::Ipv4Addr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

fn first_probe(table: &Table) -> Probe {
    let mut watch = RouteWatch::default();
    watch.round(Mono(0), table, |_| Visits::default());
    watch.round(Mono(60_000), table, |_| Visits::default()).pop().unwrap()
}

async fn assert_outcome(port: u16, status: &str, expected: Result<(), RouteCause>) {
    let table = table(&[Ipv4Addr::LOCALHOST], port, |route| {
        if expected == Err(RouteCause::Timeout) {
            route.options.timeouts.response = Millis(50);
        }
    });
    let proxy = Proxy::serving(table.clone());
    let watcher = proxy.handle.route_watcher();
    assert_eq!(watcher.send(&first_probe(&table)).await, expected);
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
    let route = table.route("a.test", "").unwrap();
    let visits = watcher.take_visits(route);
    assert_eq!(visits.are_served(), expected.is_ok(), "{visits:?}");
    assert_eq!(visits.prevailing_failure().is_some(), expected.is_err(), "{visits:?}");
    let again = watcher.take_visits(route);
    assert!(!again.are_served() && again.prevailing_failure().is_none(), "{again:?}");
}

#[tokio::test]
async fn only_the_errors_of_the_proxy_itself_are_failures() {
    for (reply, status, expected) in [
        ("HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n", "500", Ok(())),
        ("HTTP/1.1 503 Busy\r\nContent-Length: 0\r\n\r\n", "503", Ok(())),
        ("", "502", Err(RouteCause::Closed)),
        ("-ERR unknown command\r\n\r\n", "502", Err(RouteCause::Protocol)),
    ] {
        let service = scripted("127.0.0.1:0", move |mut stream| async move {
            read_head(&mut stream).await;
            let _ = stream.write_all(reply.as_bytes()).await;
        });
        assert_outcome(service.await.port(), status, expected).await;
    }
}

#[tokio::test]
async fn a_closed_port_and_a_program_that_hangs_are_told_apart() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    assert_outcome(closed.local_addr().unwrap().port(), "502", Err(RouteCause::Refused)).await;
    let hanging = scripted("127.0.0.1:0", |mut stream| async move {
        read_all(&mut stream).await;
    });
    assert_outcome(hanging.await.port(), "504", Err(RouteCause::Timeout)).await;
}

#[tokio::test]
async fn a_grpc_server_behind_a_plain_route_passes_its_probe() {
    let service = scripted("127.0.0.1:0", |stream| async move {
        let Ok(mut connection) = h2::server::handshake(stream).await else { return };
        while let Some(Ok((_request, mut respond))) = connection.accept().await {
            respond.send_response(hyper::Response::new(()), true).unwrap();
        }
    });
    let table = table(&[Ipv4Addr::LOCALHOST], service.await.port(), |_| {});
    let proxy = Proxy::start(|_| {});
    let mut probe = first_probe(&table);
    for path in [probe.path, Some(WHOLE_SERVER)] {
        probe.path = path;
        assert_eq!(proxy.handle.route_watcher().send(&probe).await, Ok(()), "{path:?}");
    }
}

#[tokio::test]
async fn a_server_that_drops_unknown_paths_passes_its_probe() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        if read_head(&mut stream).await.starts_with("OPTIONS * HTTP/1.1\r\n") {
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        }
    });
    let table = table(&[Ipv4Addr::LOCALHOST], service.await.port(), |_| {});
    let proxy = Proxy::start(|_| {});
    assert_eq!(proxy.handle.route_watcher().send(&first_probe(&table)).await, Ok(()));
}

#[tokio::test]
async fn a_probe_without_a_request_sends_no_byte() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut table = table(&[Ipv4Addr::LOCALHOST], listener.local_addr().unwrap().port(), |_| {});
    table.probe_mode = ProbeMode::Connections;
    let proxy = Proxy::start(|_| {});
    assert_eq!(proxy.handle.route_watcher().send(&first_probe(&table)).await, Ok(()));
    let (mut stream, _) = listener.accept().await.unwrap();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
}
