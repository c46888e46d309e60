//! Sysctls of the mesh interface and our bridges, in the calling thread's network namespace.

use crate::Error;
use jaco_model::name::BRIDGE_PREFIX;
use jaco_netmesh_core::Sysctl;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Strict `rp_filter`: drops a packet unless the reply would use the same interface.
const STRICT: u32 = 1;

/// Reads the current values. `ReversePath` is reported as strict if any of our bridges is strict.
pub(crate) fn read_all(interface: &str) -> BTreeMap<Sysctl, u32> {
    let values =
        Sysctl::ALL.into_iter().filter_map(|sysctl| Some((sysctl, read(sysctl, interface)?)));
    values.chain(strict_bridges().map(|_| (Sysctl::ReversePath, STRICT))).collect()
}

/// Sets the required value, ignoring interfaces that no longer exist.
pub(crate) fn set(sysctl: Sysctl, interface: &str) -> Result<(), Error> {
    let mut interfaces = Vec::new();
    if sysctl == Sysctl::ReversePath {
        interfaces.extend(strict_bridges());
    }
    interfaces.push(interface.to_owned());
    interfaces.into_iter().try_for_each(|interface| {
        match std::fs::write(file(sysctl, &interface), sysctl.desired().to_string()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
            other => other.map_err(Error::io("set a sysctl")),
        }
    })
}

/// Returns our bridges with strict `rp_filter`. It breaks multi-network containers, which reply
/// through their default route regardless of the address that was called.
fn strict_bridges() -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir("/proc/sys/net/ipv4/conf").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // The kernel uses the maximum of the `all` value and the interface's value.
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
