//! Load balancing: policies, ejection, slow start and preference for local replicas.

use crate::support::{Proxy, TIMEOUT, echo, read_head, scripted, table};
use jaco_ingress_core::{Service, Table};
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_model::spec::{LbPolicy, RouteSpec};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const ALL: [Ipv4Addr; 3] =
    [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2), Ipv4Addr::new(127, 0, 0, 3)];

/// Starts echo services on the same port of the first `count` addresses.
async fn echoes(count: usize) -> u16 {
    let port = echo("127.0.0.1:0").await.port();
    for address in &ALL[1..count] {
        echo(&format!("{address}:{port}")).await;
    }
    port
}

fn at(response: &str) -> String {
    let line = response.lines().find_map(|line| line.strip_prefix("at "));
    line.unwrap_or_else(|| panic!("{response}")).to_owned()
}

/// Sends one request per item of `headers` and counts the responses by replica.
async fn shares(proxy: &Proxy, headers: impl Iterator<Item = String>) -> BTreeMap<String, u32> {
    let mut shares = BTreeMap::new();
    for more in headers {
        *shares.entry(at(&proxy.send_request("GET", "/", &more).await)).or_default() += 1;
    }
    shares
}

fn trusting_proxy() -> Proxy {
    Proxy::start(|config| config.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()])
}

fn policy(policy: LbPolicy) -> impl FnOnce(&mut RouteSpec) {
    move |spec| spec.options.lb.policy = policy
}

#[tokio::test]
async fn policies_without_affinity_use_all_replicas() {
    let proxy = trusting_proxy();
    let port = echoes(3).await;
    for (of, least) in
        [(LbPolicy::RoundRobin, 30), (LbPolicy::Random, 10), (LbPolicy::LeastRequests, 10)]
    {
        proxy.serve(table(&ALL, port, policy(of.clone())));
        let shares = shares(&proxy, (0..90).map(|_| String::new())).await;
        assert!(shares.len() == 3 && shares.values().all(|n| *n >= least), "{of:?}: {shares:?}");
    }
}

#[tokio::test]
async fn round_robin_is_independent_per_route() {
    let proxy = trusting_proxy();
    let port = echoes(2).await;
    let mut both = table(&ALL[..2], port, policy(LbPolicy::RoundRobin));
    let other = table(&ALL[..2], port, |spec| {
        spec.domain = "b.test".to_owned();
        spec.options.lb.policy = LbPolicy::RoundRobin;
    });
    both.virtual_hosts.extend(other.virtual_hosts);
    proxy.serve(both);
    let mut shares = BTreeMap::<String, u32>::new();
    for _ in 0..20 {
        *shares.entry(at(&proxy.send_request("GET", "/", "").await)).or_default() += 1;
        proxy.raw("GET / HTTP/1.1\r\nHost: b.test\r\nConnection: close\r\n\r\n").await;
    }
    assert_eq!(shares.into_values().collect::<Vec<_>>(), [10, 10]);
}

#[tokio::test]
async fn hash_policies_are_sticky_and_spread_clients() {
    let proxy = trusting_proxy();
    let port = echoes(3).await;
    for (of, header) in [
        (LbPolicy::IpHash, "X-Forwarded-For: 1.1.1."),
        (LbPolicy::HeaderHash("x-user".to_owned()), "X-User: user-"),
    ] {
        proxy.serve(table(&ALL, port, policy(of.clone())));
        let mut places = BTreeMap::new();
        for client in 0..60 {
            let more = format!("{header}{client}\r\n");
            let first = at(&proxy.send_request("GET", "/", &more).await);
            let again = at(&proxy.send_request("GET", "/", &more).await);
            assert_eq!(first, again, "{of:?}");
            places.insert(client, first);
        }
        for address in ALL {
            let count = places.values().filter(|place| **place == address.to_string()).count();
            assert!(count >= 8, "{of:?}: {places:?}");
        }
        proxy.serve(table(&ALL[..2], port, policy(of.clone())));
        for (client, before) in places.iter().filter(|(_, place)| **place != ALL[2].to_string()) {
            let after = at(&proxy.send_request("GET", "/", &format!("{header}{client}\r\n")).await);
            assert_eq!(after, *before, "{of:?}: only those of the third move");
        }
    }
}

#[tokio::test]
async fn the_local_node_is_preferred_while_it_has_a_replica() {
    let proxy = trusting_proxy();
    let port = echoes(3).await;
    let with = |locals: &[bool]| {
        let mut table = table(&ALL, port, |spec| {
            spec.options.lb.prefer_local = true;
            spec.options.lb.policy = LbPolicy::RoundRobin;
        });
        set_local(&mut table, locals);
        table
    };
    proxy.serve(with(&[false, true, false]));
    let some = shares(&proxy, (0..10).map(|_| String::new())).await;
    assert_eq!(some, BTreeMap::from([(ALL[1].to_string(), 10)]));
    proxy.serve(with(&[false, false, false]));
    assert_eq!(shares(&proxy, (0..9).map(|_| String::new())).await.len(), 3);
}

