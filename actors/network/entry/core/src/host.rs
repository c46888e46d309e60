//! The interfaces of this host, and the choice of the one for the entry's address.

use ipnet::IpNet;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// The part of a host's network that matters to the entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNetwork {
    /// All but loopback and those of containers and the mesh, ordered by index.
    pub interfaces: Vec<Interface>,
    /// The source addresses of the default routes, private ones included.
    pub sources: Vec<IpAddr>,
}

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    /// `None` if the interface does not use ARP, as a tunnel.
    pub mac: Option<Mac>,
    pub has_carrier: bool,
    /// True for the interface of the IPv4 default route.
    pub has_default_route: bool,
    /// The next hop of that route, if it has one.
    pub gateway: Option<Ipv4Addr>,
    /// The host's own addresses, each with the prefix length of its subnet. Link-local and temporary
    /// IPv6 addresses are left out.
    pub addresses: Vec<IpNet>,
    /// The addresses that [`crate::Effect::Assign`] has added, also for an earlier daemon.
    pub assigned: BTreeSet<IpAddr>,
}

/// An Ethernet address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mac(pub [u8; 6]);

/// An address of the entry on the interface with an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Binding {
    pub address: IpAddr,
    pub interface: u32,
}

impl HostNetwork {
    pub fn interface(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|interface| interface.index == index)
    }

    /// Returns the addresses of the entry that the kernel has.
    pub fn bindings(&self) -> impl Iterator<Item = Binding> {
        self.interfaces.iter().flat_map(|interface| {
            let bind = |address: &IpAddr| Binding { address: *address, interface: interface.index };
            interface.assigned.iter().map(bind)
        })
    }

    /// Returns the interface for `address`: one in its subnet, or for a provider's address that of
    /// the default route. An interface that has the address keeps it.
    pub(crate) fn interface_for(&self, address: Ipv4Addr, is_routed: bool) -> Option<&Interface> {
        let has_address = |interface: &Interface| interface.assigned.contains(&IpAddr::V4(address));
        let fits = |interface: &&Interface| {
            if is_routed {
                interface.has_default_route || has_address(interface)
            } else {
                interface.mac.is_some() && interface.own_address_beside(address).is_some()
            }
        };
        let connected = self.interfaces.iter().filter(|interface| interface.has_carrier);
        connected.filter(fits).min_by_key(|interface| !has_address(interface))
    }

    /// Returns the public source addresses. A lasting address stands in for a temporary one.
    pub(crate) fn public_sources(&self) -> impl Iterator<Item = IpAddr> {
        let lasting = |source: &IpAddr| {
            let own = self.interfaces.iter().flat_map(|interface| &interface.addresses);
            let beside = own.filter(|own| own.contains(source)).map(IpNet::addr);
            beside.min_by_key(|own| own != source)
        };
        self.sources.iter().filter_map(lasting).filter(|address| is_public(*address))
    }

    /// Returns the interface to which another program has added `address`.
    pub(crate) fn owner_of(&self, address: IpAddr) -> Option<&Interface> {
        let is_owner =
            |interface: &&Interface| interface.addresses.iter().any(|own| own.addr() == address);
        self.interfaces.iter().find(is_owner)
    }

    /// A host with two interfaces on one link receives its own packets.
    pub(crate) fn has_mac(&self, mac: Mac) -> bool {
        self.interfaces.iter().any(|interface| interface.mac == Some(mac))
    }
}

impl Interface {
    /// Returns the host's own address in the subnet of `address`.
    pub(crate) fn own_address_beside(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        self.addresses.iter().find_map(|own| match own {
            IpNet::V4(own) if own.contains(&address) => Some(own.addr()),
            _ => None,
        })
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            let is_shared = matches!(address.octets(), [100, 64..=127, ..]); // RFC 6598
            !address.is_private() && !address.is_link_local() && !is_shared
        }
        IpAddr::V6(address) => !address.is_unique_local(),
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}
