//! The files that PostgreSQL needs, which no relative pattern of `exclude` omits.
//!
//! A pattern for other files, such as `*.map`, would otherwise leave a database that does not open.

use jaco_wal::RUN_FLAG;
use std::ffi::OsStr;
use std::path::Path;

/// The entries of a data directory that are needed with their contents.
const NEEDED: [&str; 18] = [
    "PG_VERSION",
    "backup_label",
    "base",
    "global",
    "pg_clog",
    "pg_commit_ts",
    "pg_hba.conf",
    "pg_ident.conf",
    "pg_logical",
    "pg_multixact",
    "pg_tblspc",
    "pg_twophase",
    "pg_wal",
    "pg_xact",
    "pg_xlog",
    "postgresql.auto.conf",
    "postgresql.conf",
    "tablespace_map",
];

/// The directories that must exist, but may be empty.
const NEEDED_EMPTY: [&str; 7] = [
    "pg_dynshmem",
    "pg_notify",
    "pg_replslot",
    "pg_serial",
    "pg_snapshots",
    "pg_stat",
    "pg_subtrans",
];

/// Returns true if `path` is a data directory, or an entry that its server needs.
pub(crate) fn is_needed_by_postgres(
    path: &Path,
    is_data_directory: impl Fn(&Path) -> bool,
) -> bool {
    if path.iter().filter_map(OsStr::to_str).any(is_temporary) {
        return false;
    }
    if path.iter().filter_map(OsStr::to_str).any(is_tablespace) {
        return true;
    }
    path.ancestors().any(|above| {
        path.strip_prefix(above).is_ok_and(is_needed_entry) && is_data_directory(above)
    })
}

/// `entry` is relative to a data directory.
fn is_needed_entry(entry: &Path) -> bool {
    if NEEDED_EMPTY.iter().any(|name| entry.starts_with(name)) {
        // A replication slot may be missing, but not a part of one.
        return entry.iter().count() != 2 || entry == Path::new(RUN_FLAG);
    }
    entry.as_os_str().is_empty() || NEEDED.iter().any(|name| entry.starts_with(name))
}

fn is_temporary(name: &str) -> bool {
    name.starts_with("pgsql_tmp") || name.starts_with("pg_internal.init")
}

/// A tablespace may be in another volume, in a directory such as `PG_16_202307071`.
fn is_tablespace(name: &str) -> bool {
    let versions = name.strip_prefix("PG_").and_then(|versions| versions.split_once('_'));
    versions.is_some_and(|(_, catalog)| catalog.len() == 9 && catalog.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_temporary_files_and_those_of_other_programs_are_not_needed() {
        let is_needed =
            |path: &str| is_needed_by_postgres(Path::new(path), |above| above == Path::new("db"));
        for path in [
            "db",
            "db/base/5/pg_filenode.map",
            "db/pg_notify",
            "db/pg_replslot/a/state",
            "db/pg_replslot/jaco-run.tmp",
            "PG_16_202307071/5/pg_filenode.map",
        ] {
            assert!(is_needed(path), "{path}");
        }
        for path in [
            "db/log",
            "db/pg_log",
            "db/pg_stat_tmp",
            "db/base/pgsql_tmp/1",
            "db/pg_replslot/a",
            "db/postmaster.pid",
            "web/base/a.map",
        ] {
            assert!(!is_needed(path), "{path}");
        }
    }
}
