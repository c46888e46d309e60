//! UDP sessions at their limits, and bursts.

use crate::{Fixture, read_bytes};
use jaco_ingress::L4;
use jaco_kit::Clock;
use jaco_model::spec::{PortOptions, Protocol};
use std::net::UdpSocket;
use std::sync::mpsc;
use std::thread;

/// Creates `count` clients that each send `datagrams` datagrams through the balancer to `two`.
fn senders(fixture: &Fixture, two: &UdpSocket, count: usize, datagrams: usize) -> Vec<UdpSocket> {
    let client = |_| {
        let client = UdpSocket::bind("127.0.0.1:0").expect("udp");
        for _ in 0..datagrams {
            client.send_to(b"x", fixture.key.address).expect("sent");
            two.recv_from(&mut [0; 10]).expect("a datagram");
        }
        client
    };
    (0..count).map(client).collect()
}

/// Returns a UDP port of this balancer, and its backend.
fn udp_port(l4: L4, max_connections: Option<u32>) -> (Fixture, UdpSocket) {
    let options = PortOptions { max_connections, ..PortOptions::default() };
    let fixture = Fixture::with(l4, Protocol::Udp, options);
    let two = fixture.udp(2);
    fixture.serve(&[2]);
    // Commands run in order, so the table is in use once this returns.
    fixture.open();
    (fixture, two)
}

#[test]
fn finished_sessions_shut_no_client_out() {
    for (max, datagrams, active) in
        [(None, 1, 1_024), (None, 2, 1_024), (None, 9, 1_024), (Some(5), 2, 5)]
    {
        let (fixture, two) = udp_port(L4::start().expect("a balancer"), max);
        let _clients = senders(&fixture, &two, 1_100, datagrams);
        let counts = fixture.counts();
        assert_eq!((counts.refused, counts.active), (0, active), "{max:?} {datagrams}");
    }
}

#[test]
fn finished_sessions_of_one_port_give_way_to_other_ports() {
    let (dns, two) = udp_port(L4::start_with(3).expect("a balancer"), None);
    let _clients = senders(&dns, &two, 3, 2);
    let web = Fixture::with(dns.l4.clone(), Protocol::Tcp, PortOptions::default());
    web.echo(2);
    web.serve(&[2]);
    web.open();
    assert_eq!(read_bytes(&mut web.connect(), 1), [2]);
}

#[test]
fn a_session_in_use_keeps_its_place_under_max_connections() {
    let (fixture, two) = udp_port(L4::start().expect("a balancer"), Some(1));
    let player = senders(&fixture, &two, 1, 9).remove(0);
    let late = UdpSocket::bind("127.0.0.1:0").expect("udp");
    late.send_to(b"late", fixture.key.address).expect("sent");
    player.send_to(b"x", fixture.key.address).expect("sent");
    assert_eq!(two.recv(&mut [0; 10]).expect("a datagram"), 1);
    assert_eq!(fixture.counts().refused, 1);
}

#[test]
fn a_burst_waits_in_the_buffer_while_the_balancer_is_busy() {
    let (fixture, _two) = udp_port(L4::start().expect("a balancer"), None);
    let (pause, paused) = mpsc::channel();
    let (resume, resumed) = mpsc::channel::<()>();
    fixture.l4.open(fixture.key, move |_| {
        pause.send(()).expect("the test waits");
        let _ = resumed.recv();
    });
    paused.recv().expect("the balancer's thread is held");
    let client = UdpSocket::bind("127.0.0.1:0").expect("udp");
    for _ in 0..2_000 {
        client.send_to(&[b'x'; 200], fixture.key.address).expect("sent");
    }
    drop(resume);
    let clock = Clock::new();
    while fixture.counts().received < 2_000 * 200 {
        assert!(clock.mono().0 < 20_000, "{:?}", fixture.counts());
        thread::yield_now();
    }
}
