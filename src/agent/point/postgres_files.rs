//! The files that PostgreSQL needs, which no relative pattern of `exclude` omits.
//!
//! A pattern for other files, such as `*.map`, would otherwise leave a database that does not open.

use jaco_postgres::files::{self, Needed, RUN_FLAG};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Returns true if `path` is a data directory, or an entry that its server needs.
pub(crate) fn is_needed_by_postgres(
    path: &Path,
    is_data_directory: impl Fn(&Path) -> bool,
) -> bool {
    if path.iter().map(OsStr::as_bytes).any(files::is_temporary) {
        return false;
    }
    if path.iter().map(OsStr::as_bytes).any(files::is_tablespace) {
        return true;
    }
    path.ancestors().any(|above| {
        path.strip_prefix(above).is_ok_and(is_needed_entry) && is_data_directory(above)
    })
}

/// `entry` is relative to a data directory.
fn is_needed_entry(entry: &Path) -> bool {
    let Some(first) = entry.iter().next() else { return true };
    match files::needed(first.as_bytes()) {
        Needed::Whole => true,
        // A replication slot may be missing, but not a part of one.
        Needed::Directory => entry.iter().count() != 2 || entry == Path::new(RUN_FLAG),
        Needed::Nothing => false,
    }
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
