//! Lists the prefixes that the host uses outside JACO.

use crate::{Error, links};
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use jaco_netmesh_core::InUse;
use std::collections::BTreeSet;
use std::io;

/// Returns the host's subnets and route destinations, except those of the mesh and our bridges.
/// Blocks until the kernel responds.
///
/// # Errors
/// Fails if a netlink request fails.
pub fn in_use() -> Result<BTreeSet<InUse>, Error> {
    // The calling thread may already run a tokio runtime, and runtimes cannot be nested.
    let worker = std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(Error::io("start an event loop"))?;
        runtime.block_on(async {
            let netlink = links::connect()?;
            links::in_use(&netlink, &links::routes(&netlink).await?, &is_ours).await
        })
    });
    let panicked = |_| Error::io("list addresses")(io::Error::other("the thread panicked"));
    worker.join().map_err(panicked)?
}

/// Returns true for the mesh interface and our bridges.
pub(crate) fn is_ours(interface: &str) -> bool {
    interface == MESH_INTERFACE || interface.starts_with(BRIDGE_PREFIX)
}
