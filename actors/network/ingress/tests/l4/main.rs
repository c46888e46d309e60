//! Published ports over real loopback sockets. Each backend has its own address.

mod entry;
mod given_up;
mod request_holds;
mod retirement;
mod shutdown;
mod udp_sessions;

use jaco_ingress::{L4, PortCounts};
use jaco_ingress_core::{Endpoint, ListenKey, ListenKind, PortTarget, Service, Table};
use jaco_kit::Clock;
use jaco_model::spec::{PortOptions, Protocol, ProxyVersion};
use jaco_model::{DeploymentName, Millis, NodeId, ServiceName, WallMs};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before a datagram is resent.
const RESEND_DELAY: Duration = Duration::from_millis(100);

struct Fixture {
    l4: L4,
    key: ListenKey,
    port: u16,
    options: PortOptions,
    is_replacing: bool,
}

impl Fixture {
    /// A balancer that listens at 127.0.0.1; back-ends use `port` at other addresses.
    fn new(protocol: Protocol, options: PortOptions) -> Fixture {
        Fixture::with(L4::start().expect("a balancer"), protocol, options)
    }

    fn with(l4: L4, protocol: Protocol, options: PortOptions) -> Fixture {
        let address = (Ipv4Addr::LOCALHOST, jaco_lab::reserve_port().expect("a port")).into();
        let key = ListenKey { kind: ListenKind::Port(protocol), address };
        let fixture = Fixture { l4, key, port: key.address.port(), options, is_replacing: false };
        fixture.serve(&[]);
        fixture.open();
        fixture
    }

    fn open(&self) {
        self.try_open().expect("a socket");
    }

    fn try_open(&self) -> std::io::Result<()> {
        let (result_tx, result_rx) = mpsc::channel();
        self.l4
            .open(self.key, move |result| result_tx.send(result).expect("the receiver is alive"));
        result_rx.recv_timeout(TIMEOUT).expect("a response")
    }

    fn serve(&self, backends: &[u8]) {
        self.serve_and_drain(backends, Millis(300));
    }

    fn serve_and_drain(&self, backends: &[u8], drain_timeout: Millis) {
        self.l4.serve(Arc::new(self.table(backends, drain_timeout)));
    }

    fn table(&self, backends: &[u8], drain_timeout: Millis) -> Table {
        let deployment = DeploymentName::new("shop");
        let name = ServiceName::new("web");
        let endpoint = |last: &u8| Endpoint {
            instance: format!("shop-web-{last}.g1").parse().expect("an instance"),
            address: Ipv4Addr::new(127, 0, 0, *last),
            node: NodeId::new("n1"),
            is_local: *last == 2,
            is_reserve: false,
            ready_since: WallMs(0),
            client_option: None,
        };
        let mut awaited = BTreeSet::new();
        if self.is_replacing && backends.is_empty() {
            awaited.insert(name.clone());
        }
        let service = Service {
            deployment,
            name,
            endpoints: backends.iter().map(endpoint).collect(),
            wanted: 2,
            awaited,
            drain_timeout,
        };
        let target = PortTarget {
            shows_client: true,
            deployment: service.deployment.clone(),
            service: service.name.clone(),
            port: self.port,
            options: self.options.clone(),
        };
        let mut table = Table::default();
        let key = (service.deployment.clone(), service.name.clone());
        table.services.insert(key, Arc::new(service));
        table.ports.insert(self.key, Arc::new(target));
        table
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.key.address).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream
    }

    fn counts(&self) -> PortCounts {
        self.l4.counts()[&self.key]
    }

    /// Starts a backend that sends its number, echoes its input, and sends `!` after EOF.
    fn echo(&self, last: u8) {
        let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, last), self.port));
        let listener = listener.expect("a back-end");
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.expect("a connection");
                thread::spawn(move || {
                    let _ = stream.write_all(&[last]);
                    let mut buffer = vec![0; 65_536];
                    while let Ok(read @ 1..) = stream.read(&mut buffer) {
                        if stream.write_all(&buffer[..read]).is_err() {
                            return;
                        }
                    }
                    let _ = stream.write_all(b"!");
                });
            }
        });
    }

    fn udp(&self, last: u8) -> UdpSocket {
        let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 0, last), self.port)).expect("udp");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        socket
    }
}

fn read_bytes(stream: &mut TcpStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    stream.read_exact(&mut bytes).expect("a response");
    bytes
}

