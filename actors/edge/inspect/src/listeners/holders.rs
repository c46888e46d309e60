//! Finds the process that holds an address, through `/proc`.
//!
//! The kernel shows the sockets of another user's process only with `CAP_SYS_PTRACE`, which the
//! systemd unit does not grant. Such a holder stays unknown.

use jaco_model::spec::Protocol;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The number of descriptors that are examined in each process. Servers open their listeners early.
const DESCRIPTORS_MAX: usize = 4_096;

/// The state `TCP_LISTEN` in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// A protocol and a local address.
pub(super) type Socket = (Protocol, SocketAddr);

/// The process that has a socket.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Holder {
    ThisProcess,
    Program(String),
}

/// A line of `/proc/net/tcp` or its siblings.
#[derive(Debug, PartialEq, Eq)]
struct Bound {
    address: SocketAddr,
    is_listening: bool,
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

/// Returns the listening TCP sockets, or all UDP sockets.
fn bound_sockets(protocol: Protocol) -> Vec<Bound> {
    let paths = match protocol {
        Protocol::Tcp => ["/proc/net/tcp", "/proc/net/tcp6"],
        Protocol::Udp => ["/proc/net/udp", "/proc/net/udp6"],
    };
    let mut sockets = Vec::new();
    for file in paths.into_iter().filter_map(|path| File::open(path).ok()) {
        let lines = BufReader::new(file).lines().map_while(Result::ok);
        // Listeners precede the connections, which may be many.
        let bound = lines.filter_map(|line| parse(&line));
        sockets.extend(bound.take_while(|bound| bound.is_listening || protocol == Protocol::Udp));
    }
    sockets
}

fn parse(line: &str) -> Option<Bound> {
    let columns: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, state, _, _, _, _, _, inode, ..] = columns[..] else { return None };
    let (words, port) = local.split_once(':')?;
    // The address is printed as 32-bit words in the byte order of the host.
    let mut bytes = Vec::new();
    for start in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?),
    };
    let address = SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?);
    Some(Bound { address, is_listening: state == LISTENING, inode: inode.parse().ok()? })
}

/// Returns the id of a process that has each of these sockets. This process is tried first.
fn owners(inodes: &BTreeSet<u64>) -> BTreeMap<u64, u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut owners = BTreeMap::new();
    for pid in [std::process::id()].into_iter().chain(pids) {
        if owners.len() == inodes.len() {
            break;
        }
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        let held = descriptors.take(DESCRIPTORS_MAX).filter_map(|entry| inode_of(&entry.path()));
        for inode in held.filter(|inode| inodes.contains(inode)) {
            owners.entry(inode).or_insert(pid);
        }
    }
    owners
}

/// Returns the inode of the socket behind a descriptor.
fn inode_of(descriptor: &Path) -> Option<u64> {
    let target = fs::read_link(descriptor).ok()?;
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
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
