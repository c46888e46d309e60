//! Ports for tests that must know the number before they bind it.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use anyhow::{Context, Result};

/// Below the range from which the kernel gives ports to other sockets.
const PORTS: std::ops::Range<u16> = 20_000..30_000;

/// Returns a port that is free for TCP and UDP, as is the one before it. No other test gets them
/// while this process lives.
pub fn reserve_port() -> Result<u16> {
    let is_free = |port| {
        let address = (Ipv4Addr::UNSPECIFIED, port);
        TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
    };
    let reserve = |port: &u16| {
        let name = SocketAddr::from_abstract_name(format!("jaco-test-port-{port}"));
        let lock = name.and_then(|name| UnixDatagram::bind_addr(&name));
        // The kernel releases the name when the process ends.
        lock.map(std::mem::forget).is_ok() && is_free(*port) && is_free(port - 1)
    };
    PORTS.step_by(2).find(reserve).context("no port is free")
}
