//! Sends three kinds of packets from a container through a host's firewall to another node.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::policy::{block, bridge_name, host};
use crate::measure::stopwatch;
use crate::netns::{Netns, received_packets};

/// Packets per sample.
const PACKETS: u32 = 60_000;
/// Number of flows, except for [`Kind::New`].
const FLOWS: u16 = 48;
/// The first destination port.
const PORT: u16 = 5_000;
/// Number of destination blocks, all in the same scope.
const BLOCKS: u32 = 3;
/// A fixed MAC address for the other node, which avoids ARP.
const REMOTE_MAC: &str = "02:00:00:00:00:02";
const TIMEOUT: Duration = Duration::from_secs(10);

/// The conntrack state of a sample's packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The flow has seen a reply. Nearly all real packets are of this kind.
    Established,
    /// The flow has no reply, so every packet traverses the rules and set lookups.
    Unanswered,
    /// Every packet starts a flow, so the kernel also creates a conntrack entry.
    New,
}

impl Kind {
    pub(super) const ALL: [Kind; 3] = [Kind::Established, Kind::Unanswered, Kind::New];

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Established => "a packet of 48 established flows through the host",
            Kind::Unanswered => "a packet of 48 unanswered flows through the host",
            Kind::New => "the first packet of a flow through the host",
        }
    }
}

/// A container behind a bridge, its host, and remote containers of the same scope.
pub(super) struct Topology {
    pub(super) router: Netns,
    container: Netns,
    remote: Netns,
}

impl Topology {
    /// The container is in scope 0. A veth pair with the mesh interface's name replaces the mesh:
    /// the same rules match, and no time is spent on encryption.
    pub(super) fn new() -> Result<Topology> {
        let (router, container, remote) = (Netns::new()?, Netns::new()?, Netns::new()?);
        let (bridge, gateway) = (bridge_name(0), host(block(0, 0), 1));
        router.ip(&format!("link add {bridge} type bridge"))?;
        router.ip(&format!("address add {gateway}/26 dev {bridge}"))?;
        router.ip(&format!("link set {bridge} up"))?;
        router.link("port", &container, "eth0")?;
        router.ip(&format!("link set port master {bridge}"))?;
        container.ip(&format!("address add {}/26 dev eth0", container_address()))?;
        container.ip(&format!("route add default via {gateway}"))?;
        router.link("wg-jaco", &remote, "wg-jaco")?;
        remote.ip(&format!("link set wg-jaco address {REMOTE_MAC}"))?;
        router.ip("address add 10.80.0.1/32 dev wg-jaco")?;
        router.ip("route add 10.80.0.0/12 dev wg-jaco src 10.80.0.1")?;
        remote.ip("address add 10.80.0.2/32 dev wg-jaco")?;
        remote.ip("route add 10.80.0.1 dev wg-jaco")?;
        remote.ip("route add default via 10.80.0.1")?;
        for part in 1..=BLOCKS {
            remote.ip(&format!("address add {}/32 dev wg-jaco", answering(part)))?;
            for address in [answering(part), silent(part)] {
                let words = format!("neigh add {address} lladdr {REMOTE_MAC} dev wg-jaco");
                router.ip(&words)?;
            }
        }
        router.sysctl("ipv4/ip_forward", "1")?;
        // Expire flows quickly to keep the conntrack table small.
        router.sysctl("netfilter/nf_conntrack_udp_timeout", "2")?;
        for (netns, interface) in [
            (&router, "all"),
            (&router, bridge.as_str()),
            (&router, "wg-jaco"),
            (&remote, "all"),
            (&remote, "wg-jaco"),
        ] {
            netns.sysctl(&format!("ipv4/conf/{interface}/rp_filter"), "0")?;
        }
        // The sending CPU does all the work for a packet, so the send time is the full cost.
        container.pin(0)?;
        Ok(Topology { router, container, remote })
    }

    /// Returns the nanoseconds per delivered 64-byte datagram.
    pub(super) fn cost(&self, kind: Kind) -> Result<f64> {
        let _answers = match kind {
            Kind::Established => Some(self.answer_once()?),
            Kind::Unanswered | Kind::New => None,
        };
        let sockets = self.container.run(move || sockets(kind))?;
        let before = self.remote.run(|| received_packets("wg-jaco"))?;
        let took = self.container.run(move || {
            let clock = stopwatch();
            // Send errors are ignored because the receiver counts the packets.
            match kind {
                Kind::New => first_packets(&sockets),
                Kind::Established | Kind::Unanswered => {
                    for socket in sockets.iter().cycle().take(PACKETS as usize) {
                        let _ = socket.send(&[0; 64]);
                    }
                }
            }
            Ok(clock())
        })?;
        let arrived = self.remote.run(|| received_packets("wg-jaco"))?.saturating_sub(before);
        let least = u64::from(PACKETS) * 9 / 10;
        ensure!(arrived >= least, "{}: of {PACKETS} only {arrived} arrived", kind.name());
        Ok(took.as_secs_f64() * 1e9 / arrived as f64)
    }

    /// Replies to the first packet of each flow. The ports stay open until the result is dropped.
    fn answer_once(&self) -> Result<Vec<UdpSocket>> {
        self.remote.run(|| {
            let mut open = Vec::new();
            for flow in 0..FLOWS {
                let (part, port) = (1 + u32::from(flow) % BLOCKS, PORT + flow);
                let socket = UdpSocket::bind((answering(part), port))?;
                socket.set_read_timeout(Some(TIMEOUT))?;
                let answering = socket.try_clone()?;
                std::thread::spawn(move || {
                    let mut packet = [0; 64];
                    // The sender reports a missing reply.
                    if let Ok((length, peer)) = answering.recv_from(&mut packet) {
                        let _ = answering.send_to(&packet[..length], peer);
                    }
                });
                open.push(socket);
            }
            Ok(open)
        })
    }
}

/// Opens the container's sockets: one per flow, or one per block for [`Kind::New`]. Established
/// flows complete a round trip first.
fn sockets(kind: Kind) -> Result<Vec<UdpSocket>> {
    let count = if kind == Kind::New { BLOCKS as u16 } else { FLOWS };
    let mut sockets = Vec::new();
    for flow in 0..count {
        let part = 1 + u32::from(flow) % BLOCKS;
        let socket = UdpSocket::bind((container_address(), 0))?;
        let to = if kind == Kind::Established { answering(part) } else { silent(part) };
        if kind != Kind::New {
            socket.connect((to, PORT + flow))?;
        }
        if kind == Kind::Established {
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.send(&[0; 64])?;
            socket.recv(&mut [0; 64]).context("a flow was not answered")?;
        }
        sockets.push(socket);
    }
    Ok(sockets)
}

/// Sends every packet to a different address or port, so that each starts a flow.
fn first_packets(sockets: &[UdpSocket]) {
    let each = PACKETS / BLOCKS;
    for port in 0..each {
        for (part, socket) in (1..).zip(sockets) {
            let _ = socket.send_to(&[0; 64], (silent(part), 10_000 + port as u16));
        }
    }
}

fn container_address() -> Ipv4Addr {
    host(block(0, 0), 2)
}

/// Returns the address of a remote container that replies.
fn answering(part: u32) -> Ipv4Addr {
    host(block(0, part), 2)
}

/// Returns a remote address whose node drops the packets.
fn silent(part: u32) -> Ipv4Addr {
    host(block(0, part), 3)
}
