//! Published ports that pass from a retired balancer to its successor.

use crate::shutdown::Store;
use crate::{Fixture, TIMEOUT, read_bytes};
use jaco_ingress::L4;
use jaco_model::spec::{PortOptions, Protocol};
use std::io::{Read, Write};
use std::net::UdpSocket;
use std::sync::Arc;

/// Returns a balancer with an open port, and its successor, which has not opened it yet.
fn old_and_new(protocol: Protocol) -> (Fixture, Fixture) {
    let store = Arc::new(Store::default());
    let start = || L4::start_in(store.clone()).expect("a balancer");
    let old = Fixture::with(start(), protocol, PortOptions::default());
    let new = Fixture { l4: start(), options: PortOptions::default(), ..old };
    (old, new)
}

#[tokio::test]
async fn a_tcp_connection_stays_until_its_replica_has_gone() {
    let (old, new) = old_and_new(Protocol::Tcp);
    old.echo(2);
    old.echo(3);
    old.serve(&[2]);
    old.open();
    let mut early = old.connect();
    assert_eq!(read_bytes(&mut early, 1), [2]);

    assert!(old.l4.retire().await.is_empty());
    let mut late = old.connect();
    new.serve(&[3]);
    new.open();
    assert_eq!(read_bytes(&mut late, 1), [3]);
    early.write_all(b"?").expect("room");
    assert_eq!(read_bytes(&mut early, 1), b"?");
    assert_eq!(old.l4.connections().await, 1);

    old.serve(&[]);
    let ended = early.read(&mut [0]).expect_err("a reset");
    assert_eq!(ended.kind(), std::io::ErrorKind::ConnectionReset);
    assert_eq!(old.l4.connections().await, 0);
}

#[tokio::test]
async fn a_udp_flow_keeps_its_source_port_and_what_is_sent_during_the_move() {
    let (old, new) = old_and_new(Protocol::Udp);
    let replica = old.udp(2);
    old.serve(&[2]);
    old.open();
    let client = UdpSocket::bind("127.0.0.1:0").expect("udp");
    client.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    client.connect(old.key.address).expect("an address");
    let mut packet = [0];
    client.send(b"1").expect("sent");
    let (_, source) = replica.recv_from(&mut packet).expect("a datagram");

    let flows = old.l4.retire().await;
    client.send(b"2").expect("sent");
    replica.send_to(b"3", source).expect("sent");
    new.serve(&[2]);
    new.l4.inherit_flows(flows).await;
    new.open();
    assert_eq!(replica.recv_from(&mut packet).expect("a datagram").1, source);
    assert_eq!(&packet, b"2");
    client.recv(&mut packet).expect("a reply");
    assert_eq!(&packet, b"3");
}
