//! Reads the host's network over rtnetlink, and tells which of the kernel's events can change it.

use crate::Error;
use crate::addresses::is_assigned;
use ipnet::IpNet;
use jaco_entry_core::{HostNetwork, Interface, Mac};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_netlink::Event;
use rtnetlink::Handle;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags, LinkMessage};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Addresses that no network has, so that their routes are the default ones. No packet is sent.
const NOWHERE_IPV4: Ipv4Addr = Ipv4Addr::new(192, 88, 99, 1);
const NOWHERE_IPV6: Ipv6Addr = Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 1);

/// Opens an rtnetlink socket, which closes with the last handle.
pub(crate) fn connect() -> Result<Handle, Error> {
    jaco_netlink::connect().map_err(Error::io("open a netlink socket"))
}

/// Returns the network of this host.
///
/// # Errors
/// Fails if a netlink request fails.
pub async fn read_host() -> Result<HostNetwork, Error> {
    let netlink = connect()?;
    let links = jaco_netlink::links(&netlink).await.map_err(Error::netlink("list links"))?;
    let addresses = jaco_netlink::addresses(&netlink).await;
    let addresses = addresses.map_err(Error::netlink("list addresses"))?;
    let ipv4 = look_up(&netlink, NOWHERE_IPV4.into()).await;
    let ipv6 = look_up(&netlink, NOWHERE_IPV6.into()).await;

    let mut interfaces = Vec::from_iter(links.iter().filter_map(interface_of));
    interfaces.sort_by_key(|interface| interface.index);
    for interface in &mut interfaces {
        let index = interface.index;
        interface.has_default_route = ipv4.contains(&RouteAttribute::Oif(index));
        if interface.has_default_route {
            interface.gateway = ipv4.iter().find_map(gateway_of);
        }
        for message in addresses.iter().filter(|message| message.header.index == index) {
            add_address(interface, message);
        }
    }
    let sources = ipv4.iter().chain(&ipv6).filter_map(source_of).collect();
    Ok(HostNetwork { interfaces, sources })
}

/// Returns the attributes of the route that the kernel would take, or none without a route.
async fn look_up(netlink: &Handle, destination: IpAddr) -> Vec<RouteAttribute> {
    let route = jaco_netlink::route_to(netlink, destination).await;
    route.map(|route| route.attributes).unwrap_or_default()
}

fn gateway_of(attribute: &RouteAttribute) -> Option<Ipv4Addr> {
    match attribute {
        RouteAttribute::Gateway(RouteAddress::Inet(gateway)) => Some(*gateway),
        _ => None,
    }
}

fn source_of(attribute: &RouteAttribute) -> Option<IpAddr> {
    match attribute {
        RouteAttribute::PrefSource(RouteAddress::Inet(source)) => Some(IpAddr::V4(*source)),
        RouteAttribute::PrefSource(RouteAddress::Inet6(source)) => Some(IpAddr::V6(*source)),
        _ => None,
    }
}

/// Returns the interface without its addresses, unless it is internal to the host.
fn interface_of(link: &LinkMessage) -> Option<Interface> {
    let flags = link.header.flags;
    let mut interface = Interface {
        index: link.header.index,
        has_carrier: flags.contains(LinkFlags::Up | LinkFlags::LowerUp),
        ..Interface::default()
    };
    for attribute in &link.attributes {
        match attribute {
            LinkAttribute::IfName(name) => interface.name.clone_from(name),
            LinkAttribute::Address(bytes) if !flags.contains(LinkFlags::NoArp) => {
                interface.mac = bytes.as_slice().try_into().ok().map(Mac);
            }
            _ => {}
        }
    }
    (!flags.contains(LinkFlags::Loopback) && !is_internal(&interface.name)).then_some(interface)
}

/// Returns true for the mesh and the interfaces of containers. A LAN may be on `br-lan`.
fn is_internal(name: &str) -> bool {
    let is_engine_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    [MESH_INTERFACE, BRIDGE_PREFIX, "docker", "veth"].iter().any(|prefix| name.starts_with(prefix))
        || name.strip_prefix("br-").is_some_and(is_engine_id)
}

fn add_address(interface: &mut Interface, message: &AddressMessage) {
    let Some(address) = address_of(message) else { return };
    // For IPv6, this flag is `IFA_F_TEMPORARY`.
    let is_temporary = message.header.flags.contains(AddressHeaderFlags::Secondary);
    match address {
        _ if is_assigned(message) => _ = interface.assigned.insert(address),
        IpAddr::V6(address) if is_temporary || address.is_unicast_link_local() => {}
        _ => interface.addresses.extend(IpNet::new(address, message.header.prefix_len).ok()),
    }
}

/// Returns the local address. `Address` is that of the peer if there is a `Local` too.
fn address_of(message: &AddressMessage) -> Option<IpAddr> {
    let mut found = None;
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(local) => return Some(*local),
            AddressAttribute::Address(address) => found = Some(*address),
            _ => {}
        }
    }
    found
}

/// Returns true if `host` may be outdated after this event. Containers and renewals cause most events.
pub(crate) fn is_outdated_by(host: &HostNetwork, event: &Event) -> bool {
    // Anything else means that events were lost.
    let NetlinkPayload::InnerMessage(change) = &event.payload else { return true };
    match change {
        RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
            interface_of(link).is_some() || host.interface(link.header.index).is_some()
        }
        RouteNetlinkMessage::NewAddress(message) => {
            host.interface(message.header.index).is_some_and(|interface| {
                address_of(message).is_none_or(|address| !interface.assigned.contains(&address))
            })
        }
        RouteNetlinkMessage::DelAddress(message) => host.interface(message.header.index).is_some(),
        RouteNetlinkMessage::NewRoute(route) | RouteNetlinkMessage::DelRoute(route) => {
            route.header.destination_prefix_length == 0
        }
        _ => false,
    }
}
