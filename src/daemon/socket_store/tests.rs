//! Tests of the requests that the store sends to systemd.

use super::*;
use crate::sd_notify::STORE_REQUESTS_MAX;
use jaco_dns::GatewayStore;
use jaco_proxy::ListenerStore;
use socket2::{Domain, Type};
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
    let key = socket_key(&socket).unwrap();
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
fn sockets_have_the_names_under_which_earlier_daemons_have_stored_them() {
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
fn the_ingress_gets_the_sockets_on_no_bridge_and_unused_ones_are_released() {
    let (key, of_port) = stored("https", tcp());
    let (_, of_dns) = stored("http", udp());
    of_dns.1.bind_device(Some(b"lo")).unwrap();
    let names = [format!("-{}", of_dns.0), format!("-{}", of_port.0)];
    let (store, requests) = start(&[], vec![of_port, of_dns, ("other".to_owned(), tcp().into())]);
    assert!(store.take_for_ingress().iter().map(socket_key).eq([Some(key)]));
    store.release_unused();
    assert_eq!(requests(), names[..1]);
    store.release(key);
    assert_eq!(requests(), names[1..]);
}

#[test]
fn a_socket_that_became_an_http_listener_is_renamed() {
    let ((_, address), socket) = stored("https", tcp());
    let (store, requests) = start(&[address], vec![socket]);
    store.add_for_routes((Protocol::Tcp, address), &store.take_for_ingress()[0]);
    let at = format!("127.0.0.1_{}", address.port());
    assert_eq!(requests(), [format!("-https@{at}"), format!("+http@{at}")]);
}

#[test]
fn a_socket_of_a_unit_is_used() {
    let (key, (_, socket)) = stored("", tcp());
    let (store, requests) = start(&[key.1], vec![("http".to_owned(), socket)]);
    assert_eq!(store.take_for_ingress().len(), 1);
    assert!(requests().is_empty());
}

#[test]
fn a_socket_that_is_not_on_its_bridge_is_replaced() {
    let (key, socket) = stored("http", udp());
    let names = [format!("-{}", socket.0), format!("+{}", socket.0)];
    let (store, requests) = start(&[], vec![socket]);
    let opened = GatewayStore::open(&store, "lo", Transport::Udp, key.1, &unbound).unwrap();
    assert_ne!(socket_key(&opened), Some(key));
    assert_eq!(requests(), names);
}

#[test]
fn a_port_range_leaves_room_for_dns() {
    let (store, requests) = start(&[], Vec::new());
    let at = |port| SocketAddr::from(([10, 0, 0, 1], port));
    let add_port = |port| {
        store.add_for_port((Protocol::Udp, at(port)), &unbound().unwrap());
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
        store.add_for_port(key, &unbound().unwrap());
    }
    for key in keys {
        store.release(key);
    }
    let requests = std::iter::from_fn(|| inbox.try_recv().ok());
    let are_additions = requests.map(|request| matches!(request, StoreRequest::Add(..)));
    assert_eq!(are_additions.collect::<Vec<_>>(), [true, true, false, false]);
}

#[test]
fn without_systemd_dns_takes_the_sockets_of_the_proxy_and_shares_those_in_use() {
    let sockets = [udp(), udp()].map(Socket::from);
    sockets.iter().for_each(|socket| socket.bind_device(Some(b"lo")).unwrap());
    let key = socket_key(&sockets[0]).unwrap();
    let store = SocketStore::new(Vec::new(), None, Vec::new());
    let shared = store.watch_gateways();
    store.inherit_gateways(sockets.into());
    assert_eq!(shared.borrow().len(), 2);
    store.open("lo", Transport::Udp, key.1, &|| Err(io::ErrorKind::AddrInUse.into())).unwrap();
    store.release_unused();
    assert!(shared.borrow().keys().eq([&key]));
    store.close(key.1);
    assert!(shared.borrow().is_empty());
}
