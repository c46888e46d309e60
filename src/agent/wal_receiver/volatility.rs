//! Finds the objects of a server that a promotion would lose. Its files show them for all databases at
//! once, whereas a query would need a session in each.

use super::server::Server;
use jaco_model::entity::Volatility;
use jaco_postgres::files::{self, DATABASES, REPLICATION_SLOTS};
use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A search lists the files of every table.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_mins(5);

/// A file that cannot be read only costs the warning.
pub(super) fn search(server: &Server) -> Vec<Volatility> {
    let mut found = Vec::new();
    let is_init_fork = |name: OsString| files::is_init_fork(name.as_bytes());
    if entries(&server.in_data(DATABASES)).any(|(database, _)| names(&database).any(is_init_fork)) {
        found.push(Volatility::UnloggedTables);
    }
    // The slots of WAL receivers are temporary, and so is that of a `pg_basebackup`.
    let is_permanent = |name: OsString| {
        let name = name.as_bytes();
        !name.starts_with(b"jaco") && !files::is_slot_of_base_backup(name)
    };
    if names(&server.in_data(REPLICATION_SLOTS)).any(is_permanent) {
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
