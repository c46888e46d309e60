//! Plans the minimal changes from the installed to the desired mesh.
//!
//! A prefix that moves is removed from its old peer before it is added to the new one, so two peers
//! never share an address. Peers are identified by their full public key, and unchanged peers are
//! not touched.

use crate::PublicKey;
use crate::prefixes::intersection;
use crate::types::{Installed, InstalledPeer, KEEPALIVE_SECONDS, Mesh, Peer, Route, Sysctl};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// One change of the kernel or the tunnel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Create the tunnel interface if it is missing, and set this node's key and the UDP port.
    EnsureDevice {
        port: u16,
    },
    SetMtu(u16),
    /// Set the interface up or down.
    SetUp(bool),
    /// Set a sysctl to its required value. A sysctl that does not exist is skipped.
    SetSysctl(Sysctl),
    /// Add a /32 address to the interface.
    AddAddress(Ipv4Addr),
    /// Remove an address from the interface.
    RemoveAddress(Ipv4Net),
    AddRoute(Route),
    RemoveRoute(Route),
    Peer(PeerChange),
}

/// A change of one peer. Consecutive changes are applied as one batch, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerChange {
    /// Remove the peer if it exists.
    Remove { key: PublicKey },
    /// Replace the peer's allowed IPs.
    Replace { key: PublicKey, allowed: BTreeSet<Ipv4Net> },
    /// Add to the peer's allowed IPs.
    Allow { key: PublicKey, allowed: BTreeSet<Ipv4Net> },
    /// Set the peer's endpoint.
    Aim { key: PublicKey, endpoint: SocketAddr },
    /// Set the keepalive interval.
    Keepalive { key: PublicKey, seconds: u16 },
    /// Add a peer, replacing any peer with the same key.
    Add {
        key: PublicKey,
        endpoint: Option<SocketAddr>,
        allowed: BTreeSet<Ipv4Net>,
        keepalive_seconds: u16,
    },
}

/// Returns the changes that turn `installed` into `desired`.
///
/// If the interface is missing, its addresses, routes and peers in `installed` are ignored.
pub fn plan(desired: &Mesh, installed: &Installed) -> Vec<Change> {
    let mut changes = Vec::new();
    let empty = Installed::default();
    let actual = if installed.device.is_some() { installed } else { &empty };
    // This route comes first, so that no packet leaves unencrypted during the setup.
    let catch_all = Route::Unreachable { to: desired.pool };
    if !installed.routes.contains(&catch_all) {
        changes.push(Change::AddRoute(catch_all));
    }
    let device = actual.device;
    if device.is_none_or(|device| device.port != desired.port) {
        changes.push(Change::EnsureDevice { port: desired.port });
    }
    if device.is_none_or(|device| device.mtu != u32::from(desired.mtu)) {
        changes.push(Change::SetMtu(desired.mtu));
    }
    for sysctl in Sysctl::ALL {
        let current = installed.sysctls.get(&sysctl);
        // If the interface exists and the sysctl does not, this kernel lacks the sysctl. Those of
        // IPv6 are also missing while the MTU is below 1280.
        if current.map_or(device.is_none(), |value| *value != sysctl.desired()) {
            changes.push(Change::SetSysctl(sysctl));
        }
    }
    plan_peers(desired, actual, &mut changes);
    let address = Ipv4Net::from(desired.address);
    if !actual.addresses.contains(&address) {
        changes.push(Change::AddAddress(desired.address));
    }
    if device.is_none_or(|device| !device.is_up) {
        changes.push(Change::SetUp(true));
    }
    // The kernel accepts this route only if the interface is up and has the source address.
    let tunnel = Route::Tunnel { to: desired.pool, source: desired.address };
    if !actual.routes.contains(&tunnel) {
        changes.push(Change::AddRoute(tunnel));
    }
    let others = installed.routes.iter().filter(|route| **route != tunnel && **route != catch_all);
    let gone_with_it = |route: &Route| device.is_none() && matches!(route, Route::Tunnel { .. });
    changes.extend(
        others.filter(|route| !gone_with_it(route)).map(|route| Change::RemoveRoute(*route)),
    );
    let others = actual.addresses.iter().filter(|other| **other != address);
    changes.extend(others.map(|other| Change::RemoveAddress(*other)));
    changes
}

/// Plans in three phases: remove obsolete peers, revoke prefixes, grant prefixes.
fn plan_peers(desired: &Mesh, installed: &Installed, changes: &mut Vec<Change>) {
    let obsolete = installed.peers.keys().filter(|key| !desired.peers.contains_key(*key));
    let mut peers: Vec<PeerChange> = obsolete.map(|key| PeerChange::Remove { key: *key }).collect();
    let mut grants = Vec::new();
    for (key, peer) in &desired.peers {
        match installed.peers.get(key) {
            Some(actual) => plan_peer(*key, peer, actual, &mut peers, &mut grants),
            None => grants.push(add_peer(*key, peer)),
        }
    }
    peers.append(&mut grants);
    changes.extend(peers.into_iter().map(Change::Peer));
}

/// Returns the change that adds `peer` with its best endpoint.
pub(crate) fn add_peer(key: PublicKey, peer: &Peer) -> PeerChange {
    PeerChange::Add {
        key,
        endpoint: peer.endpoints.first().copied(),
        allowed: peer.allowed.clone(),
        keepalive_seconds: KEEPALIVE_SECONDS,
    }
}

fn plan_peer(
    key: PublicKey,
    desired: &Peer,
    actual: &InstalledPeer,
    revocations: &mut Vec<PeerChange>,
    grants: &mut Vec<PeerChange>,
) {
    let mut left = actual.allowed.clone();
    let kept = intersection(&actual.allowed, &desired.allowed);
    let loses =
        !actual.allowed.iter().all(|net| desired.allowed.iter().any(|wanted| wanted.contains(net)));
    if loses {
        revocations.push(PeerChange::Replace { key, allowed: kept.clone() });
        left = kept;
    }
    if left.is_subset(&desired.allowed) {
        let more: BTreeSet<Ipv4Net> = desired.allowed.difference(&left).copied().collect();
        if !more.is_empty() {
            grants.push(PeerChange::Allow { key, allowed: more });
        }
    } else {
        // The addresses are covered by different prefixes, for example after two blocks were
        // aggregated.
        grants.push(PeerChange::Replace { key, allowed: desired.allowed.clone() });
    }
    if actual.keepalive_seconds != KEEPALIVE_SECONDS {
        grants.push(PeerChange::Keepalive { key, seconds: KEEPALIVE_SECONDS });
    }
    // An existing endpoint is kept, because WireGuard may have learned it from the peer's packets.
    if let (None, Some(endpoint)) = (actual.endpoint, desired.endpoints.first()) {
        grants.push(PeerChange::Aim { key, endpoint: *endpoint });
    }
}

impl PeerChange {
    pub fn key(&self) -> PublicKey {
        match self {
            PeerChange::Remove { key }
            | PeerChange::Replace { key, .. }
            | PeerChange::Allow { key, .. }
            | PeerChange::Aim { key, .. }
            | PeerChange::Keepalive { key, .. }
            | PeerChange::Add { key, .. } => *key,
        }
    }
}
