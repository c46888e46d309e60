//! Tests of queries over UDP.

use crate::world::{World, local_ip, question, receive, resolve, socket, summarize, web, zones};
use hickory_proto::op::ResponseCode;
use jaco_dns_core::{Effect, Zones};
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn only_local_containers_are_answered() {
    let world = World::new(&[]);
    let outsider = socket(local_ip(99));
    outsider.send(&question(1, "web A").to_vec().unwrap()).unwrap();
    let web_addresses = (ResponseCode::NoError, vec![local_ip(2), local_ip(3)]);
    for source in [local_ip(2), local_ip(3), local_ip(4)] {
        assert_eq!(summarize(&resolve(source, "WEB.webshop A")), web_addresses);
        assert_eq!(summarize(&resolve(source, "nope A")).0, ResponseCode::NXDomain);
        let answer = resolve(source, "web AAAA");
        assert_eq!((summarize(&answer).0, answer.authorities.len()), (ResponseCode::NoError, 1));
    }
    // This query was sent first, so an answer would have arrived by now.
    outsider.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    assert!(outsider.recv(&mut [0; 512]).is_err());
    let counts = world.handle.counts();
    assert_eq!((counts.answered, counts.ignored), (9, 1));
}

#[test]
fn new_zones_apply_immediately() {
    let world = World::new(&[]);
    assert_eq!(summarize(&resolve(web(), "web A")).1.len(), 2);
    world.handle.run(Effect::Serve(Arc::new(Zones::default())));
    world.handle.run(Effect::Serve(zones(&[])));
    assert_eq!(summarize(&resolve(web(), "tasks.web A")).1.len(), 3);
}

#[test]
fn the_protocol_is_kept_on_the_wire() {
    let _world = World::new(&[]);
    let socket = socket(web());
    let exchange = |bytes: &[u8]| {
        socket.send(bytes).unwrap();
        let mut packet = [0; 4096];
        let length = socket.recv(&mut packet).unwrap();
        packet[..length].to_vec()
    };
    let good = question(9, "wEb A").to_vec().unwrap();
    let with = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut packet = good.clone();
        change(&mut packet);
        exchange(&packet)
    };
    let code = |answer: Vec<u8>| answer[3] & 15;
    assert_eq!(&exchange(&good)[12..16], b"\x03wEb", "case is echoed");
    assert_eq!(code(with(&|p| p[5] = 0)), 1, "no question");
    assert_eq!(code(with(&|p| p[5] = 2)), 1, "two questions");
    assert_eq!(code(with(&|p| p.truncate(14))), 1, "cut");
    assert_eq!(code(with(&|p| p[2] = 15 << 3)), 4, "opcode");
    assert_eq!(code(with(&|p| p[20] = 3)), 5, "class");
    assert_eq!(code(with(&|p| p[18] = 252)), 5, "transfer");
    let badvers = with(&|p| {
        p[11] = 1;
        p.extend([0, 0, 41, 16, 0, 0, 100, 0x80, 0, 0, 0]);
    });
    assert_eq!(badvers[badvers.len() - 6..], [1, 0, 0x80, 0, 0, 0]);
    let edns = with(&|p| {
        p[11] = 1;
        p.extend(b"\0\0\x29\x10\0\0\0\xff\xff\0\x07\0\x64\0\x03abc");
    });
    assert_eq!(edns[edns.len() - 11..], [0, 0, 41, 4, 0xd0, 0, 0, 0x80, 0, 0, 0]);
}

#[test]
fn the_responder_survives_garbage() {
    let world = World::new(&[]);
    let socket = socket(web());
    let mut state = 1_u64;
    for round in 0..600_usize {
        let mut noise = Vec::new();
        for _ in 0..round % 300 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            noise.push((state >> 56) as u8);
        }
        socket.send(&noise).unwrap();
    }
    // The garbage may have filled the receive buffer, so retry dropped queries.
    let other = crate::world::socket(local_ip(3));
    other.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let packet = question(1, "web A").to_vec().unwrap();
    let is_answered = (0..100).any(|_| {
        other.send(&packet).unwrap();
        other.recv(&mut [0; 512]).is_ok()
    });
    assert!(is_answered);
    assert_eq!(summarize(&resolve(web(), "web A")).0, ResponseCode::NoError);
    drop(world);
}

#[test]
fn the_rate_limit_applies_per_container() {
    let world = World::new(&[]);
    let socket = socket(web());
    let packet = question(1, "web A").to_vec().unwrap();
    let mut sent = 0_u64;
    // Send until the rate and the burst are exceeded, however slow the machine is.
    while world.handle.counts().rate_limited == 0 {
        for _ in 0..500 {
            drop(socket.send(&packet));
        }
        sent += 500;
        assert!(sent < 1_000_000, "{:?}", world.handle.counts());
    }
    assert!(world.handle.counts().answered >= 2_000);
    // The flood may have filled the receive buffer, so retry dropped queries.
    let other = crate::world::socket(local_ip(3));
    other.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let is_answered = (0..100).any(|_| {
        other.send(&packet).unwrap();
        other.recv(&mut [0; 512]).is_ok()
    });
    assert!(is_answered);
}

#[test]
fn answers_come_from_the_gateway() {
    let _world = World::new(&[]);
    let socket = UdpSocket::bind((web(), 0)).unwrap();
    socket.set_read_timeout(Some(crate::world::TIMEOUT)).unwrap();
    let gateway = (local_ip(1), crate::world::PORT);
    socket.send_to(&question(1, "web A").to_vec().unwrap(), gateway).unwrap();
    let (_, peer) = socket.recv_from(&mut [0; 512]).unwrap();
    assert_eq!(peer, gateway.into());
    socket.connect(gateway).unwrap();
    socket.send(&question(2, "web A").to_vec().unwrap()).unwrap();
    assert_eq!(receive(&socket).metadata.id, 2);
}
