//! An in-memory model of how the kernel and the tunnel apply changes.
//!
//! Tests and the simulator use it. The driver's tests check that the real ones behave the same way.

use ipnet::Ipv4Net;
use jaco_netmesh_core::{Change, Device, Installed, InstalledPeer, PeerChange, Route, Sysctl};

/// MTU of a new interface.
const FRESH_MTU: u32 = 1500;

/// Initial sysctl value of a new interface. It differs from every desired value.
const FRESH_SYSCTL: u32 = 9;

/// The reason why the kernel or the tunnel would reject a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rejected(pub(crate) &'static str);

/// Applies one change.
///
/// # Errors
/// Fails if a prerequisite is missing or the allowed IPs of two peers overlap. `kernel` is then
/// unchanged, except that an overlapping peer change is not undone.
pub(crate) fn apply(kernel: &mut Installed, change: &Change) -> Result<(), Rejected> {
    match change {
        Change::EnsureDevice { port } => ensure_device(kernel, *port),
        Change::SetMtu(mtu) => device(kernel)?.mtu = u32::from(*mtu),
        Change::SetUp(is_up) => {
            device(kernel)?.is_up = *is_up;
            if !is_up {
                delete_tunnel_routes(kernel);
            }
        }
        Change::SetSysctl(sysctl) => {
            kernel.sysctls.insert(*sysctl, sysctl.desired());
        }
        Change::AddAddress(address) => {
            device(kernel)?;
            kernel.addresses.insert(Ipv4Net::from(*address));
        }
        Change::RemoveAddress(net) => {
            kernel.addresses.remove(net);
        }
        Change::AddRoute(route) => add_route(kernel, *route)?,
        Change::RemoveRoute(route) => {
            kernel.routes.remove(route);
        }
        Change::Peer(change) => {
            device(kernel)?;
            change_peer(kernel, change)?;
            check_peers(kernel)?;
        }
    }
    Ok(())
}

/// Deletes the interface with its addresses, peers and routes.
pub(crate) fn delete_device(kernel: &mut Installed) {
    kernel.device = None;
    kernel.addresses.clear();
    kernel.peers.clear();
    delete_tunnel_routes(kernel);
}

fn ensure_device(kernel: &mut Installed, port: u16) {
    if let Some(device) = &mut kernel.device {
        device.port = port;
        return;
    }
    delete_device(kernel);
    kernel.device = Some(Device { port, mtu: FRESH_MTU, is_up: false });
    kernel.sysctls.extend(Sysctl::ALL.map(|sysctl| (sysctl, FRESH_SYSCTL)));
}

fn device(kernel: &mut Installed) -> Result<&mut Device, Rejected> {
    kernel.device.as_mut().ok_or(Rejected("there is no interface"))
}

/// The kernel deletes the routes of an interface that is deleted or set down.
fn delete_tunnel_routes(kernel: &mut Installed) {
    kernel.routes.retain(|route| matches!(route, Route::Unreachable { .. }));
}

fn add_route(kernel: &mut Installed, route: Route) -> Result<(), Rejected> {
    if let Route::Tunnel { to, source } = route {
        if !device(kernel)?.is_up {
            return Err(Rejected("a route needs its interface up"));
        }
        if !kernel.addresses.contains(&Ipv4Net::from(source)) {
            return Err(Rejected("a source must be an address of the host"));
        }
        // A route with the same destination and metric is replaced.
        kernel.routes.retain(|r| !matches!(r, Route::Tunnel { to: other, .. } if *other == to));
    }
    kernel.routes.insert(route);
    Ok(())
}

fn change_peer(kernel: &mut Installed, change: &PeerChange) -> Result<(), Rejected> {
    const NO_PEER: Rejected = Rejected("there is no such peer");
    let peers = &mut kernel.peers;
    match change {
        PeerChange::Remove { key } => {
            peers.remove(key);
        }
        PeerChange::Replace { key, allowed } => {
            peers.get_mut(key).ok_or(NO_PEER)?.allowed.clone_from(allowed);
        }
        PeerChange::Allow { key, allowed } => {
            peers.get_mut(key).ok_or(NO_PEER)?.allowed.extend(allowed);
        }
        PeerChange::Aim { key, endpoint } => {
            peers.get_mut(key).ok_or(NO_PEER)?.endpoint = Some(*endpoint);
        }
        PeerChange::Keepalive { key, seconds } => {
            peers.get_mut(key).ok_or(NO_PEER)?.keepalive_seconds = *seconds;
        }
        PeerChange::Add { key, endpoint, allowed, keepalive_seconds } => {
            let peer = InstalledPeer {
                endpoint: *endpoint,
                allowed: allowed.clone(),
                keepalive_seconds: *keepalive_seconds,
                ..InstalledPeer::default()
            };
            peers.insert(*key, peer);
        }
    }
    Ok(())
}

/// Rejects overlapping allowed IPs. A real tunnel would silently take the address from one
/// peer.
fn check_peers(kernel: &Installed) -> Result<(), Rejected> {
    let held =
        kernel.peers.iter().flat_map(|(key, peer)| peer.allowed.iter().map(move |n| (key, n)));
    let held: Vec<_> = held.collect();
    for (at, (key, net)) in held.iter().enumerate() {
        let overlaps = |theirs: &Ipv4Net| net.contains(theirs) || theirs.contains(*net);
        if held[..at].iter().any(|(other, theirs)| other != key && overlaps(theirs)) {
            return Err(Rejected("two peers hold one address"));
        }
    }
    Ok(())
}
