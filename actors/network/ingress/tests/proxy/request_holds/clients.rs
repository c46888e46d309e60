//! The clients that are not held, and those that leave during a hold.

use super::{
    GET, MOMENT, counts, echo_port, expect_status, proxy_with, send, send_held, serving, until,
    without_database,
};
use crate::tls::{client, get};
use crate::virtual_time;
use jaco_ingress_core::{ClusterClients, Table};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

#[test]
fn a_container_passes_but_the_visitors_of_a_trusted_proxy_wait() {
    virtual_time::run(async {
        let proxy = virtual_time::proxy(|config| {
            config.trusted_proxies =
                ["127.0.0.1/32", "10.80.0.9/32"].map(|net| net.parse().unwrap()).into();
        });
        let cluster_clients = ClusterClients {
            pool: Some("10.80.0.0/12".parse().unwrap()),
            nodes: [[192, 0, 2, 2].into()].into(),
        };
        proxy.serve(Table { cluster_clients, ..without_database(echo_port().await) });
        let from =
            |chain: &str| GET.replace("Host:", &format!("X-Forwarded-For: {chain}\r\nHost:"));
        for container in ["10.80.1.2", "192.0.2.2"] {
            expect_status(&mut send(&proxy, &from(container)).await, 200).await;
        }
        let _tunnelled = send_held(&proxy, &from("203.0.113.7, 10.80.0.9")).await;
        let _local = send_held(&proxy, GET).await;
    });
}

#[test]
fn the_request_of_a_client_that_has_left_is_never_sent() {
    virtual_time::run(async {
        let service = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = service.local_addr().unwrap().port();
        let proxy = proxy_with(without_database(port));

        drop(send_held(&proxy, GET).await);
        until(|| counts(&proxy).client_left == 1).await;

        let mut sender = client(TcpStream::connect(proxy.http).await.unwrap()).await;
        let stream = sender.send_request(get("http://a.test/"));
        until(|| counts(&proxy).waiting == 1).await;
        drop(stream);
        until(|| counts(&proxy).client_left == 2).await;

        // hyper stops reading after the first chunk, so it does not reach the end of the stream.
        let head = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n";
        let mut upload = send_held(&proxy, head).await;
        upload.write_all(b"1\r\na\r\n1\r\nb\r\n1\r\nc\r\n0\r\n\r\n").await.unwrap();
        drop(upload);
        sleep(MOMENT).await;

        proxy.serve(serving(port));
        assert!(timeout(MOMENT, service.accept()).await.is_err());
        let counts = counts(&proxy);
        assert_eq!((counts.waiting, counts.client_left), (0, 3));
    });
}
