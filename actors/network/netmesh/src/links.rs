//! Interfaces, addresses and routes, managed over rtnetlink.
//!
//! Each operation opens its own socket in the calling thread's network namespace, so leftovers of
//! one cannot affect another.

use crate::Error;
use futures_util::StreamExt;
use ipnet::Ipv4Net;
use jaco_netmesh_core::{InUse, ROUTE_PROTOCOL, Route, UNREACHABLE_METRIC};
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags, LinkMessage};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::{Handle, LinkUnspec, RouteMessageBuilder};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// ENODEV, ESRCH, EADDRNOTAVAIL: the object does not exist.
const NOT_FOUND: [i32; 3] = [-19, -3, -99];
/// EEXIST: the object already exists.
const EXISTS: i32 = -17;

/// Opens an rtnetlink socket.
pub(crate) fn connect() -> Result<Handle, Error> {
    jaco_netlink::connect().map_err(Error::io("open a netlink socket"))
}

/// Treats the error codes in `ignored` as success.
fn ignore_errors(
    what: &'static str,
    result: Result<(), rtnetlink::Error>,
    ignored: &[i32],
) -> Result<(), Error> {
    match result {
        Err(rtnetlink::Error::NetlinkError(message)) if ignored.contains(&message.code) => Ok(()),
        other => other.map_err(Error::netlink(what)),
    }
}

/// A network interface.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub index: u32,
    pub mtu: u32,
    /// The administrative state (`IFF_UP`).
    pub is_up: bool,
}

impl Link {
    fn of(message: &LinkMessage) -> Link {
        let mtu = message.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::Mtu(mtu) => Some(*mtu),
            _ => None,
        });
        let is_up = message.header.flags.contains(LinkFlags::Up);
        Link { index: message.header.index, mtu: mtu.unwrap_or(0), is_up }
    }
}

/// Looks up an interface by name.
pub(crate) async fn find(handle: &Handle, interface: &str) -> Result<Option<Link>, Error> {
    let mut found = Box::pin(handle.link().dump().match_name(interface).execute());
    match found.next().await {
        Some(Ok(message)) => Ok(Some(Link::of(&message))),
        None => Ok(None),
        Some(Err(error)) => {
            ignore_errors("find the interface", Err(error), &NOT_FOUND)?;
            Ok(None)
        }
    }
}

/// Looks up an interface by name in the network namespace of the calling thread.
///
/// # Errors
/// Fails if the netlink request fails.
pub async fn link(interface: &str) -> Result<Option<Link>, Error> {
    find(&connect()?, interface).await
}

pub(crate) async fn index(interface: &str) -> Result<Option<u32>, Error> {
    Ok(find(&connect()?, interface).await?.map(|link| link.index))
}

/// Deletes an interface if it exists.
pub(crate) async fn delete(interface: &str) -> Result<(), Error> {
    let handle = connect()?;
    let Some(link) = find(&handle, interface).await? else { return Ok(()) };
    let deleted = handle.link().del_ifindex(link.index).execute().await;
    ignore_errors("delete the interface", deleted, &NOT_FOUND)
}

pub(crate) async fn set_mtu(handle: &Handle, index: u32, mtu: u16) -> Result<(), Error> {
    let message = LinkUnspec::new_with_ifindex(index).mtu(u32::from(mtu)).build();
    handle.link().change(message).execute().await.map_err(Error::netlink("set the MTU"))
}

/// Sets an interface up or down.
pub(crate) async fn set_up(handle: &Handle, index: u32, is_up: bool) -> Result<(), Error> {
    let message = LinkUnspec::new_with_ifindex(index);
    let message = if is_up { message.up() } else { message.down() };
    let changed = handle.link().change(message.build()).execute().await;
    changed.map_err(Error::netlink("set the interface up or down"))
}

