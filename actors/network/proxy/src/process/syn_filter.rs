//! A socket filter (classic BPF) with which a listener ignores new connections to the entry's address.
//!
//! The client sends its SYN again, and reaches the next holder. Handshakes that have begun complete.

use crate::sockets::socket_key;
use jaco_model::spec::{EntryAddress, Protocol};
use socket2::{SockFilter, Socket};
use std::io;
use std::net::IpAddr;

const LOAD_BYTE: u16 = 0x30;
const LOAD_WORD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;

/// `SKF_NET_OFF`, the offset of the IP header. Offset 0 is the TCP header.
const IP_HEADER: u32 = 0xfff0_0000;
const IPV4_DESTINATION: u32 = IP_HEADER + 16;
const IPV6_DESTINATION: u32 = IP_HEADER + 24;
const TCP_FLAGS: u32 = 13;
const SYN: u32 = 0x02;
const ACK: u32 = 0x10;

/// Does nothing to a UDP socket, or to one of a family that the entry lacks.
pub(super) fn attach(socket: &Socket, entry: EntryAddress) -> io::Result<()> {
    let Some((Protocol::Tcp, bound)) = socket_key(socket) else { return Ok(()) };
    match entry.all().find(|address| address.is_ipv4() == bound.is_ipv4()) {
        Some(IpAddr::V4(ipv4)) => socket.attach_filter(&program(IPV4_DESTINATION, &ipv4.octets())),
        Some(IpAddr::V6(ipv6)) => socket.attach_filter(&program(IPV6_DESTINATION, &ipv6.octets())),
        None => Ok(()),
    }
}

pub(super) fn detach(socket: &Socket) {
    // This fails for a socket without a filter.
    let _ = socket.detach_filter();
}

fn program(offset: u32, destination: &[u8]) -> Vec<SockFilter> {
    let (words, _) = destination.as_chunks::<4>();
    // Each mismatch jumps to the last instruction, which accepts the packet.
    let mut to_last = 2 * words.len() as u8 + 1;
    let mut program = vec![
        SockFilter::new(LOAD_BYTE, 0, 0, TCP_FLAGS),
        SockFilter::new(AND, 0, 0, SYN | ACK),
        SockFilter::new(JUMP_IF_EQUAL, 0, to_last, SYN),
    ];
    for (offset, word) in (offset..).step_by(4).zip(words) {
        to_last -= 2;
        program.push(SockFilter::new(LOAD_WORD, 0, 0, offset));
        program.push(SockFilter::new(JUMP_IF_EQUAL, 0, to_last, u32::from_be_bytes(*word)));
    }
    program.push(SockFilter::new(RETURN, 0, 0, 0));
    program.push(SockFilter::new(RETURN, 0, 0, u32::MAX));
    program
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::socket_pool::SocketPool;
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    #[test]
    fn only_connections_to_the_entry_wait_and_the_next_proxy_takes_them_again() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let socket = Socket::from(listener);
        let entry = |last: u8| EntryAddress { ipv4: [127, 0, 0, last].into(), ipv6: None };
        let connect = |millis| TcpStream::connect_timeout(&address, Duration::from_millis(millis));

        attach(&socket, entry(2)).unwrap();
        connect(5_000).unwrap();
        attach(&socket, entry(1)).unwrap();
        assert_eq!(connect(100).unwrap_err().kind(), io::ErrorKind::TimedOut);
        let pool = SocketPool::default();
        pool.inherit(vec![socket]);
        connect(5_000).unwrap();
    }
}
