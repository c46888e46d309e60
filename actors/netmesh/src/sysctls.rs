//! Kernel settings of the mesh interface and of our bridges, in the calling thread's network namespace.

use crate::Error;
use jaco_model::name::BRIDGE_PREFIX;
use jaco_netmesh_core::Sysctl;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The value of `rp_filter` that drops a packet unless the answer would take the same interface.
const STRICT: u32 = 1;

/// The present values. A strict bridge counts as a strict reverse path.
pub(crate) fn read_all(interface: &str) -> BTreeMap<Sysctl, u32> {
    let values =
        Sysctl::ALL.into_iter().filter_map(|sysctl| Some((sysctl, read(sysctl, interface)?)));
    values.chain(strict_bridges().map(|_| (Sysctl::ReversePath, STRICT))).collect()
}

/// Sets the wanted value. An interface that is gone needs none.
pub(crate) fn set(sysctl: Sysctl, interface: &str) -> Result<(), Error> {
    let bridges = strict_bridges().filter(|_| sysctl == Sysctl::ReversePath);
    bridges.chain([interface.to_owned()]).try_for_each(|interface| {
        match std::fs::write(file(sysctl, &interface), sysctl.wanted().to_string()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            other => other.map_err(Error::io("set a kernel setting")),
        }
    })
}

/// A container in several networks answers through its default route, whichever address was called.
fn strict_bridges() -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir("/proc/sys/net/ipv4/conf").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // The kernel goes by the larger of the two values.
    let all = read(Sysctl::ReversePath, "all");
    names.filter(move |name| {
        name.starts_with(BRIDGE_PREFIX) && all.max(read(Sysctl::ReversePath, name)) == Some(STRICT)
    })
}

fn read(sysctl: Sysctl, interface: &str) -> Option<u32> {
    std::fs::read_to_string(file(sysctl, interface)).ok()?.trim().parse().ok()
}

fn file(sysctl: Sysctl, interface: &str) -> PathBuf {
    Path::new("/proc/sys").join(sysctl.path(interface))
}
