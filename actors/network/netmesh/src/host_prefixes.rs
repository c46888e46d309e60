//! Lists the prefixes that the host uses outside JACO.

use crate::{Error, links};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_netmesh_core::InUse;
use procfs::net::TcpState;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

/// Returns the host's subnets, route destinations and connected peers, except those of the mesh
/// and our bridges. Blocks until the kernel responds.
///
/// # Errors
/// Fails if a netlink request fails.
pub fn host_networks() -> Result<BTreeSet<InUse>, Error> {
    // The calling thread may already run a tokio runtime, and runtimes cannot be nested.
    let list = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Error::io("start an event loop"))?;
        runtime.block_on(async {
            let netlink = links::connect()?;
            links::in_use(&netlink, &links::routes(&netlink).await?, &is_ours).await
        })
    };
    let panicked = |_| Error::io("list addresses")(io::Error::other("the thread panicked"));
    let mut in_use = std::thread::scope(|scope| scope.spawn(list).join()).map_err(panicked)??;
    // Networks behind the default route show up only as the remote ends of open connections.
    in_use.extend(jaco_netmesh_core::connected_peers(&established_connections(), &in_use));
    Ok(in_use)
}

/// Returns the local and the remote address of each. A kernel without IPv6 has no second table.
fn established_connections() -> Vec<(IpAddr, IpAddr)> {
    let sockets = [procfs::net::tcp(), procfs::net::tcp6()].into_iter().flatten().flatten();
    let established = sockets.filter(|socket| socket.state == TcpState::Established);
    established.map(|socket| (socket.local_address.ip(), socket.remote_address.ip())).collect()
}

/// Returns true for the mesh interface and our bridges.
pub(crate) fn is_ours(interface: &str) -> bool {
    interface == MESH_INTERFACE || interface.starts_with(BRIDGE_PREFIX)
}
