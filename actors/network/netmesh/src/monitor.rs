//! Monitors rtnetlink for changes that may affect the mesh.
//!
//! Only events about the tunnel interface, addresses, and our own or static routes are reported,
//! once per burst. The core then reads the configuration to find the change.

use jaco_model::name::ENTRY_LABEL_SUFFIX;
use jaco_netlink::{Event, Events};
use jaco_netmesh_core::ROUTE_PROTOCOL;
use rtnetlink::MulticastGroup;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use rtnetlink::packet_route::route::RouteProtocol;
use std::io;
use std::time::Duration;

/// A burst ends after this long without a message.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// Delay before subscribing again after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Calls `changed` after each burst of changes. Never returns.
pub(crate) async fn watch(interface: String, changed: impl Fn()) {
    loop {
        let Err(error) = report_changes(&interface, &changed).await;
        tracing::warn!(interface, %error, "cannot read netlink events");
        tokio::time::sleep(RETRY_DELAY).await;
        // Events may have been missed in the meantime.
        changed();
    }
}

async fn report_changes(interface: &str, changed: &impl Fn()) -> io::Result<!> {
    let groups = [MulticastGroup::Link, MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv4Route];
    let mut events = Events::subscribe(&groups)?;
    let mut is_due = false;
    loop {
        let event = if is_due {
            match tokio::time::timeout(DEBOUNCE, events.next()).await {
                Ok(event) => event,
                Err(_) => {
                    is_due = false;
                    changed();
                    continue;
                }
            }
        } else {
            events.next().await
        };
        is_due |= is_relevant(&event?, interface);
    }
}

fn is_relevant(event: &Event, interface: &str) -> bool {
    let inner = match &event.payload {
        NetlinkPayload::InnerMessage(inner) => inner,
        // Events were lost, and any of them may have been relevant.
        NetlinkPayload::Overrun(_) | NetlinkPayload::Error(_) => return true,
        _ => return false,
    };
    match inner {
        RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
            is_named(link, interface)
        }
        RouteNetlinkMessage::NewAddress(address) | RouteNetlinkMessage::DelAddress(address) => {
            !address.attributes.iter().any(is_entry_label)
        }
        RouteNetlinkMessage::NewRoute(route) | RouteNetlinkMessage::DelRoute(route) => {
            is_stable(route.header.protocol)
        }
        _ => false,
    }
}

/// The entry's address is renewed every few seconds.
fn is_entry_label(attribute: &AddressAttribute) -> bool {
    matches!(attribute, AddressAttribute::Label(label) if label.ends_with(ENTRY_LABEL_SUFFIX))
}

/// Returns true for our own, static and DHCP routes. Those of routing daemons change too often.
fn is_stable(protocol: RouteProtocol) -> bool {
    use RouteProtocol::{Boot, Dhcp, Other, Static};
    matches!(protocol, Other(ROUTE_PROTOCOL) | Boot | Static | Dhcp)
}

fn is_named(link: &LinkMessage, interface: &str) -> bool {
    link.attributes.iter().any(|a| matches!(a, LinkAttribute::IfName(name) if name == interface))
}
