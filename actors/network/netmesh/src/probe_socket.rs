//! The UDP socket for probes, bound only to the mesh address.

use crate::Error;
use jaco_kit::{Branch, task};
use jaco_netmesh_core::{PROBE_PORT, Probe};
use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;

/// Larger than any probe.
const PACKET: usize = 65_536;

/// A socket that receives until it is dropped.
#[derive(Debug)]
pub(crate) struct ProbeSocket {
    pub(crate) address: Ipv4Addr,
    socket: Arc<UdpSocket>,
    _receiving: task::AbortOnDrop,
}

impl ProbeSocket {
    /// Binds the socket and calls `on_probe` with the sender and content of each probe.
    pub(crate) async fn open(
        address: Ipv4Addr,
        on_probe: impl Fn(Ipv4Addr, Probe) + Send + 'static,
    ) -> Result<ProbeSocket, Error> {
        let socket = UdpSocket::bind((address, PROBE_PORT)).await;
        let socket = Arc::new(socket.map_err(Error::io("bind the probe socket"))?);
        // Set DF, because a fragmented MTU probe would prove nothing.
        set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)
            .map_err(|error| Error::io("disable fragmentation")(error.into()))?;
        let receive = receive(socket.clone(), on_probe);
        let receiving = tokio::spawn(task::essential(Branch::Network, "mesh-probes", receive));
        Ok(ProbeSocket { address, socket, _receiving: task::AbortOnDrop::of(&receiving) })
    }

    /// Sends a probe. A failed send counts as packet loss.
    pub(crate) fn send(&self, to: Ipv4Addr, probe: &Probe, size: Option<u16>) {
        let sent = self.socket.try_send_to(&probe.to_bytes(size), (to, PROBE_PORT).into());
        if let Err(error) = sent {
            tracing::trace!(%to, %error, "probe not sent");
        }
    }
}

async fn receive(socket: Arc<UdpSocket>, on_probe: impl Fn(Ipv4Addr, Probe)) {
    let mut packet = vec![0; PACKET];
    loop {
        match socket.recv_from(&mut packet).await {
            Ok((length, from)) if from.port() == PROBE_PORT => {
                let probe = packet.get(..length).and_then(Probe::from_bytes);
                if let (IpAddr::V4(ip), Some(probe)) = (from.ip(), probe) {
                    on_probe(ip, probe);
                }
            }
            Ok(_) => {}
            // An ICMP error for an earlier probe, such as "unreachable".
            Err(error) => {
                tracing::trace!(%error, "cannot receive a probe");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}
