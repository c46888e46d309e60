//! Lists the prefixes that the host uses outside JACO.

use crate::{Error, links};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_netmesh_core::InUse;
use std::collections::BTreeSet;
use std::io;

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
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        let table = std::fs::read_to_string(table).unwrap_or_default();
        in_use.extend(jaco_netmesh_core::connected_peers(&table, &in_use));
    }
    Ok(in_use)
}

/// Returns true for the mesh interface and our bridges.
pub(crate) fn is_ours(interface: &str) -> bool {
    interface == MESH_INTERFACE || interface.starts_with(BRIDGE_PREFIX)
}
