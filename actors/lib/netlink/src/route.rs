//! The kernel's choice of a route.

use futures_util::StreamExt;
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::{Handle, RouteMessageBuilder};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::pin::pin;

/// Returns the route that a packet to `ip` would take, or `None` if the kernel names none. No packet
/// is sent.
pub async fn route_to(netlink: &Handle, ip: IpAddr) -> Option<RouteMessage> {
    let destination = match ip {
        IpAddr::V4(ip) => RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(ip, 32).build(),
        IpAddr::V6(ip) => {
            RouteMessageBuilder::<Ipv6Addr>::new().destination_prefix(ip, 128).build()
        }
    };
    let mut routes = pin!(netlink.route().lookup(destination).ok()?.execute());
    routes.next().await?.ok()
}
