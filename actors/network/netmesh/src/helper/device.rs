//! The userspace tunnel: gotatun on a TUN interface.

use super::tun::{self, DeletionWatch, TunReader, TunWriter};
use super::udp::SocketFactory;
use crate::Error;
use crate::keys::KeyPair;
use gotatun::device::{Device, DeviceBuilder, Peer};
use gotatun::x25519::PublicKey as Point;
use ipnet::Ipv4Net;
use ipnetwork::{IpNetwork, Ipv4Network};
use jaco_netmesh_core::{InstalledPeer, PeerChange, PublicKey};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// A userspace WireGuard device. It forwards packets until it is dropped.
pub(crate) struct Tunnel {
    device: Device<(SocketFactory, TunWriter, TunReader)>,
    deletion: DeletionWatch,
}

impl Tunnel {
    /// Creates the interface and binds the port. The interface is left down.
    pub(crate) async fn open(interface: &str, port: u16, key: KeyPair) -> Result<Tunnel, Error> {
        let failed = |error: gotatun::device::Error| Error::Tunnel(error.to_string());
        let opened = tun::open(interface);
        let (to, from, deletion) = opened.map_err(|error| Error::Tunnel(error.to_string()))?;
        let device = DeviceBuilder::new()
            .with_udp(SocketFactory::new())
            .with_ip_pair(to, from)
            .with_private_key(key.secret)
            .with_listen_port(port)
            .build()
            .await
            .map_err(failed)?;
        // gotatun binds no socket if the device is built without peers, nor when a peer is added
        // later. Clearing the empty peer list makes it bind.
        device.clear_peers().await.map_err(failed)?;
        Ok(Tunnel { device, deletion })
    }

    /// Listens on another port.
    pub(crate) async fn listen(&self, port: u16) -> Result<(), Error> {
        self.device.set_listen_port(port).await.map_err(|error| Error::Tunnel(error.to_string()))
    }

    /// Applies all changes under the device's write lock, so no packet sees a partial update.
    pub(crate) async fn change(&self, changes: Vec<PeerChange>) -> Result<(), Error> {
        let changed = self.device.write(async |device| {
            for change in changes {
                let key = Point::from(change.key().0);
                match change {
                    PeerChange::Remove { .. } => {
                        device.remove_peer(&key).await;
                    }
                    PeerChange::Replace { allowed, .. } => {
                        let replace = |peer: &mut gotatun::device::configure::PeerMut| {
                            peer.clear_allowed_ips();
                            peer.add_allowed_ips(networks(&allowed));
                        };
                        device.modify_peer(&key, replace).await;
                    }
                    PeerChange::Allow { allowed, .. } => {
                        device
                            .modify_peer(&key, |peer| peer.add_allowed_ips(networks(&allowed)))
                            .await;
                    }
                    PeerChange::Aim { endpoint, .. } => {
                        device.modify_peer(&key, |peer| peer.set_endpoint(Some(endpoint))).await;
                    }
                    PeerChange::Keepalive { seconds, .. } => {
                        let seconds = Some(seconds).filter(|seconds| *seconds > 0);
                        device.modify_peer(&key, |peer| peer.set_keepalive(seconds)).await;
                    }
                    PeerChange::Add { endpoint, allowed, keepalive_seconds, .. } => {
                        device.remove_peer(&key).await;
                        let mut peer = Peer::new(key).with_allowed_ips(networks(&allowed));
                        peer.endpoint = endpoint;
                        peer.keepalive = Some(keepalive_seconds).filter(|seconds| *seconds > 0);
                        device.add_peer(peer);
                    }
                }
            }
        });
        changed.await.map_err(|error| Error::Tunnel(error.to_string()))
    }

    /// Returns the listen port and the peers.
    pub(crate) async fn peers(&self) -> (u16, BTreeMap<PublicKey, InstalledPeer>) {
        let (port, peers) =
            self.device.read(async |device| (device.listen_port(), device.peers().await)).await;
        let installed = peers.into_iter().map(|found| {
            let key = PublicKey(found.peer.public_key.to_bytes());
            let peer = InstalledPeer {
                // A dual-stack socket reports IPv4-mapped IPv6 addresses.
                endpoint: found
                    .peer
                    .endpoint
                    .map(|endpoint| SocketAddr::new(endpoint.ip().to_canonical(), endpoint.port())),
                allowed: found.peer.allowed_ips.iter().filter_map(net).collect(),
                keepalive_seconds: found.peer.keepalive.unwrap_or(0),
                handshake_age: found.stats.last_handshake,
                received: u64::try_from(found.stats.rx_bytes).unwrap_or(u64::MAX),
                sent: u64::try_from(found.stats.tx_bytes).unwrap_or(u64::MAX),
            };
            (key, peer)
        });
        (port, installed.collect())
    }

    /// Waits until the tunnel fails, for example because its interface was deleted.
    pub(crate) async fn ended(&mut self) {
        tokio::select! {
            () = self.device.wait() => {}
            () = self.deletion.wait() => {}
        }
    }
}

fn networks(allowed: &BTreeSet<Ipv4Net>) -> Vec<IpNetwork> {
    let network = |net: &Ipv4Net| Ipv4Network::new(net.network(), net.prefix_len()).ok();
    allowed.iter().filter_map(network).map(IpNetwork::V4).collect()
}

fn net(network: &IpNetwork) -> Option<Ipv4Net> {
    match network.ip() {
        IpAddr::V4(ip) => Ipv4Net::new(ip, network.prefix()).ok(),
        IpAddr::V6(_) => None,
    }
}
