//! Purges the mesh and the firewall from a host whose containers have been removed.

use jaco_model::name::MESH_INTERFACE;
use jaco_netmesh::{Config, DriverHandle, HelperCommand};
use std::path::Path;

/// Removes the mesh and the firewall. Returns a warning for each part that remains.
pub(super) fn purge(data_dir: &Path) -> Vec<String> {
    let mut warnings = Vec::new();
    // Without a WireGuard key, the mesh has never been started.
    if data_dir.join("keys/wg.key").try_exists().unwrap_or(true)
        && let Err(why) = remove_mesh(data_dir)
    {
        warnings.push(format!("cannot remove the interface {MESH_INTERFACE}: {why}"));
    }
    jaco_firewall::remove_exemptions();
    if let Err(error) = jaco_firewall::remove_table() {
        warnings.push(format!("cannot remove the nftables table \"inet jaco\": {error}"));
    }
    warnings
}

fn remove_mesh(data_dir: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let config = Config {
        data_dir: data_dir.to_owned(),
        interface: MESH_INTERFACE.to_owned(),
        kind: None,
        helper: HelperCommand::current_exe(),
    };
    runtime.block_on(async {
        let driver =
            DriverHandle::spawn(config, |_| {}).await.map_err(|error| error.to_string())?;
        driver.remove().await.map_err(|error| error.to_string())
    })
}
