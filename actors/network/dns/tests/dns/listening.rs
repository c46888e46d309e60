//! Tests of opening and closing listeners.

use crate::world::{PORT, Upstream, World, address, local_ip, question, receive, resolve};
use crate::world::{sleep, socket, summarize, web};
use hickory_proto::op::ResponseCode;
use jaco_dns::{Config, GatewayStore, Transport};
use jaco_dns_core::Effect;
use jaco_kit::Clock;
use socket2::Socket;
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[test]
fn a_failed_listen_reports_the_reason() {
    let world = World::new(&[]);
    assert!(world.listen("jaco-nothere", local_ip(5)).unwrap_err().contains("No such device"));
    let elsewhere = "203.0.113.1".parse().unwrap();
    assert!(world.listen("lo", elsewhere).unwrap_err().contains("address"));
    let taken = UdpSocket::bind((local_ip(6), PORT)).unwrap();
    assert!(world.listen("lo", local_ip(6)).unwrap_err().contains("in use"));
    assert!(world.handle.is_port_taken());
    drop(taken);
    world.listen("lo", local_ip(6)).unwrap();
    assert!(!world.handle.is_port_taken());
}

#[test]
fn listening_twice_changes_nothing() {
    let world = World::new(&[]);
    let socket = socket(web());
    world.listen("lo", local_ip(1)).unwrap();
    socket.send(&question(4, "web A").to_vec().unwrap()).unwrap();
    assert_eq!(receive(&socket).metadata.id, 4);
}

#[test]
fn a_closed_gateway_is_free_for_others() {
    let world = World::new(&[]);
    assert_eq!(summarize(&resolve(web(), "web A")).0, ResponseCode::NoError);
    world.handle.run(Effect::Unlisten { gateway: local_ip(1) });
    // Effects run in order, so this waits for the `Unlisten`.
    world.listen("lo", local_ip(7)).unwrap();
    let udp = UdpSocket::bind((local_ip(1), PORT)).unwrap();
    let tcp = TcpListener::bind((local_ip(1), PORT)).unwrap();
    drop((udp, tcp));
    world.listen("lo", local_ip(1)).unwrap();
    assert_eq!(summarize(&resolve(web(), "web A")).0, ResponseCode::NoError);
}

#[test]
fn all_sockets_close_with_the_last_handle() {
    let world = World::new(&[]);
    let clone = world.handle.clone();
    drop(world);
    assert_eq!(summarize(&resolve(web(), "web A")).0, ResponseCode::NoError);
    drop(clone);
    let is_free = (0..200).any(|_| {
        sleep(Duration::from_millis(50));
        UdpSocket::bind((local_ip(1), PORT)).is_ok()
    });
    assert!(is_free);
}

/// Keeps the socket that was opened last.
#[derive(Debug, Default)]
struct Store(Mutex<Option<Socket>>);

impl GatewayStore for Store {
    fn open(
        &self,
        _: &str,
        _: Transport,
        _: SocketAddr,
        bind: &dyn Fn() -> io::Result<Socket>,
    ) -> io::Result<Socket> {
        self.0.lock().unwrap().insert(bind()?).try_clone()
    }

    fn close(&self, _: SocketAddr) {
        self.0.lock().unwrap().take();
    }
}

#[tokio::test]
async fn a_stop_answers_forwarded_queries_and_leaves_new_ones_in_the_store() {
    let slowly = |query: &_, _: &[u8]| {
        sleep(Duration::from_millis(100));
        vec![address(query, 130)]
    };
    let upstream = Upstream::new((local_ip(130), 0), slowly, |_, _| Vec::new());
    let store = Arc::new(Store::default());
    let forwarders = vec![upstream.address];
    let config = Config { port: PORT, forwarders, ..Config::new(Clock::new()) };
    let world = World::with(Config { store: Some(store.clone()), ..config });
    let client = socket(web());
    client.send(&question(1, "www.example.com A").to_vec().unwrap()).unwrap();
    while upstream.udp_queries() == 0 {
        sleep(Duration::from_millis(1));
    }
    world.handle.stop().await;
    let late = question(2, "web A").to_vec().unwrap();
    client.send(&late).unwrap();
    drop(world);
    assert_eq!(receive(&client).metadata.id, 1);
    let stored = UdpSocket::from(store.0.lock().unwrap().take().unwrap());
    stored.set_nonblocking(false).unwrap();
    stored.set_read_timeout(client.read_timeout().unwrap()).unwrap();
    assert_eq!(stored.recv(&mut [0; 512]).unwrap(), late.len());
}
