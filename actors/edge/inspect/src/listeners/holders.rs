//! Finds the process that holds an address, through `/proc`.
//!
//! The kernel shows the sockets of another user's process only with `CAP_SYS_PTRACE`, which the
//! systemd unit does not grant. Such a holder stays unknown.

use jaco_model::spec::Protocol;
use procfs::net::{self, TcpState};
use procfs::process::{FDTarget, Process};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;

/// The number of descriptors that are examined in each process. Servers open their listeners early.
const DESCRIPTORS_MAX: usize = 4_096;

/// A protocol and a local address.
pub(super) type Socket = (Protocol, SocketAddr);

/// The process that has a socket.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Holder {
    ThisProcess,
    Program(String),
}

/// A socket that occupies its address.
struct Bound {
    address: SocketAddr,
    inode: u64,
}

/// Returns the holder of each socket for which one can be found. Blocks.
pub(super) fn find(sockets: &[Socket]) -> BTreeMap<Socket, Holder> {
    let mut candidates = Vec::new();
    for protocol in BTreeSet::from_iter(sockets.iter().map(|(protocol, _)| *protocol)) {
        let table = bound_sockets(protocol);
        for socket in sockets.iter().filter(|socket| socket.0 == protocol) {
            let colliding = table.iter().filter(|bound| collides(bound.address, socket.1));
            candidates.extend(colliding.map(|bound| (*socket, bound.address, bound.inode)));
        }
    }
    // The best match comes first. A stub resolver on loopback is rarely the obstacle for port 53.
    candidates
        .sort_by_key(|(socket, address, _)| (*address != socket.1, address.ip().is_loopback()));
    let owners = owners(&candidates.iter().map(|(.., inode)| *inode).collect());
    let mut holders = BTreeMap::new();
    for (socket, address, inode) in candidates {
        let holder = match owners.get(&inode) {
            Some(&pid) if pid != std::process::id() => program(pid).map(Holder::Program),
            Some(_) if address == socket.1 => Some(Holder::ThisProcess),
            Some(_) | None => None,
        };
        if let Some(holder) = holder {
            holders.entry(socket).or_insert(holder);
        }
    }
    holders
}

/// Returns true if a socket at `bound` can prevent a bind to `wanted`. One at `[::]` may take IPv4
/// too.
fn collides(bound: SocketAddr, wanted: SocketAddr) -> bool {
    let ip = bound.ip().to_canonical();
    let is_same_family = ip.is_ipv4() == wanted.is_ipv4();
    bound.port() == wanted.port()
        && (ip == wanted.ip()
            || (ip.is_unspecified() && (is_same_family || ip.is_ipv6()))
            || (wanted.ip().is_unspecified() && is_same_family))
}

/// Returns the listening TCP sockets, or all UDP sockets. A kernel without IPv6 has no second table.
fn bound_sockets(protocol: Protocol) -> Vec<Bound> {
    match protocol {
        Protocol::Tcp => {
            let sockets = [net::tcp(), net::tcp6()].into_iter().flatten().flatten();
            let listening = sockets.filter(|socket| socket.state == TcpState::Listen);
            listening.map(|tcp| Bound { address: tcp.local_address, inode: tcp.inode }).collect()
        }
        Protocol::Udp => {
            let sockets = [net::udp(), net::udp6()].into_iter().flatten().flatten();
            sockets.map(|udp| Bound { address: udp.local_address, inode: udp.inode }).collect()
        }
    }
}

/// Returns the id of a process that has each of these sockets. This process is tried first.
fn owners(inodes: &BTreeSet<u64>) -> BTreeMap<u64, u32> {
    let others = procfs::process::all_processes().into_iter().flatten();
    let mut owners = BTreeMap::new();
    for process in [Process::myself()].into_iter().chain(others).flatten() {
        if owners.len() == inodes.len() {
            break;
        }
        for descriptor in process.fd().into_iter().flatten().take(DESCRIPTORS_MAX).flatten() {
            if let FDTarget::Socket(inode) = descriptor.target
                && inodes.contains(&inode)
            {
                owners.entry(inode).or_insert(process.pid.cast_unsigned());
            }
        }
    }
    owners
}

fn program(pid: u32) -> Option<String> {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(name.replace(char::is_control, ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;
    use std::os::fd::OwnedFd;
    use std::process::Command;

    #[test]
    fn the_program_that_has_a_socket_is_named() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let held = (Protocol::Udp, socket.local_addr().unwrap());
        let wildcard = (Protocol::Udp, SocketAddr::from(([0, 0, 0, 0], held.1.port())));
        assert_eq!(find(&[held, wildcard]), BTreeMap::from([(held, Holder::ThisProcess)]));

        let mut child = Command::new("cat").stdin(OwnedFd::from(socket)).spawn().unwrap();
        let found = find(&[wildcard]);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(matches!(found.get(&wildcard), Some(Holder::Program(_))), "{found:?}");
    }

    #[test]
    fn a_socket_of_the_other_family_collides_only_at_the_ipv6_wildcard() {
        for (bound, wanted, expected) in [
            ("127.0.0.1:22", "0.0.0.0:22", true),
            ("0.0.0.0:22", "10.0.0.1:22", true),
            ("[::]:22", "0.0.0.0:22", true),
            ("[::ffff:10.0.0.1]:22", "10.0.0.1:22", true),
            ("0.0.0.0:22", "[::]:22", false),
            ("[::1]:22", "0.0.0.0:22", false),
            ("127.0.0.1:22", "10.0.0.1:22", false),
            ("0.0.0.0:23", "0.0.0.0:22", false),
        ] {
            let collision = collides(bound.parse().unwrap(), wanted.parse().unwrap());
            assert_eq!(collision, expected, "{bound} and {wanted}");
        }
    }
}