/// The IPv4 addresses of an interface.
pub(crate) async fn addresses(handle: &Handle, index: u32) -> Result<BTreeSet<Ipv4Net>, Error> {
    let found = jaco_netlink::addresses(handle).await.map_err(Error::netlink("list addresses"))?;
    let here = found.iter().filter(|message| message.header.index == index);
    Ok(here.filter_map(local_net).collect())
}

/// Returns the local IPv4 address with its prefix length.
fn local_net(message: &AddressMessage) -> Option<Ipv4Net> {
    let local = message.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(IpAddr::V4(ip)) => Some(*ip),
        _ => None,
    })?;
    Ipv4Net::new(local, message.header.prefix_len).ok()
}

/// Adds an address as /32.
pub(crate) async fn add_address(handle: &Handle, index: u32, ip: Ipv4Addr) -> Result<(), Error> {
    let added = handle.address().add_ip(index, IpAddr::V4(ip), 32).execute().await;
    ignore_errors("add the address", added, &[EXISTS])
}

/// Removes an address if it exists.
pub(crate) async fn remove_address(handle: &Handle, index: u32, net: Ipv4Net) -> Result<(), Error> {
    let request = handle.address().del_ip(index, IpAddr::V4(net.addr()), net.prefix_len());
    ignore_errors("remove an address", request.execute().await, &NOT_FOUND)
}

/// All IPv4 routes.
pub(crate) async fn routes(handle: &Handle) -> Result<Vec<RouteMessage>, Error> {
    jaco_netlink::ipv4_routes(handle).await.map_err(Error::netlink("list routes"))
}

/// Selects the routes that the mesh manages. `tunnel` is the index of the tunnel interface.
pub(crate) fn our_routes(routes: &[RouteMessage], tunnel: Option<u32>) -> BTreeSet<Route> {
    routes.iter().filter_map(|message| route(message, tunnel)).collect()
}

/// Destination, preferred source and output interface of a route.
#[derive(Default)]
struct RouteFields {
    to: Option<Ipv4Addr>,
    source: Option<Ipv4Addr>,
    out: Option<u32>,
    mtu: Option<u32>,
}

impl RouteFields {
    fn of(message: &RouteMessage) -> RouteFields {
        let mut fields = RouteFields::default();
        for attribute in &message.attributes {
            match attribute {
                RouteAttribute::Destination(RouteAddress::Inet(ip)) => fields.to = Some(*ip),
                RouteAttribute::PrefSource(RouteAddress::Inet(ip)) => fields.source = Some(*ip),
                RouteAttribute::Oif(index) => fields.out = Some(*index),
                RouteAttribute::Metrics(metrics) => {
                    fields.mtu = metrics.iter().find_map(|metric| match metric {
                        RouteMetric::Mtu(mtu) => Some(*mtu),
                        _ => None,
                    });
                }
                _ => {}
            }
        }
        fields
    }
}

/// Decodes one of our routes; `None` for any other route.
fn route(message: &RouteMessage, tunnel: Option<u32>) -> Option<Route> {
    if message.header.protocol != RouteProtocol::Other(ROUTE_PROTOCOL) {
        return None;
    }
    let RouteFields { to, source, out, .. } = RouteFields::of(message);
    let to = to.unwrap_or(Ipv4Addr::UNSPECIFIED);
    let to = Ipv4Net::new(to, message.header.destination_prefix_length).ok()?;
    match message.header.kind {
        RouteType::Unreachable => Some(Route::Unreachable { to }),
        RouteType::Unicast if out.is_some() && out == tunnel => {
            Some(Route::Tunnel { to, source: source.unwrap_or(Ipv4Addr::UNSPECIFIED) })
        }
        _ => None,
    }
}

