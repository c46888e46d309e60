//! Finds the objects of a server that a promotion would lose. Its files show them for all databases at
//! once, whereas a query would need a session in each.

use super::server::Server;
use jaco_model::entity::Volatility;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A search lists the files of every table.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_secs(300);

/// Each unlogged relation has an empty template with this ending, which a recovery puts in its place.
const INIT_FORK: &str = "_init";

/// A file that cannot be read only costs the warning.
pub(super) fn search(server: &Server) -> Vec<Volatility> {
    let mut found = Vec::new();
    let is_init_fork = |name: OsString| name.to_string_lossy().ends_with(INIT_FORK);
    if entries(&server.in_data("base")).any(|(database, _)| names(&database).any(is_init_fork)) {
        found.push(Volatility::UnloggedTables);
    }
    // The slots of taps are temporary, and so is that of a `pg_basebackup`.
    let is_permanent = |name: OsString| {
        let name = name.to_string_lossy();
        !name.starts_with("jaco") && !name.starts_with("pg_basebackup_")
    };
    if names(&server.in_data("pg_replslot")).any(is_permanent) {
        found.push(Volatility::ReplicationSlot);
    }
    found
}

fn entries(directory: &Path) -> impl Iterator<Item = (PathBuf, OsString)> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| (entry.path(), entry.file_name()))
}

fn names(directory: &Path) -> impl Iterator<Item = OsString> + use<> {
    entries(directory).map(|(_, name)| name)
}
