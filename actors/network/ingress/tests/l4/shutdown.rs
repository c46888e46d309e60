//! Graceful shutdown of published ports.

use crate::{Fixture, TIMEOUT, read_bytes};
use jaco_ingress::{L4, PortStore};
use jaco_model::Millis;
use jaco_model::spec::{PortOptions, Protocol};
use socket2::Socket;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Longer than any test, so that a needless wait fails it.
const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn a_shutdown_waits_for_a_reply_with_open_ports_and_not_for_idle_connections() {
    let fixture = Fixture::new(Protocol::Tcp, PortOptions::default());
    let backend = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), fixture.port)).expect("a port");
    fixture.serve_and_drain(&[2], Millis::secs(600));
    fixture.open();
    let connect = || (fixture.connect(), backend.accept().expect("a connection").0);
    let _idle = connect();
    let (mut client, mut server) = connect();
    client.write_all(b"?").expect("room");
    read_bytes(&mut server, 1);

    let mut settled = std::pin::pin!(fixture.l4.settle(HOUR));
    let early = tokio::time::timeout(Duration::from_millis(1_500), settled.as_mut());
    early.await.expect_err("the reply is outstanding");
    let _idle_too = connect();
    server.write_all(b"!").expect("room");
    assert_eq!(read_bytes(&mut client, 1), b"!");
    tokio::time::timeout(TIMEOUT, settled).await.expect("all connections are idle");
    tokio::time::timeout(TIMEOUT, fixture.l4.stop(HOUR)).await.expect("it ends");
    TcpStream::connect(fixture.key.address).expect_err("the port is closed");
}

#[derive(Debug, Default)]
pub(crate) struct Store(Mutex<BTreeMap<(Protocol, SocketAddr), Socket>>);

impl PortStore for Store {
    fn open(
        &self,
        key: (Protocol, SocketAddr),
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        let mut sockets = self.0.lock().expect("a lock");
        let socket = sockets.remove(&key).map_or_else(bind, Ok)?;
        sockets.insert(key, socket.try_clone()?);
        Ok(socket)
    }

    fn close(&self, key: (Protocol, SocketAddr)) {
        self.0.lock().expect("a lock").remove(&key);
    }
}

#[tokio::test]
async fn a_stop_finishes_with_its_clients_and_leaves_new_ones_in_the_store() {
    let store = Arc::new(Store::default());
    let l4 = L4::start_in(store.clone()).expect("a balancer");
    let fixture = Fixture::with(l4, Protocol::Tcp, PortOptions::default());
    let backend = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), fixture.port)).expect("a port");
    fixture.serve_and_drain(&[2], Millis::secs(600));
    fixture.open();
    let mut client = fixture.connect();
    let mut server = backend.accept().expect("a connection").0;
    client.write_all(b"?").expect("room");
    read_bytes(&mut server, 1);

    let mut stopped = std::pin::pin!(fixture.l4.stop(HOUR));
    let early = tokio::time::timeout(Duration::from_millis(1_500), stopped.as_mut());
    early.await.expect_err("the reply is outstanding");
    let late = fixture.connect();
    server.write_all(b"!").expect("room");
    assert_eq!(read_bytes(&mut client, 1), b"!");
    tokio::time::timeout(TIMEOUT, stopped).await.expect("it ends");
    let (_, stored) = store.0.lock().expect("a lock").pop_first().expect("a stored socket");
    assert_eq!(stored.accept().expect("a queued client").1.as_socket(), late.local_addr().ok());
}
