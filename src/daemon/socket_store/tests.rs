//! Tests of the requests that the store sends to systemd.

use super::*;
use crate::sd_notify::STORE_REQUESTS_MAX;
use jaco_dns::GatewayStore;
use jaco_ingress::PortStore;
use socket2::Domain;
use std::cell::RefCell;
use std::net::{TcpListener, UdpSocket};

/// Returns a store and a function that lists its new requests as `+NAME` and `-NAME`.
fn start(
    http: &[SocketAddr],
    inherited: Vec<(String, Socket)>,
) -> (SocketStore, impl Fn() -> Vec<String> + use<>) {
    let (systemd, inbox) = mpsc::channel(STORE_REQUESTS_MAX);
    let inbox = RefCell::new(inbox);
    let describe = |request| match request {
        StoreRequest::Add(name, _) => format!("+{name}"),
        StoreRequest::Remove(name) => format!("-{name}"),
    };
    let requests =
        move || std::iter::from_fn(|| inbox.borrow_mut().try_recv().ok()).map(describe).collect();
    (SocketStore::new(http.to_vec(), Some(systemd), inherited), requests)
}

/// Returns the key of a new socket, and the socket under a name of the store.
fn stored(prefix: &str, socket: impl Into<Socket>) -> (Key, (String, Socket)) {
    let socket = socket.into();
    let key = key_of(&socket).unwrap();
    (key, (format!("{prefix}@{}_{}", key.1.ip(), key.1.port()), socket))
}

fn tcp() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

fn udp() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

fn unbound() -> io::Result<Socket> {
    Socket::new(Domain::IPV4, Type::DGRAM, None)
}

#[test]
fn only_the_proxy_has_names_that_earlier_versions_keep() {
    let (store, _) = start(&["0.0.0.0:80".parse().unwrap()], Vec::new());
    for (address, tcp, udp) in [
        ("0.0.0.0:80", "http@0.0.0.0_80", "https@0.0.0.0_80"),
        ("[::]:443", "https@[__]_443", "http@[__]_443"),
        ("10.0.0.1:53", "https@10.0.0.1_53", "http@10.0.0.1_53"),
    ] {
        let name = |protocol| store.name((protocol, address.parse().unwrap()));
        assert_eq!([name(Protocol::Tcp), name(Protocol::Udp)], [tcp, udp]);
    }
}

#[test]
fn an_inherited_socket_is_used_or_released() {
    let (key, used) = stored("https", tcp());
    let (_, unused) = stored("http", udp());
    let names = [format!("-{}", unused.0), format!("-{}", used.0)];
    let (store, requests) = start(&[], vec![used, unused, ("other".to_owned(), tcp().into())]);
    assert_eq!(key_of(&PortStore::open(&store, key, &unbound).unwrap()), Some(key));
    store.release_unused(|_| true);
    assert_eq!(requests(), names[..1]);
    PortStore::close(&store, key);
    assert_eq!(requests(), names[1..]);
}

#[test]
fn a_socket_that_became_an_http_listener_is_renamed() {
    let ((_, address), socket) = stored("https", tcp());
    let (store, requests) = start(&[address], vec![socket]);
    store.add_for_proxy(address, &store.take_for_proxy(address).unwrap());
    let at = format!("127.0.0.1_{}", address.port());
    assert_eq!(requests(), [format!("-https@{at}"), format!("+http@{at}")]);
}

#[test]
fn a_socket_in_the_way_of_the_proxy_is_released_at_once() {
    let ((_, address), socket) = stored("https", tcp());
    let removal = format!("-{}", socket.0);
    let (store, requests) = start(&[], vec![socket]);
    assert!(store.take_for_proxy(([127, 0, 0, 2], address.port()).into()).is_none());
    assert!(requests().is_empty());
    assert!(store.take_for_proxy(([0, 0, 0, 0], address.port()).into()).is_none());
    assert_eq!(requests(), [removal]);
}

#[test]
fn a_socket_of_a_unit_is_used() {
    let (key, (_, socket)) = stored("", tcp());
    let (store, requests) = start(&[key.1], vec![("http".to_owned(), socket)]);
    assert!(store.take_for_proxy(key.1).is_some());
    assert!(requests().is_empty());
}

#[test]
fn a_socket_that_is_not_on_its_bridge_is_replaced() {
    let (key, socket) = stored("http", udp());
    let names = [format!("-{}", socket.0), format!("+{}", socket.0)];
    let (store, requests) = start(&[], vec![socket]);
    let opened = GatewayStore::open(&store, "lo", Transport::Udp, key.1, &unbound).unwrap();
    assert_ne!(key_of(&opened), Some(key));
    assert_eq!(requests(), names);
}

#[test]
fn a_port_range_leaves_room_for_dns() {
    let (store, requests) = start(&[], Vec::new());
    let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
    let add_port = |port| {
        PortStore::open(&store, (Protocol::Udp, at(port)), &unbound).unwrap();
        requests().len()
    };
    assert_eq!((2_000..4_000).map(add_port).sum::<usize>(), PORTS_MAX);
    GatewayStore::open(&store, "lo", Transport::Udp, at(53), &unbound).unwrap();
    assert_eq!(requests(), ["+http@10.0.0.1_53"]);
    let unit = include_str!("../../../dist/systemd/jaco.service");
    assert!(unit.contains(&format!("\nFileDescriptorStoreMax={STORED_MAX}\n")));
}

#[test]
fn while_systemd_is_behind_no_socket_is_added_and_no_removal_is_lost() {
    let (systemd, mut inbox) = mpsc::channel(5);
    let store = SocketStore::new(Vec::new(), Some(systemd), Vec::new());
    let keys = [1, 2, 3].map(|port| (Protocol::Udp, SocketAddr::from(([127, 0, 0, 1], port))));
    for key in keys {
        PortStore::open(&store, key, &unbound).unwrap();
    }
    for key in keys {
        PortStore::close(&store, key);
    }
    let requests = std::iter::from_fn(|| inbox.try_recv().ok());
    let are_additions = requests.map(|request| matches!(request, StoreRequest::Add(..)));
    assert_eq!(are_additions.collect::<Vec<_>>(), [true, true, false, false]);
}
