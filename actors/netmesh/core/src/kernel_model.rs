//! An in-memory model of how the kernel and the tunnel apply changes.
//!
//! Tests and the simulator use it. The driver's tests check that the real ones behave the same way.

use crate::plan::{Change, PeerChange};
use crate::prefixes::overlap;
use crate::types::{Device, Installed, InstalledPeer, Route, Sysctl};
use ipnet::Ipv4Net;

/// MTU of a new interface.
const FRESH_MTU: u32 = 1500;

/// Initial sysctl value of a new interface. It differs from every desired value.
const FRESH_SYSCTL: u32 = 9;

/// The reason why the kernel or the tunnel would reject a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rejected(pub &'static str);

impl Installed {
    /// Applies one change.
    ///
    /// # Errors
    /// Fails if a prerequisite is missing or the allowed IPs of two peers overlap. `self` is then
    /// unchanged, except that an overlapping peer change is not undone.
    pub fn apply(&mut self, change: &Change) -> Result<(), Rejected> {
        match change {
            Change::EnsureDevice { port } => self.ensure_device(*port),
            Change::SetMtu(mtu) => self.device()?.mtu = u32::from(*mtu),
            Change::SetUp(is_up) => {
                self.device()?.is_up = *is_up;
                if !is_up {
                    self.delete_tunnel_routes();
                }
            }
            Change::SetSysctl(sysctl) => {
                self.sysctls.insert(*sysctl, sysctl.desired());
            }
            Change::AddAddress(address) => {
                self.device()?;
                self.addresses.insert(Ipv4Net::from(*address));
            }
            Change::RemoveAddress(net) => {
                self.addresses.remove(net);
            }
            Change::AddRoute(route) => self.add_route(*route)?,
            Change::RemoveRoute(route) => {
                self.routes.remove(route);
            }
            Change::Peer(change) => {
                self.device()?;
                self.change_peer(change)?;
                self.check_peers()?;
            }
        }
        Ok(())
    }

    /// Deletes the interface with its addresses, peers and routes.
    pub fn delete_device(&mut self) {
        self.device = None;
        self.addresses.clear();
        self.peers.clear();
        self.delete_tunnel_routes();
    }

    fn ensure_device(&mut self, port: u16) {
        if let Some(device) = &mut self.device {
            device.port = port;
            return;
        }
        self.delete_device();
        self.device = Some(Device { port, mtu: FRESH_MTU, is_up: false });
        self.sysctls.extend(Sysctl::ALL.map(|sysctl| (sysctl, FRESH_SYSCTL)));
    }

    fn device(&mut self) -> Result<&mut Device, Rejected> {
        self.device.as_mut().ok_or(Rejected("there is no interface"))
    }

    /// The kernel deletes the routes of an interface that is deleted or set down.
    fn delete_tunnel_routes(&mut self) {
        self.routes.retain(|route| matches!(route, Route::Unreachable { .. }));
    }

    fn add_route(&mut self, route: Route) -> Result<(), Rejected> {
        if let Route::Tunnel { to, source } = route {
            if !self.device()?.is_up {
                return Err(Rejected("a route needs its interface up"));
            }
            if !self.addresses.contains(&Ipv4Net::from(source)) {
                return Err(Rejected("a source must be an address of the host"));
            }
            // A route with the same destination and metric is replaced.
            self.routes.retain(|r| !matches!(r, Route::Tunnel { to: other, .. } if *other == to));
        }
        self.routes.insert(route);
        Ok(())
    }

    fn change_peer(&mut self, change: &PeerChange) -> Result<(), Rejected> {
        const NO_PEER: Rejected = Rejected("there is no such peer");
        let peers = &mut self.peers;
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
    fn check_peers(&self) -> Result<(), Rejected> {
        let held =
            self.peers.iter().flat_map(|(key, peer)| peer.allowed.iter().map(move |n| (key, n)));
        let held: Vec<_> = held.collect();
        for (at, (key, net)) in held.iter().enumerate() {
            if held[..at].iter().any(|(other, theirs)| other != key && overlap(net, theirs)) {
                return Err(Rejected("two peers hold one address"));
            }
        }
        Ok(())
    }
}
