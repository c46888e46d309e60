//! The names of a server's files, and the part that each has in a backup and a recovery.
//!
//! A constant is a path below the data directory, unless it says otherwise. A function judges one name,
//! which need not be UTF-8. The caller knows where that name is.

/// The major version as text. The directory of each database has such a file too.
pub const VERSION: &str = "PG_VERSION";
/// See [`crate::control`]. Its first eight bytes are the system identifier, which each `initdb` draws.
pub const CONTROL: &str = "global/pg_control";
/// The directory of [`CONTROL`].
pub const GLOBAL: &str = "global";
/// The last part of [`CONTROL`].
pub const CONTROL_NAME: &str = "pg_control";
/// See [`crate::pid_file`]. A clean shutdown removes it.
pub const PID: &str = "postmaster.pid";
/// The command line of the last start. `postgres --single` does not write it.
pub const OPTIONS: &str = "postmaster.opts";

/// Tells the recovery of a base backup at which LSN (position in the WAL) to begin.
pub const BACKUP_LABEL: &str = "backup_label";
/// Requests an archive recovery, which ends on a new timeline.
pub const RECOVERY_SIGNAL: &str = "recovery.signal";
/// Makes the server replicate another one.
pub const STANDBY_SIGNAL: &str = "standby.signal";

pub const MAIN_SETTINGS: &str = "postgresql.conf";
/// The file of `ALTER SYSTEM`, which the server reads last.
pub const AUTO_SETTINGS: &str = "postgresql.auto.conf";

/// The directory of the WAL segments, or a link to it.
pub const WAL: &str = "pg_wal";
/// The directory in [`WAL`] with a `.ready` or `.done` file for each segment that is to be archived.
pub const ARCHIVE_STATUS: &str = "archive_status";
/// Has a directory for each database in the default tablespace.
pub const DATABASES: &str = "base";
/// Has a link for each other tablespace.
pub const TABLESPACES: &str = "pg_tblspc";
pub const REPLICATION_SLOTS: &str = "pg_replslot";

/// An empty directory that JACO keeps while it receives a server's WAL. Each start removes it as a
/// half-made replication slot, also one by `postgres --single`. So it shows that no server has run since.
pub const RUN_FLAG: &str = "pg_replslot/jaco-run.tmp";
/// Each recovery empties this directory.
pub const SNAPSHOTS: &str = "pg_snapshots";
/// JACO's settings for one start, which last no longer because they are in [`SNAPSHOTS`].
pub const FIRST_START_SETTINGS: &str = "pg_snapshots/jaco_first_start";
/// JACO's draft of [`AUTO_SETTINGS`]. Its name makes it temporary, so that no base backup has it.
pub const AUTO_SETTINGS_DRAFT: &str = "pgsql_tmp.jaco";

/// The ending of the empty template that a recovery puts in the place of an unlogged relation.
const INIT_FORK: &[u8] = b"_init";

/// The treatment of an entry by a base backup, which is a copy of a server that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InBackup {
    Copied,
    /// The backup has the directory, but not its entries, which no recovery uses.
    Emptied,
    /// It describes one run or one backup.
    Omitted,
}

/// The part of an entry without which a server does not start, or lacks data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needed {
    Whole,
    /// The directory may be empty.
    Directory,
    Nothing,
}