#[test]
fn tcp_is_relayed_in_both_directions_with_half_close() {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    fixture.echo(2);
    fixture.serve(&[2]);
    let mut stream = fixture.connect();
    let mut writer = stream.try_clone().expect("a clone");
    let sent: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[1]).collect();
    let expected = [&[2], sent.as_slice(), b"!"].concat();
    let writing = thread::spawn(move || {
        writer.write_all(&sent).expect("room");
        writer.shutdown(Shutdown::Write).expect("half-close");
    });
    let mut got = Vec::new();
    stream.read_to_end(&mut got).expect("read to EOF");
    writing.join().expect("a writer");
    assert!(got == expected, "{} of {} bytes", got.len(), expected.len());
    assert_eq!(fixture.counts().received, 3_000_000);
}

#[test]
fn bytes_after_urgent_data_are_relayed() {
    let fixture =
        Fixture { is_replacing: true, ..Fixture::new(Protocol::Tcp, PortOptions::default()) };
    fixture.echo(2);
    fixture.serve(&[]);
    fixture.open();
    // The connection is held, so all bytes arrive before the first read, which stops at the mark.
    let mut stream = fixture.connect();
    stream.set_nodelay(true).expect("an option");
    stream.write_all(b"a").expect("room");
    socket2::SockRef::from(&stream).send_out_of_band(b"-").expect("room");
    stream.write_all(b"b").expect("room");
    fixture.serve(&[2]);
    assert_eq!(read_bytes(&mut stream, 3), b"\x02ab");
}

#[test]
fn a_dead_replica_is_skipped_and_no_replica_causes_a_reset() {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    fixture.echo(3);
    // The local replica is tried first and refuses the connection.
    fixture.serve(&[2, 3]);
    assert_eq!(read_bytes(&mut fixture.connect(), 1), [3]);
    fixture.serve(&[]);
    let error = fixture.connect().read(&mut [0]).expect_err("no end of stream");
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    assert_eq!(fixture.counts().no_upstream, 1);
}

#[test]
fn a_connection_is_held_until_the_successor_serves() {
    let fixture =
        Fixture { is_replacing: true, ..Fixture::new(Protocol::Tcp, PortOptions::default()) };
    fixture.serve(&[]);
    // Commands run in order, so the table is in use once this returns.
    fixture.open();
    let mut held = fixture.connect();
    held.write_all(b"early").expect("room");
    held.set_read_timeout(Some(RESEND_DELAY * 3)).expect("a timeout");
    assert_eq!(held.read(&mut [0]).expect_err("silence").kind(), ErrorKind::WouldBlock);
    held.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    fixture.echo(3);
    fixture.serve(&[3]);
    assert_eq!(read_bytes(&mut held, 6), b"\x03early");
    assert_eq!(fixture.counts().no_upstream, 0);
}

/// Opens the only connection that the fixture allows, and checks that a second one is reset.
fn reach_limit(fixture: &Fixture) -> TcpStream {
    fixture.echo(2);
    fixture.serve(&[2]);
    let mut first = fixture.connect();
    read_bytes(&mut first, 1);
    let error = fixture.connect().read(&mut [0]).expect_err("no end of stream");
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    first
}

#[test]
fn a_connection_beyond_the_limit_is_reset() {
    let options = PortOptions { max_connections: Some(1), ..PortOptions::default() };
    let fixture = Fixture::new(Protocol::Tcp, options);
    let _first = reach_limit(&fixture);
    assert_eq!(fixture.counts().refused, 1);
}

#[test]
fn all_ports_together_have_a_limit() {
    let l4 = L4::start_with(1).expect("a balancer");
    let fixture = Fixture::with(l4, Protocol::Tcp, PortOptions::default());
    let first = reach_limit(&fixture);
    drop(first);
    let clock = Clock::new();
    while fixture.counts().active > 0 {
        assert!(clock.mono().0 < 20_000, "the stream ends");
        thread::yield_now();
    }
    assert_eq!(read_bytes(&mut fixture.connect(), 1), [2]);
}