/// Returns the addresses, subnets and route destinations of all interfaces that are not ours.
/// `routes` must contain all routes of the host.
pub(crate) async fn in_use(
    handle: &Handle,
    routes: &[RouteMessage],
    is_ours: &impl Fn(&str) -> bool,
) -> Result<BTreeSet<InUse>, Error> {
    let links = jaco_netlink::links(handle).await.map_err(Error::netlink("list links"))?;
    let name = |link: &LinkMessage| {
        link.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some((link.header.index, name.clone())),
            _ => None,
        })
    };
    let names: BTreeMap<u32, String> =
        links.iter().filter_map(name).filter(|(_, name)| !is_ours(name)).collect();
    let mut in_use = BTreeSet::new();
    let mut add = |index: u32, net: Option<Ipv4Net>| {
        if let (Some(interface), Some(net)) = (names.get(&index), net) {
            in_use.insert(InUse { net: net.trunc(), interface: interface.clone() });
        }
    };
    let addresses =
        jaco_netlink::addresses(handle).await.map_err(Error::netlink("list addresses"))?;
    for message in &addresses {
        add(message.header.index, local_net(message));
        // `connected_peers` needs the address itself as a /32.
        add(message.header.index, local_net(message).map(|net| net.addr().into()));
    }
    for message in routes.iter().filter(|message| message.header.kind == RouteType::Unicast) {
        let RouteFields { to, out, .. } = RouteFields::of(message);
        let prefix = message.header.destination_prefix_length;
        add(out.unwrap_or(0), to.and_then(|ip| Ipv4Net::new(ip, prefix).ok()));
    }
    Ok(in_use)
}

fn message(route: Route, tunnel: u32) -> RouteMessage {
    let marked = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .protocol(RouteProtocol::Other(ROUTE_PROTOCOL));
    match route {
        Route::Tunnel { to, source } => marked
            .destination_prefix(to.network(), to.prefix_len())
            .output_interface(tunnel)
            .pref_source(source)
            .scope(RouteScope::Link)
            .build(),
        Route::Unreachable { to } => marked
            .destination_prefix(to.network(), to.prefix_len())
            .kind(RouteType::Unreachable)
            .priority(UNREACHABLE_METRIC)
            .build(),
    }
}

/// Adds a route, replacing any with the same destination and metric.
pub(crate) async fn add_route(handle: &Handle, route: Route, tunnel: u32) -> Result<(), Error> {
    let added = handle.route().replace(message(route, tunnel)).execute().await;
    ignore_errors("add a route", added, &[EXISTS])
}

/// Removes a route if it exists.
pub(crate) async fn remove_route(handle: &Handle, route: Route, tunnel: u32) -> Result<(), Error> {
    ignore_errors(
        "remove a route",
        handle.route().del(message(route, tunnel)).execute().await,
        &NOT_FOUND,
    )
}

/// Returns the smallest first-hop MTU to any address in `towards`, or that of the default route if
/// the set is empty. `None` if there is no route.
pub(crate) async fn underlay_mtu(
    handle: &Handle,
    towards: &BTreeSet<IpAddr>,
    tunnel: Option<u32>,
) -> Result<Option<u32>, Error> {
    // Any external address selects the default route. No packet is sent.
    let anywhere = BTreeSet::from([IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1))]);
    let towards = if towards.is_empty() { &anywhere } else { towards };
    let mut smallest: Option<u32> = None;
    for ip in towards {
        let Some((out, cached)) = lookup_route(handle, *ip).await else { continue };
        // The tunnel is not its own underlay.
        if Some(out) == tunnel {
            continue;
        }
        let mut found = Box::pin(handle.link().dump().match_ifindex(out).execute());
        let Some(Ok(link)) = found.next().await else { continue };
        let mtu = Link::of(&link).mtu.min(cached.unwrap_or(u32::MAX));
        smallest = Some(smallest.map_or(mtu, |smallest| smallest.min(mtu)));
    }
    Ok(smallest)
}

/// Returns the output interface for `ip` and the route's MTU, if the kernel has one.
async fn lookup_route(handle: &Handle, ip: IpAddr) -> Option<(u32, Option<u32>)> {
    let route = jaco_netlink::route_to(handle, ip).await?;
    let RouteFields { out, mtu, .. } = RouteFields::of(&route);
    Some((out?, mtu))
}