/// The entries of a data directory. `pg_clog` and `pg_xlog` are from before version 10, whose files
/// JACO backs up too. [`OPTIONS`] is absent: it is copied, and shows whether a server was started again.
const ENTRIES: [(&str, InBackup, Needed); 37] = [
    (VERSION, InBackup::Copied, Needed::Whole),
    // The list of cached pages, which `pg_prewarm` rewrites every five minutes.
    ("autoprewarm.blocks", InBackup::Copied, Needed::Nothing),
    ("autoprewarm.blocks.tmp", InBackup::Omitted, Needed::Nothing),
    (BACKUP_LABEL, InBackup::Omitted, Needed::Whole),
    ("backup_label.old", InBackup::Copied, Needed::Nothing),
    ("backup_manifest", InBackup::Omitted, Needed::Nothing),
    (DATABASES, InBackup::Copied, Needed::Whole),
    ("current_logfiles", InBackup::Copied, Needed::Nothing),
    ("current_logfiles.tmp", InBackup::Omitted, Needed::Nothing),
    (GLOBAL, InBackup::Copied, Needed::Whole),
    ("log", InBackup::Copied, Needed::Nothing),
    ("pg_clog", InBackup::Copied, Needed::Whole),
    ("pg_commit_ts", InBackup::Copied, Needed::Whole),
    ("pg_dynshmem", InBackup::Emptied, Needed::Directory),
    ("pg_hba.conf", InBackup::Copied, Needed::Whole),
    ("pg_ident.conf", InBackup::Copied, Needed::Whole),
    ("pg_logical", InBackup::Copied, Needed::Whole),
    ("pg_multixact", InBackup::Copied, Needed::Whole),
    ("pg_notify", InBackup::Emptied, Needed::Directory),
    (REPLICATION_SLOTS, InBackup::Emptied, Needed::Directory),
    ("pg_serial", InBackup::Emptied, Needed::Directory),
    (SNAPSHOTS, InBackup::Emptied, Needed::Directory),
    ("pg_stat", InBackup::Copied, Needed::Directory),
    ("pg_stat_tmp", InBackup::Emptied, Needed::Nothing),
    ("pg_subtrans", InBackup::Emptied, Needed::Directory),
    (TABLESPACES, InBackup::Copied, Needed::Whole),
    ("pg_twophase", InBackup::Copied, Needed::Whole),
    (WAL, InBackup::Copied, Needed::Whole),
    ("pg_xact", InBackup::Copied, Needed::Whole),
    ("pg_xlog", InBackup::Copied, Needed::Whole),
    (AUTO_SETTINGS, InBackup::Copied, Needed::Whole),
    ("postgresql.auto.conf.tmp", InBackup::Omitted, Needed::Nothing),
    (MAIN_SETTINGS, InBackup::Copied, Needed::Whole),
    (PID, InBackup::Omitted, Needed::Nothing),
    (RECOVERY_SIGNAL, InBackup::Copied, Needed::Nothing),
    ("tablespace_map", InBackup::Omitted, Needed::Whole),
    ("tablespace_map.old", InBackup::Copied, Needed::Nothing),
];

fn entry(name: &[u8]) -> Option<(InBackup, Needed)> {
    let found = ENTRIES.iter().find(|(known, _, _)| known.as_bytes() == name);
    found.map(|(_, in_backup, needed)| (*in_backup, *needed))
}

/// Judges a name in the data directory.
pub fn in_backup(name: &[u8]) -> InBackup {
    entry(name).map_or(InBackup::Copied, |(in_backup, _)| in_backup)
}

/// Judges a name in the data directory.
pub fn needed(name: &[u8]) -> Needed {
    entry(name).map_or(Needed::Nothing, |(_, needed)| needed)
}

/// Returns true for a name that the server gives in its data directory. Users keep dumps and keys there
/// too, because it is often their only volume.
pub fn is_of_server(name: &[u8]) -> bool {
    entry(name).is_some()
        || is_temporary(name)
        || (name.starts_with(b"pg_") && !name.contains(&b'.'))
}

/// Returns true for a name in the data directory that an upgrade leaves behind. Unlike [`is_of_server`]
/// it does not guess, because the old data expires with any file that was mistaken for the server's.
pub fn is_made_anew_by_upgrade(name: &[u8]) -> bool {
    !is_settings(name)
        && (entry(name).is_some() || is_temporary(name) || name == OPTIONS.as_bytes())
}

/// Returns true for a file or directory that each start removes or builds anew, wherever it is.
pub fn is_temporary(name: &[u8]) -> bool {
    name.starts_with(b"pgsql_tmp") || name.starts_with(b"pg_internal.init")
}

/// Judges a name in the data directory. Returns true for a log, such as `pgroonga.log` or the usual files of
/// `pg_ctl -l`, and for the socket and its lock, which a server touches every hour.
pub fn is_log_or_socket(name: &[u8]) -> bool {
    name.ends_with(b".log")
        || matches!(name, b"logfile" | b"serverlog")
        || name.starts_with(b".s.PGSQL.")
}

/// Returns true for a file with the default name of the logging collector, in any `log_directory`.
pub fn is_collected_log(name: &[u8]) -> bool {
    name.starts_with(b"postgresql-")
        && [&b".log"[..], b".csv", b".json"].iter().any(|end| name.ends_with(end))
}

/// Returns true for a file of settings. The WAL has none of their changes.
pub fn is_settings(name: &[u8]) -> bool {
    name.ends_with(b".conf")
}

/// Returns true for the settings, and for the files of TLS without which they keep a server from starting.
pub fn is_configuration(name: &[u8]) -> bool {
    is_settings(name) || [b".crl", b".crt", b".key", b".pem"].iter().any(|end| name.ends_with(*end))
}

/// Returns true for a file that each checkpoint rewrites, and whose checksum a server verifies before it
/// recovers. So no recovery repairs a torn copy.
pub fn has_checksum(name: &[u8]) -> bool {
    name == CONTROL_NAME.as_bytes() || name == b"replorigin_checkpoint"
}

