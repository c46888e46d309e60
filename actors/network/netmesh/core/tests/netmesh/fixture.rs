//! Mesh fixtures and a fake kernel.

use crate::kernel_model;
use ipnet::Ipv4Net;
use jaco_model::NodeId;
use jaco_netmesh_core::{Change, Device, Installed, Mesh, Peer, PublicKey, Route};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

pub(crate) fn key(number: u8) -> PublicKey {
    PublicKey([number; 32])
}

pub(crate) fn net(text: &str) -> Ipv4Net {
    text.parse().unwrap()
}

pub(crate) fn endpoint(number: u8) -> SocketAddr {
    SocketAddr::from(([192, 168, 1, number], 51820))
}

pub(crate) fn peer(number: u8, blocks: &[&str]) -> (PublicKey, Peer) {
    let address = Ipv4Addr::new(10, 80, 0, number);
    let nets = std::iter::once(Ipv4Net::from(address)).chain(blocks.iter().map(|text| net(text)));
    let peer = Peer {
        node: NodeId::new(format!("n{number}")),
        address,
        endpoints: vec![endpoint(number)],
        allowed: jaco_netmesh_core::aggregated(nets),
    };
    (key(number), peer)
}

pub(crate) fn mesh(peers: impl IntoIterator<Item = (PublicKey, Peer)>) -> Mesh {
    Mesh {
        address: Ipv4Addr::new(10, 80, 0, 1),
        pool: net("10.80.0.0/12"),
        port: 51820,
        mtu: 1420,
        peers: peers.into_iter().collect(),
    }
}

/// A fake kernel that panics on any change that a real one would reject.
#[derive(Debug, Default)]
pub(crate) struct Kernel {
    pub(crate) installed: Installed,
}

impl Kernel {
    pub(crate) fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            let applied = kernel_model::apply(&mut self.installed, change);
            assert_eq!(applied, Ok(()), "{change:?} of {changes:?}");
        }
    }
}

/// Returns true if the installed configuration matches the desired one.
pub(crate) fn matches_desired(desired: &Mesh, installed: &Installed) -> bool {
    let device = Device { port: desired.port, mtu: u32::from(desired.mtu), is_up: true };
    let tunnel = Route::Tunnel { to: desired.pool, source: desired.address };
    let catch_all = Route::Unreachable { to: desired.pool };
    let allowed = |mesh: &Mesh| -> BTreeMap<PublicKey, BTreeSet<Ipv4Net>> {
        mesh.peers.iter().map(|(key, peer)| (*key, peer.allowed.clone())).collect()
    };
    let actual: BTreeMap<_, _> =
        installed.peers.iter().map(|(key, peer)| (*key, peer.allowed.clone())).collect();
    installed.device == Some(device)
        && installed.addresses == BTreeSet::from([Ipv4Net::from(desired.address)])
        && installed.routes == BTreeSet::from([tunnel, catch_all])
        && installed.sysctls.iter().all(|(sysctl, value)| *value == sysctl.desired())
        && actual == allowed(desired)
}
