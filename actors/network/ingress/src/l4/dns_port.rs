//! A published port 53, bound on each address of the host. The wildcard address would collide with
//! the responders on the bridges, and with a stub resolver such as that of systemd.

use super::listener::Listener;
use jaco_kit::task::AbortOnDrop;
use jaco_model::name::BRIDGE_PREFIX;
use jaco_model::spec::{PortSpec, Protocol};
use nix::ifaddrs::getifaddrs;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Interval between scans of the host's addresses.
const RESCAN: Duration = Duration::from_secs(30);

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
            tokio::time::sleep(RESCAN).await;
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
    listener.release_sockets(|address| !missing.contains(&address));
    // Closes the sockets of removed addresses and leaves only unbound addresses in `missing`.
    bound.retain(|address, _| missing.remove(address));
    let mut outcome = Ok(());
    for address in missing {
        match super::serve(listener.clone(), protocol, (address, PortSpec::DNS).into()) {
            Ok(task) => drop(bound.insert(address, AbortOnDrop::of(&task))),
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

fn own_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let interfaces = getifaddrs()?.filter(|one| !one.interface_name.starts_with(BRIDGE_PREFIX));
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|at| IpAddr::V4(at.ip()));
        let v6 = address.as_sockaddr_in6().map(|at| at.ip());
        v4.or(v6.filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6))
    });
    Ok(addresses.collect())
}