/// Returns true for the directory that a server makes in a tablespace, such as `PG_16_202307071`.
pub fn is_tablespace(name: &[u8]) -> bool {
    let versions = name.strip_prefix(b"PG_").and_then(|versions| str::from_utf8(versions).ok());
    let Some((_, catalog)) = versions.and_then(|versions| versions.split_once('_')) else {
        return false;
    };
    catalog.len() == 9 && catalog.parse::<u32>().is_ok()
}

/// Returns true for the directory of one database, such as `base/5`.
pub fn is_database(parent: &[u8], name: &[u8]) -> bool {
    (parent == DATABASES.as_bytes() || is_tablespace(parent)) && name.iter().all(u8::is_ascii_digit)
}

/// Judges a name in the directory of a database, such as `t3_16385`.
pub fn is_temporary_relation(name: &[u8]) -> bool {
    matches!(name, [b't', b'0'..=b'9', ..])
}

/// Returns true for a name in the directory of a database that PostgreSQL has not given, such as `pgrn`
/// of PGroonga. A recovery does not write such files.
pub fn is_of_extension(name: &[u8]) -> bool {
    let is_relation = name.first().is_some_and(u8::is_ascii_digit) || is_temporary_relation(name);
    !is_relation && !name.starts_with(b"pg_") && name != VERSION.as_bytes()
}

/// Judges a name in the directory of a database. Only an unlogged relation has an init fork.
pub fn is_init_fork(name: &[u8]) -> bool {
    name.ends_with(INIT_FORK)
}

/// Returns the name of the init fork that the relation of a file has if it is unlogged. Returns `None`
/// for an init fork itself, and for a file of no relation.
pub fn init_fork_of(name: &[u8]) -> Option<Vec<u8>> {
    let n_digits = name.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (relation, fork) = name.split_at(n_digits);
    if relation.is_empty() || fork.starts_with(INIT_FORK) {
        return None;
    }
    Some([relation, INIT_FORK].concat())
}

/// Returns true for a name in [`WAL`] that a base backup copies. A server that archives needs the history
/// of its timeline to begin another.
pub fn is_copied_from_wal(name: &[u8]) -> bool {
    name == ARCHIVE_STATUS.as_bytes() || name.ends_with(b".history")
}

/// Returns the name in [`WAL`] of the file that says where a timeline has branched off.
pub fn timeline_history(timeline: u32) -> String {
    format!("{timeline:08X}.history")
}

/// Returns true for a name in [`REPLICATION_SLOTS`] that outlasts its session. The names tell for the slots
/// of JACO and of `pg_basebackup`, and for one that is half made.
pub fn may_be_permanent_slot(name: &[u8]) -> bool {
    !name.starts_with(b"jaco_") && !is_slot_of_base_backup(name) && !name.ends_with(b".tmp")
}

/// Returns true for a directory in which the server itself names files after segments.
pub fn has_names_of_segments(directory: &[u8]) -> bool {
    [WAL, ARCHIVE_STATUS, "summaries"].iter().any(|own| own.as_bytes() == directory)
}

/// Returns true for a name in [`REPLICATION_SLOTS`] that `pg_basebackup` has for the time of its run.
pub fn is_slot_of_base_backup(name: &[u8]) -> bool {
    name.starts_with(b"pg_basebackup_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_users_are_copied_and_neither_needed_nor_the_servers() {
        for name in [&b"pg_dump.sql"[..], b"dumps", b"server.key", OPTIONS.as_bytes()] {
            assert_eq!((in_backup(name), needed(name)), (InBackup::Copied, Needed::Nothing));
            assert!(!is_of_server(name));
        }
        assert!(is_of_server(b"pg_future") && is_of_server(AUTO_SETTINGS_DRAFT.as_bytes()));
    }

    #[test]
    fn a_tablespace_of_any_version_is_known() {
        for name in ["PG_9.6_201608131", "PG_16_202307071", "PG_20_202707011"] {
            assert!(is_tablespace(name.as_bytes()) && is_database(name.as_bytes(), b"5"), "{name}");
        }
        assert!(!is_tablespace(VERSION.as_bytes()) && !is_tablespace(b"PG_16_dumps"));
    }

    #[test]
    fn each_fork_and_segment_of_a_relation_has_the_same_init_fork() {
        for name in ["16385", "16385.1", "16385_vm"] {
            assert_eq!(init_fork_of(name.as_bytes()), Some(b"16385_init".to_vec()), "{name}");
        }
        assert_eq!((init_fork_of(b"16385_init"), init_fork_of(b"t3_16385")), (None, None));
    }
}
