//! The limits of the queue, and the release of many requests at once.

use super::{
    GET, LOCALHOST, MOMENT, awaiting, counts, echo_port, expect_status, proxy_with, send,
    send_held, serving, until, without_database, without_replica,
};
use crate::forward_auth::{add, compiled, route};
use crate::support::{read_all, read_head, scripted, table};
use crate::tls::client;
use crate::virtual_time;
use http_body_util::Full;
use hyper::Request;
use jaco_ingress_core::{Service, Table};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::sleep;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

/// Adds a service that serves the path of its name.
fn add_service(table: &mut Table, name: &str, port: u16) {
    let (_, web) = serving(port).services.pop_first().unwrap();
    let service = Service { name: name.into(), ..Service::clone(&web) };
    table.services.insert(("shop".into(), name.into()), Arc::new(service));
    add(table, compiled("shop", &route(&format!("/{name}"), name, port)));
}

#[test]
fn a_flood_leaves_connections_and_places_to_the_other_services() {
    virtual_time::run(async {
        let port = echo_port().await;
        let proxy = virtual_time::proxy(|config| config.connections.node = 16);
        let mut table = without_replica();
        add_service(&mut table, "blog", port);
        add_service(&mut table, "wiki", port);
        proxy.serve(awaiting(table.clone(), "wiki", "db"));
        let mut held = Vec::new();
        for _ in 0..4 {
            held.push(send_held(&proxy, GET).await);
        }
        for _ in 0..20 {
            expect_status(&mut send(&proxy, GET).await, 503).await;
        }
        assert_eq!((counts(&proxy).waiting, counts(&proxy).queue_full), (4, 20));
        expect_status(&mut send(&proxy, &GET.replace("GET /", "GET /blog")).await, 200).await;
        let mut wiki = send(&proxy, &GET.replace("GET /", "GET /wiki")).await;
        sleep(MOMENT).await;
        assert_eq!(proxy.handle.counts().active, 5);
        proxy.serve(table);
        expect_status(&mut wiki, 200).await;
    });
}

#[test]
fn an_http2_upload_takes_the_places_of_its_buffer() {
    virtual_time::run(async {
        // One service gets 20 places, and a full window takes 9.
        let proxy = virtual_time::proxy(|config| config.connections.node = 80);
        let port = echo_port().await;
        proxy.serve(without_database(port));
        let mut sender = client(TcpStream::connect(proxy.http).await.unwrap()).await;
        let mut responses = Vec::new();
        for _ in 0..3 {
            let upload = Request::post("http://a.test/").body(Full::from(vec![0; 300_000]));
            responses.push(sender.send_request(upload.unwrap()));
        }
        until(|| counts(&proxy).queue_full == 1).await;
        assert_eq!(counts(&proxy).waiting, 2);
        proxy.serve(serving(port));
        for response in responses {
            assert_eq!(response.await.unwrap().status(), 200);
        }
    });
}

#[test]
fn released_requests_wait_for_a_replica_at_its_limit() {
    virtual_time::run(async {
        let service = scripted("127.0.0.1:0", |mut stream| async move {
            read_head(&mut stream).await;
            sleep(Duration::from_millis(15)).await;
            stream.write_all(OK).await.unwrap();
        });
        let port = service.await.port();
        let limited = table(&[LOCALHOST], port, |spec| spec.options.max_concurrent = Some(1));
        let proxy = proxy_with(awaiting(limited.clone(), "web", "db"));
        // More than the ordinary queue admits, and for longer.
        let mut held = Vec::new();
        for _ in 0..120 {
            held.push(send_held(&proxy, GET).await);
        }
        proxy.serve(limited);
        for stream in &mut held {
            let response = read_all(stream).await;
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        }
    });
}

/// Serves one connection at a time, and stays with it while it is idle, as a process of Apache does.
async fn serve_in_turn(listener: TcpListener) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if line.is_empty() {
                let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
                lines.get_mut().write_all(answer).await.unwrap();
            }
        }
    }
}

#[test]
fn an_idle_connection_does_not_keep_a_server_from_the_other_released_requests() {
    virtual_time::run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(serve_in_turn(listener));
        let proxy = proxy_with(without_database(port));
        let mut held = Vec::new();
        for _ in 0..5 {
            held.push(send_held(&proxy, GET).await);
        }
        proxy.serve(serving(port));
        for stream in &mut held {
            expect_status(stream, 200).await;
        }
    });
}

#[test]
fn a_full_listen_backlog_keeps_the_other_released_requests_back() {
    virtual_time::run(async {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let port = socket.local_addr().unwrap().port();
        let _never_accepting = socket.listen(5).unwrap();
        let proxy = proxy_with(without_database(port));
        let mut held = Vec::new();
        for _ in 0..50 {
            held.push(send_held(&proxy, GET).await);
        }
        proxy.serve(serving(port));
        sleep(MOMENT).await;
        let counts = counts(&proxy);
        // Those in the backlog, and one for each turn.
        assert!((8..25).contains(&counts.released), "{counts:?}");
        assert_eq!(counts.waiting + counts.released, 50);
    });
}
