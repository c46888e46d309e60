//! A published port 53, bound on each address of the host and of the entry. The wildcard address would
//! collide with the responders on the bridges, and with a stub resolver such as that of systemd.

use super::listener::Listener;
use jaco_kit::task::AbortOnDrop;
use jaco_model::name::BRIDGE_PREFIX;
use jaco_model::spec::{EntryAddress, PortSpec, Protocol};
use nix::ifaddrs::getifaddrs;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Interval between scans of the host's addresses.
const RESCAN: Duration = Duration::from_secs(30);
/// The same while another process holds the port at an address that other hosts reach.
const RETRY: Duration = Duration::from_secs(5);

/// Name prefixes of the interfaces on which a host usually runs a resolver for itself or its guests.
const INTERNAL: [&str; 7] = ["lo", "docker", "br-", "virbr", "lxcbr", "lxdbr", "incusbr"];

/// Serves the port on every address that is free, now or later, until the task is aborted.
///
/// # Errors
/// Fails if a bind fails and no address other than loopback could be bound.
pub(super) fn serve(listener: Rc<Listener>, protocol: Protocol) -> io::Result<JoinHandle<()>> {
    let mut bound = BTreeMap::new();
    let outcome = bind_all(&listener, protocol, &mut bound);
    if bound.keys().all(IpAddr::is_loopback) {
        outcome.inspect_err(|_| listener.release_sockets(|_| true))?;
    }
    Ok(super::spawn_listener(async move {
        loop {
            let is_held = listener.held_address.get().is_some();
            let pause = if is_held { RETRY } else { RESCAN };
            let _ = tokio::time::timeout(pause, listener.entry_changed.notified()).await;
            if let Err(error) = bind_all(&listener, protocol, &mut bound) {
                tracing::debug!(%error, "port 53 is not open on every address");
            }
        }
    }))
}

/// Tries every address that is not bound yet, and returns the last error.
fn bind_all(
    listener: &Rc<Listener>,
    protocol: Protocol,
    bound: &mut BTreeMap<IpAddr, AbortOnDrop>,
) -> io::Result<()> {
    let mut missing = own_addresses()?;
    for address in listener.entry().into_iter().flat_map(EntryAddress::all) {
        missing.entry(address).or_default();
    }
    listener.release_sockets(|address| !missing.contains_key(&address));
    // Closes the sockets of removed addresses and leaves only unbound addresses in `missing`.
    bound.retain(|address, _| missing.remove(address).is_some());
    let mut outcome = Ok(());
    let mut held_address = None;
    for (ip, interface) in missing {
        let address = SocketAddr::new(ip, PortSpec::DNS);
        match super::serve(listener.clone(), protocol, address) {
            Ok(task) => drop(bound.insert(ip, AbortOnDrop::of(&task))),
            Err(error) => {
                let is_internal = INTERNAL.iter().any(|prefix| interface.starts_with(prefix));
                if error.kind() == io::ErrorKind::AddrInUse && !is_internal {
                    held_address.get_or_insert(address);
                }
                outcome = Err(error);
            }
        }
    }
    listener.held_address.set(held_address);
    outcome
}

/// Returns the addresses of the host, each with the name of its interface.
fn own_addresses() -> io::Result<BTreeMap<IpAddr, String>> {
    let interfaces = getifaddrs()?.filter(|one| !one.interface_name.starts_with(BRIDGE_PREFIX));
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|at| IpAddr::V4(at.ip()));
        let v6 = address.as_sockaddr_in6().map(|at| at.ip());
        let ip = v4.or(v6.filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6))?;
        Some((ip, interface.interface_name))
    });
    Ok(addresses.collect())
}