#[test]
fn an_idle_connection_is_closed() {
    let options = PortOptions { idle_timeout: Some(Millis(200)), ..PortOptions::default() };
    let fixture = Fixture::new(Protocol::Tcp, options);
    fixture.echo(2);
    fixture.serve(&[2]);
    let mut stream = fixture.connect();
    read_bytes(&mut stream, 1);
    let error = stream.read(&mut [0]).expect_err("no end of stream");
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[test]
fn the_replica_receives_the_client_address() {
    for version in [ProxyVersion::V1, ProxyVersion::V2] {
        let options = PortOptions { proxy_protocol: Some(version), ..PortOptions::default() };
        let fixture = Fixture::new(Protocol::Tcp, options);
        fixture.echo(2);
        fixture.serve(&[2]);
        let mut stream = fixture.connect();
        let SocketAddr::V4(me) = stream.local_addr().expect("an address") else { panic!("v4") };
        let expected = match version {
            ProxyVersion::V1 => {
                let from = me.port();
                let to = fixture.port;
                format!("PROXY TCP4 127.0.0.1 127.0.0.1 {from} {to}\r\n").into_bytes()
            }
            ProxyVersion::V2 => [
                b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x7f\0\0\x01\x7f\0\0\x01".as_slice(),
                &me.port().to_be_bytes(),
                &fixture.port.to_be_bytes(),
            ]
            .concat(),
        };
        let got = read_bytes(&mut stream, 1 + expected.len());
        assert_eq!(got[1..], expected);
    }
}

/// Publishes the port on all addresses. Also returns its IPv6 address.
fn on_all_addresses(protocol: Protocol, options: PortOptions) -> (Fixture, SocketAddr) {
    let mut fixture = Fixture::new(protocol, options);
    fixture.l4.close(fixture.key);
    let port = fixture.port;
    fixture.key.address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    // The wildcard listener occupies its port on every address, so backends use another.
    fixture.port = port.checked_sub(1).expect("a port");
    (fixture, SocketAddr::from((Ipv6Addr::LOCALHOST, port)))
}

#[test]
fn a_port_on_all_addresses_accepts_ipv6_and_reports_it_in_the_proxy_header() {
    for version in [ProxyVersion::V1, ProxyVersion::V2] {
        let options = PortOptions { proxy_protocol: Some(version), ..PortOptions::default() };
        let (fixture, at) = on_all_addresses(Protocol::Tcp, options);
        fixture.echo(2);
        fixture.serve(&[2]);
        fixture.open();
        let mut stream = connect_soon(at);
        let me = stream.local_addr().expect("an address").port();
        let expected = match version {
            ProxyVersion::V1 => format!("PROXY TCP6 ::1 ::1 {me} {}\r\n", at.port()).into_bytes(),
            ProxyVersion::V2 => [
                b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x24".as_slice(),
                &Ipv6Addr::LOCALHOST.octets(),
                &Ipv6Addr::LOCALHOST.octets(),
                &me.to_be_bytes(),
                &at.port().to_be_bytes(),
            ]
            .concat(),
        };
        assert_eq!(read_bytes(&mut stream, 1 + expected.len())[1..], expected);
        fixture.l4.close(fixture.key);
        assert_eq!(stream.read(&mut [0]).expect_err("closed").kind(), ErrorKind::ConnectionReset);
        TcpStream::connect(at).expect_err("closed on IPv6 too");
    }
}

/// Retries connecting, because the IPv6 socket opens shortly after the IPv4 socket.
fn connect_soon(at: SocketAddr) -> TcpStream {
    let clock = Clock::new();
    loop {
        if let Ok(stream) = TcpStream::connect(at) {
            stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
            return stream;
        }
        assert!(clock.mono().0 < 20_000, "no response from {at}");
        thread::yield_now();
    }
}

#[test]
fn a_port_in_use_on_ipv6_opens_on_ipv4_and_fails_until_both_are_open() {
    let (fixture, at) = on_all_addresses(Protocol::Tcp, PortOptions::default());
    let other = socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::STREAM, None);
    let other = other.expect("a socket");
    other.set_only_v6(true).expect("IPv6 alone");
    other.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, at.port())).into()).expect("bound");
    other.listen(1).expect("listens");
    fixture.echo(2);
    fixture.serve(&[2]);
    let error = jaco_ingress::listen_error(&fixture.try_open().expect_err("IPv6 is held"));
    let held = SocketAddr::from((Ipv6Addr::UNSPECIFIED, at.port()));
    assert_eq!((error.is_address_in_use, error.part), (true, Some(held)));
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, at.port())).expect("IPv4 is open");
    assert_eq!(read_bytes(&mut stream, 1), [2]);

    drop(other);
    fixture.open();
    assert_eq!(read_bytes(&mut connect_soon(at), 1), [2]);
}

#[test]
fn ipv6_udp_replies_come_from_the_requested_address() {
    let options = PortOptions { proxy_protocol: Some(ProxyVersion::V2), ..PortOptions::default() };
    let (fixture, at) = on_all_addresses(Protocol::Udp, options);
    let two = fixture.udp(2);
    fixture.serve(&[2]);
    fixture.open();
    let client = UdpSocket::bind("[::1]:0").expect("udp");
    client.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    two.set_read_timeout(Some(RESEND_DELAY)).expect("a timeout");
    let mut buffer = [0; 100];
    let received = (0..TIMEOUT.as_millis() / RESEND_DELAY.as_millis()).find_map(|_| {
        // Refused while the socket is not open yet.
        let _ = client.send_to(b"one", at);
        two.recv_from(&mut buffer).ok()
    });
    let (length, session) = received.expect("a datagram");
    assert_eq!(buffer[12..16], [0x21, 0x22, 0, 36]);
    assert_eq!(buffer[16..32], Ipv6Addr::LOCALHOST.octets());
    assert_eq!(&buffer[52..length], b"one");
    two.send_to(b"back", session).expect("sent");
    let reply = loop {
        if let Ok(reply) = client.recv_from(&mut buffer) {
            break reply;
        }
    };
    assert_eq!(reply, (4, at));
}

