//! Tests of opening and closing listeners.

use crate::world::{PORT, World, local_ip, resolve, sleep, summarize, web};
use hickory_proto::op::ResponseCode;
use jaco_dns_core::Effect;
use std::net::{TcpListener, UdpSocket};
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
    let socket = crate::world::socket(web());
    world.listen("lo", local_ip(1)).unwrap();
    socket.send(&crate::world::question(4, "web A").to_vec().unwrap()).unwrap();
    assert_eq!(crate::world::receive(&socket).metadata.id, 4);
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
