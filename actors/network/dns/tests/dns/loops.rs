//! Tests of the protection against forwarding loops.

use crate::world::{PORT, Upstream, World, address, local_ip, resolve, sleep, summarize, web};
use hickory_proto::op::ResponseCode;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

#[test]
fn looping_addresses_are_not_queried() {
    let good = Upstream::good(130);
    let looping: [SocketAddr; 3] =
        ["127.0.0.11:53".parse().unwrap(), (local_ip(1), PORT).into(), (local_ip(77), 53).into()];
    let world = World::new(&[looping[0], looping[1], looping[2], good.address]);
    assert_eq!(summarize(&resolve(web(), "a.example A")).1.len(), 1);
    let failing = world.handle.upstreams().iter().any(|upstream| upstream.is_failing);
    assert!(!failing, "a looping resolver was queried");
    drop(world);
    let world = World::new(&looping);
    assert_eq!(summarize(&resolve(web(), "a.example A")).0, ResponseCode::ServFail);
    assert_eq!(summarize(&resolve(web(), "web A")).0, ResponseCode::NoError);
    assert!(world.handle.upstreams().iter().all(|upstream| !upstream.is_failing));
}

#[test]
fn a_resolver_that_forwards_back_is_detected() {
    // This resolver relays every query to the gateway from a container's address.
    let relay = Upstream::new(
        (local_ip(130), 0),
        |m, bytes| {
            let socket = UdpSocket::bind((local_ip(3), 0)).unwrap();
            socket.send_to(bytes, (local_ip(1), PORT)).unwrap();
            vec![address(m, 130)]
        },
        |_, _| Vec::new(),
    );
    let good = Upstream::good(131);
    let world = World::new(&[relay.address, good.address]);
    let is_found = |_: &u32| {
        sleep(Duration::from_millis(50));
        world.handle.counts().answered > 0
    };
    assert!((0..200).any(|round| is_found(&round)), "the test did not come back");
    assert!(world.handle.upstreams().iter().map(|upstream| upstream.is_loop).eq([true, false]));
    assert_eq!(
        summarize(&resolve(web(), "a.example A")).1,
        ["192.0.2.131".parse::<std::net::Ipv4Addr>().unwrap()]
    );
    assert_eq!(relay.udp_queries(), 0);
    resolve(web(), "b.example A");
    assert_eq!(relay.udp_queries(), 0);
}