fn set_local(table: &mut Table, locals: &[bool]) {
    for service in table.services.values_mut() {
        let mut changed = Service::clone(service);
        for (endpoint, is_local) in changed.endpoints.iter_mut().zip(locals) {
            endpoint.is_local = *is_local;
        }
        *service = Arc::new(changed);
    }
}

#[tokio::test]
async fn a_replica_is_ejected_after_three_connect_failures() {
    let proxy = trusting_proxy();
    let port = echoes(2).await;
    // Nothing listens on the third address.
    proxy.serve(table(&ALL, port, policy(LbPolicy::RoundRobin)));
    let served = shares(&proxy, (0..60).map(|_| String::new())).await;
    assert_eq!(served.values().sum::<u32>(), 60, "none fails");
    let retries = proxy.handle.counts().retries;
    assert!((3..=8).contains(&retries), "{retries}: ejected after three failures");
}

#[tokio::test]
async fn the_last_replica_is_never_ejected() {
    let proxy = trusting_proxy();
    let port = jaco_lab::reserve_port().unwrap();
    proxy.serve(table(&ALL[..1], port, |_| {}));
    for _ in 0..3 {
        let response = proxy.send_request("GET", "/", "").await;
        assert!(response.starts_with("HTTP/1.1 502"), "{response}");
    }
    echo(&format!("127.0.0.1:{port}")).await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

/// Three consecutive connect failures eject a replica for 10 s.
#[tokio::test]
async fn an_ejected_replica_is_tried_again_later() {
    let proxy = trusting_proxy();
    let port = echoes(2).await;
    proxy.serve(table(&ALL, port, policy(LbPolicy::RoundRobin)));
    let began = Clock::new();
    shares(&proxy, (0..30).map(|_| String::new())).await;
    echo(&format!("{}:{port}", ALL[2])).await;
    let third = ALL[2].to_string();
    let soon = shares(&proxy, (0..30).map(|_| String::new())).await;
    // Skip the check if the machine was so slow that the ejection may have expired.
    if began.mono() < Mono(8_000) {
        assert!(!soon.contains_key(&third), "{soon:?}");
    }
    let back = async {
        while !shares(&proxy, (0..6).map(|_| String::new())).await.contains_key(&third) {
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10) + TIMEOUT, back)
        .await
        .expect("the replica is tried again");
    assert!(began.mono() >= Mono(9_000), "{:?}", began.mono());
    let after = shares(&proxy, (0..30).map(|_| String::new())).await;
    assert_eq!(after.get(&third), Some(&10), "its failures are forgotten: {after:?}");
}

/// A long request counts as load on its replica.
#[tokio::test]
async fn the_less_busy_replica_is_chosen() {
    let proxy = trusting_proxy();
    let slow = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        std::future::pending::<()>().await;
    })
    .await;
    echo(&format!("{}:{}", ALL[1], slow.port())).await;
    proxy.serve(table(&ALL[..2], slow.port(), policy(LbPolicy::LeastRequests)));
    let text = b"GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    let mut answered = 0;
    loop {
        let mut stream = TcpStream::connect(proxy.http).await.unwrap();
        stream.write_all(text).await.unwrap();
        let response = tokio::time::timeout(Duration::from_secs(1), read_head(&mut stream)).await;
        answered += usize::from(response.is_ok());
        if response.is_err() {
            // The long request stays active during the following requests.
            let shares = shares(&proxy, (0..40).map(|_| String::new())).await;
            assert_eq!(shares, BTreeMap::from([(ALL[1].to_string(), 40)]), "{answered}");
            return;
        }
        assert!(answered < 100, "the slow one is never chosen");
    }
}

/// A replica that joins warm replicas starts slowly.
#[tokio::test]
async fn a_new_replica_starts_slowly() {
    let proxy = trusting_proxy();
    let port = echoes(2).await;
    proxy.serve(table(&ALL[..1], port, policy(LbPolicy::Random)));
    assert!(proxy.send_request("GET", "/", "").await.starts_with("HTTP/1.1 200"));
    tokio::time::sleep(Duration::from_millis(5_500)).await;
    let began = Clock::new();
    proxy.serve(table(&ALL[..2], port, policy(LbPolicy::Random)));
    let early = shares(&proxy, (0..40).map(|_| String::new())).await;
    if began.mono() < Mono(1_000) {
        let new = early.get(&ALL[1].to_string()).copied().unwrap_or_default();
        assert!(new < 16, "half of them would be 20: {early:?}");
    }
    tokio::time::sleep(Duration::from_millis(5_500)).await;
    let late = shares(&proxy, (0..200).map(|_| String::new())).await;
    assert!(late.get(&ALL[1].to_string()).is_some_and(|n| *n > 60), "{late:?}");
}