#[test]
fn connections_drain_when_their_replica_or_listener_is_removed() {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    fixture.echo(2);
    fixture.echo(3);
    fixture.serve(&[2]);
    let mut old = fixture.connect();
    assert_eq!(read_bytes(&mut old, 1), [2]);
    fixture.serve(&[3]);
    let mut new = fixture.connect();
    assert_eq!(read_bytes(&mut new, 1), [3]);
    let error = old.read(&mut [0]).expect_err("the drain timeout has expired");
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    new.write_all(b"x").expect("room");
    assert_eq!(read_bytes(&mut new, 1), b"x");
    fixture.l4.close(fixture.key);
    assert_eq!(new.read(&mut [0]).expect_err("closed").kind(), ErrorKind::ConnectionReset);
    fixture.open();
    assert_eq!(read_bytes(&mut fixture.connect(), 1), [3]);
}

#[test]
fn two_hundred_connections_survive_table_updates() {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    fixture.echo(2);
    fixture.echo(3);
    fixture.serve(&[2, 3]);
    let mut streams: Vec<TcpStream> = (0..200).map(|_| fixture.connect()).collect();
    for (round, stream) in streams.iter_mut().enumerate() {
        // Remove a replica for less than the drain timeout.
        if round % 50 == 0 {
            fixture.serve(&[3]);
            fixture.serve(&[3, 2]);
        }
        read_bytes(stream, 1);
        stream.write_all(&[7; 1_000]).expect("room");
        assert_eq!(read_bytes(stream, 1_000), [7; 1_000]);
    }
    assert_eq!(fixture.counts().connections, 200);
}

#[test]
fn udp_replies_come_from_the_requested_address_and_sessions_follow_the_replica() {
    let options = PortOptions { proxy_protocol: Some(ProxyVersion::V2), ..PortOptions::default() };
    let mut fixture = Fixture::new(Protocol::Udp, options);
    // Listen on all addresses and move the backends to another port.
    fixture.l4.close(fixture.key);
    fixture.key.address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, fixture.port));
    fixture.port = fixture.port.checked_sub(1).expect("a port");
    let two = fixture.udp(2);
    let three = fixture.udp(3);
    fixture.serve(&[2]);
    fixture.open();
    let client = UdpSocket::bind("127.0.0.1:0").expect("udp");
    client.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let destination = SocketAddr::from(([127, 0, 0, 9], fixture.key.address.port()));
    let mut buffer = [0; 100];
    client.send_to(b"one", destination).expect("sent");
    let (length, session) = two.recv_from(&mut buffer).expect("a datagram");
    assert_eq!(buffer[12..16], [0x21, 0x12, 0, 12]);
    assert_eq!(buffer[20..24], [127, 0, 0, 9]);
    assert_eq!(&buffer[28..length], b"one");
    two.send_to(b"back", session).expect("sent");
    // Datagrams from other senders than the replica are dropped.
    three.send_to(b"stranger", session).expect("sent");
    assert_eq!(client.recv_from(&mut buffer).expect("a reply"), (4, destination));
    client.send_to(b"two", destination).expect("sent");
    assert_eq!(two.recv_from(&mut buffer).expect("a datagram"), (3, session));
    fixture.serve(&[3]);
    // The table is replaced asynchronously, so resend until it applies.
    three.set_read_timeout(Some(RESEND_DELAY)).expect("a timeout");
    let received = (0..TIMEOUT.as_millis() / RESEND_DELAY.as_millis()).find_map(|_| {
        client.send_to(b"three", destination).expect("sent");
        let got = three.recv_from(&mut buffer).ok()?;
        buffer[..got.0].ends_with(b"three").then_some(got)
    });
    let (_, session) = received.expect("a datagram");
    three.send_to(b"here", session).expect("sent");
    let (length, from) = client.recv_from(&mut buffer).expect("a reply");
    assert_eq!((&buffer[..length], from), (b"here".as_slice(), destination));
    assert_eq!(fixture.counts().connections, 2);
}
