//! Services that publish port 80 or 443 receive the traffic that matches no route.

use crate::support::{Proxy, certify, echo, read_all, scripted, table};
use crate::tls::{client, connect, get};
use jaco_ingress::L4;
use jaco_ingress_core::{ListenKey, ListenKind, PortTarget, Table, VirtualHost};
use jaco_model::spec::{PortOptions, Protocol};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// A proxy with this table, whose service also publishes `port` at `address`.
fn publishing(mut table: Table, address: &str, port: u16) -> Proxy {
    let key =
        ListenKey { kind: ListenKind::Port(Protocol::Tcp), address: address.parse().unwrap() };
    let (deployment, service) = table.services.keys().next().unwrap().clone();
    let target = PortTarget {
        shows_client: true,
        deployment,
        service,
        port,
        options: PortOptions::default(),
    };
    table.virtual_hosts.extend(VirtualHost::of_fallback(key, &target).map(Arc::new));
    table.ports.insert(key, Arc::new(target));
    let balancer = L4::start().unwrap();
    balancer.serve(Arc::new(table.clone()));
    let proxy = Proxy::start(|config| config.passthrough = Some(balancer));
    proxy.serve(table);
    proxy
}

#[tokio::test]
async fn requests_for_hosts_without_a_route_reach_the_service_on_port_80() {
    let port = echo("127.0.0.1:0").await.port();
    let routed = table(&[LOCALHOST], port, |spec| spec.path = "/only".to_owned());
    let challenge = "/.well-known/acme-challenge/token";
    for (address, host, path, status) in [
        ("0.0.0.0:80", "b.test", "/", "200"),
        ("0.0.0.0:80", "b.test", challenge, "200"),
        ("0.0.0.0:80", "a.test", "/", "404"),
        ("0.0.0.0:80", "a.test", challenge, "404"),
        ("127.0.0.1:80", "localhost", "/", "200"),
        ("127.0.0.2:80", "b.test", "/", "404"),
        ("127.0.0.2:80", "*@127.0.0.2:80:80", "/", "400"),
        ("0.0.0.0:443", "b.test", "/", "404"),
    ] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        let response = publishing(routed.clone(), address, port).raw(&request).await;
        assert_eq!(response.split(' ').nth(1), Some(status), "{address} {host} {path}");
    }
}

#[tokio::test]
async fn tls_for_names_without_a_route_reaches_the_service_on_port_443_unopened() {
    let port = echo("127.0.0.1:0").await.port();
    // The service is another proxy, with certificates of its own for both names.
    let mut ours = table(&[LOCALHOST], port, |_| {});
    let mut theirs = table(&[LOCALHOST], port, |spec| spec.domain = "b.test".to_owned());
    theirs.virtual_hosts.extend(ours.virtual_hosts.clone());
    let [their_a, their_b] = ["a.test", "b.test"].map(|name| certify(&mut theirs, name));
    let service = Proxy::start(|_| {});
    service.serve(theirs);

    let pending = publishing(ours.clone(), "0.0.0.0:443", service.https.port());
    assert!(connect(pending.https, "a.test", &their_a).await.is_err(), "a route claims it");
    let elsewhere = publishing(ours.clone(), "127.0.0.2:443", service.https.port());
    assert!(connect(elsewhere.https, "b.test", &their_b).await.is_err(), "not at this address");

    let our_a = certify(&mut ours, "a.test");
    let proxy = publishing(ours, "0.0.0.0:443", service.https.port());
    for (name, root) in [("a.test", our_a), ("b.test", their_b)] {
        let mut client = client(connect(proxy.https, name, &root).await.unwrap()).await;
        let response = client.send_request(get(&format!("https://{name}/"))).await.unwrap();
        assert_eq!(response.status(), 200, "{name}");
    }
}

#[tokio::test]
async fn another_protocol_on_port_443_reaches_the_service_whole() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let received = read_all(&mut stream).await;
        stream.write_all(received.as_bytes()).await.unwrap();
    });
    let port = service.await.port();
    let proxy = publishing(table(&[LOCALHOST], port, |_| {}), "0.0.0.0:443", port);
    let mut stream = TcpStream::connect(proxy.https).await.unwrap();
    let sent = "SSH-2.0-client\r\n".repeat(500);
    stream.write_all(sent.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(read_all(&mut stream).await, sent);
}
