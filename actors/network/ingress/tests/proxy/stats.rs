//! Request statistics.

use crate::support::{Proxy, TIMEOUT, echo, read_head, scripted, table};
use jaco_ingress::{StatsReader, StatsSnapshot};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Polls the statistics until the condition holds. A client may receive its response before the
/// request is counted.
async fn until(meters: &StatsReader, is_so: impl Fn(&StatsSnapshot) -> bool) -> StatsSnapshot {
    let reading = async {
        loop {
            let reading = meters.read();
            if is_so(&reading) {
                return reading;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let read = tokio::time::timeout(TIMEOUT, reading).await;
    read.unwrap_or_else(|_| panic!("{:#?}", meters.read()))
}

fn answered(reading: &StatsSnapshot, code: &str) -> u64 {
    let responses = reading.routes.iter().flat_map(|route| &route.requests.responses);
    responses.filter(|(_, own, _)| own == code).map(|(_, _, count)| count).sum()
}

#[tokio::test]
async fn requests_are_counted_by_route_or_as_unrouted() {
    let upstream = echo("127.0.0.1:0").await;
    let proxy = Proxy::serving(table(&[LOCALHOST], upstream.port(), |_| {}));
    let meters = proxy.handle.stats_reader();
    for _ in 0..3 {
        assert!(proxy.send_request("GET", "/x", "").await.starts_with("HTTP/1.1 200"));
    }
    assert!(proxy.send_request("DELETE", "/x", "").await.starts_with("HTTP/1.1 200"));
    let unknown = "GET / HTTP/1.1\r\nHost: made-up.test\r\nConnection: close\r\n\r\n";
    assert!(proxy.raw(unknown).await.starts_with("HTTP/1.1 404"));
    let reading = until(&meters, |now| {
        answered(now, "200") == 4 && now.unrouted.responses.len() == 1 && now.counts.open == 0
    })
    .await;
    let [route] = reading.routes.as_slice() else { panic!("{reading:#?}") };
    assert_eq!((route.domain.as_str(), route.service.as_str()), ("a.test", "shop/web"));
    let mut responses = route.requests.responses.clone();
    responses.sort();
    assert_eq!(responses, [("DELETE".into(), "200".into(), 1), ("GET".into(), "200".into(), 3)]);
    assert_eq!(route.requests.total.buckets.iter().sum::<u64>(), 4);
    assert_eq!(route.requests.upstream.buckets.iter().sum::<u64>(), 4);
    let durations = [&route.requests.total, &route.requests.upstream, &reading.unrouted.total];
    assert!(
        durations.iter().any(|duration| duration.micros % 1_000 != 0),
        "finer than milliseconds"
    );
    assert_eq!(reading.unrouted.responses, [("GET".into(), "404".into(), 1)]);
    assert_eq!(reading.rejected["no_route"], 1);
    assert_eq!(reading.upstreams["shop/web"], (1, 1));
    assert_eq!((reading.counts.active, reading.counts.swaps), (0, 1));
}

#[tokio::test]
async fn a_disconnect_before_the_response_is_counted() {
    let upstream = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        std::future::pending::<()>().await;
    })
    .await;
    let proxy = Proxy::serving(table(&[LOCALHOST], upstream.port(), |_| {}));
    let meters = proxy.handle.stats_reader();
    let mut client = TcpStream::connect(proxy.http).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
    until(&meters, |now| now.counts.active == 1).await;
    drop(client);
    let reading = until(&meters, |now| answered(now, "499") == 1).await;
    assert_eq!(reading.counts.active, 0);
}
