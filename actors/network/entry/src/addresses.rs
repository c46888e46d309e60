//! Adds, recognises and removes the entry's addresses.
//!
//! An IPv4 address is known by its label. IPv6 has no labels, so there it is a deprecated /128 with a
//! short lifetime and without duplicate detection, which no other program is known to add.

use crate::Error;
use crate::host::{connect, read_host};
use jaco_entry_core::{Binding, LIFETIME};
use jaco_model::name::ENTRY_LABEL_SUFFIX;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage,
};
use rtnetlink::{AddressMessageBuilder, Handle};
use std::net::IpAddr;

const LIFETIME_S: u32 = LIFETIME.as_secs() as u32;

/// `IFNAMSIZ` without the terminator.
const LABEL_MAX: usize = 15;

/// Adds an address to the interface with this name, or renews it.
pub(crate) async fn assign(netlink: &Handle, binding: Binding, name: &str) -> Result<(), Error> {
    // The preferred lifetime is 0, so that the host does not choose the address as a source.
    let message = message_of(binding).lifetimes(0, LIFETIME_S);
    let marked = match binding.address {
        IpAddr::V4(_) => message.label(label(name)),
        // The core has asked the link already, and the kernel would take another second.
        IpAddr::V6(_) => message.flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute),
    };
    let request = netlink.address().replace(marked.build());
    request.execute().await.map_err(Error::netlink("add the address"))
}

fn message_of(Binding { address, interface }: Binding) -> AddressMessageBuilder<IpAddr> {
    let prefix_len = if address.is_ipv4() { 32 } else { 128 };
    AddressMessageBuilder::<IpAddr>::new().ifindex(interface).address(address, prefix_len)
}

/// Returns true if the interface has the address from [`assign`].
pub(crate) async fn exists(netlink: &Handle, binding: Binding) -> Result<bool, Error> {
    let all =
        jaco_netlink::addresses(netlink).await.map_err(Error::netlink("list the addresses"))?;
    let address = AddressAttribute::Address(binding.address);
    let mut on_interface = all.iter().filter(|message| message.header.index == binding.interface);
    Ok(on_interface.any(|message| message.attributes.contains(&address) && is_assigned(message)))
}

fn label(interface: &str) -> String {
    let end = interface.floor_char_boundary(LABEL_MAX - ENTRY_LABEL_SUFFIX.len());
    format!("{}{ENTRY_LABEL_SUFFIX}", &interface[..end])
}

/// Returns true for an address that [`assign`] has added.
pub(crate) fn is_assigned(message: &AddressMessage) -> bool {
    let marks = AddressHeaderFlags::NoDad | AddressHeaderFlags::Deprecated;
    let is_marked = message.header.prefix_len == 128 && message.header.flags.contains(marks);
    message.attributes.iter().any(|attribute| match attribute {
        AddressAttribute::Label(label) => label.ends_with(ENTRY_LABEL_SUFFIX),
        AddressAttribute::CacheInfo(lifetimes) => is_marked && lifetimes.ifa_valid <= LIFETIME_S,
        _ => false,
    })
}

/// Removes an address if it exists.
pub(crate) async fn unassign(netlink: &Handle, binding: Binding) -> Result<(), Error> {
    let removed = netlink.address().del(message_of(binding).build()).execute().await;
    match removed.map_err(Error::netlink("remove the address")) {
        Err(error) if error.is_gone() => Ok(()),
        other => other,
    }
}

/// Renews the addresses of the entry that this host has, in place of a driver.
///
/// # Errors
/// Fails if a netlink request fails.
pub async fn renew_addresses() -> Result<(), Error> {
    let netlink = connect()?;
    for interface in read_host().await?.interfaces {
        for address in interface.assigned {
            let binding = Binding { address, interface: interface.index };
            assign(&netlink, binding, &interface.name).await?;
        }
    }
    Ok(())
}

/// Removes all addresses of the entry from this host. No driver may be running.
///
/// # Errors
/// Fails if a netlink request fails.
pub async fn remove_addresses() -> Result<(), Error> {
    let netlink = connect()?;
    for binding in Vec::from_iter(read_host().await?.bindings()) {
        unassign(&netlink, binding).await?;
    }
    Ok(())
}
