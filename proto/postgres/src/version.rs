//! The supported major versions, and their differences.
//!
//! To add a version:
//!
//! 1. Add its row to `VERSIONS`, from its header `catalog/pg_control.h`.
//! 2. Compare its `access/xlog_internal.h`, `access/xact.h` and `utils/pidfile.h` with those of the version
//!    before, also the values of their flags, and the exclusions of its `basebackup.c` with [`crate::files`].
//! 3. Add it to the labs of `cargo xtask test --sync` and `--standby`.

/// The supported versions, for messages.
pub const SUPPORTED: &str = "13 to 19";

/// The layout of `pg_control` in one major version.
#[derive(Debug)]
pub(crate) struct Version {
    major: u32,
    /// `PG_CONTROL_VERSION`, which changes with that layout.
    control_version: u32,
    /// The offset of `ControlFileData.wal_level`, on 64-bit processors.
    pub(crate) wal_level_offset: usize,
}

static VERSIONS: [Version; 7] = [
    Version { major: 13, control_version: 1300, wal_level_offset: 172 },
    Version { major: 14, control_version: 1300, wal_level_offset: 172 },
    Version { major: 15, control_version: 1300, wal_level_offset: 172 },
    Version { major: 16, control_version: 1300, wal_level_offset: 172 },
    Version { major: 17, control_version: 1700, wal_level_offset: 172 },
    Version { major: 18, control_version: 1800, wal_level_offset: 172 },
    Version { major: 19, control_version: 1905, wal_level_offset: 180 },
];

/// The settings that would end a session of JACO, each with the first version that has it.
const TIMEOUTS: [(&str, u32); 5] = [
    ("statement_timeout", 13),
    ("lock_timeout", 13),
    ("wal_sender_timeout", 13),
    ("idle_session_timeout", 14),
    ("transaction_timeout", 17),
];

pub fn is_supported(major: u32) -> bool {
    VERSIONS.iter().any(|version| version.major == major)
}

/// Returns true for the "`pg_control` version number" of a supported version.
pub fn is_supported_control(control_version: u32) -> bool {
    of_control(control_version).is_some()
}

pub(crate) fn of_control(control_version: u32) -> Option<&'static Version> {
    VERSIONS.iter().find(|version| version.control_version == control_version)
}

/// Reads the file [`crate::files::VERSION`]. Returns `None` for a version that is not supported.
pub fn of_file(text: &str) -> Option<u32> {
    text.trim().parse().ok().filter(|major| is_supported(*major))
}

/// Returns true if the server has the setting `recovery_init_sync_method`. One without it refuses to
/// start if a file names it.
pub fn has_syncfs(major: u32) -> bool {
    major >= 14
}

/// Returns the flag `XLP_FIRST_IS_OVERWRITE_CONTRECORD` for a WAL page with this `XLOG_PAGE_MAGIC`.
/// Version 19 has given it the bit of `XLP_BKP_REMOVABLE`, which earlier ones set on most pages.
pub fn overwrite_flag(page_magic: u16) -> u16 {
    const MAGIC_OF_18: u16 = 0xD118;
    if page_magic > MAGIC_OF_18 { 0x4 } else { 0x8 }
}

/// Returns the timeouts that a session must turn off. A server refuses a login with an unknown one.
pub fn timeouts(major: u32) -> impl Iterator<Item = &'static str> {
    TIMEOUTS.into_iter().filter(move |(_, since)| major >= *since).map(|(name, _)| name)
}

/// Returns the SQL calls that start and stop a base backup. It is not exclusive, makes its checkpoint at
/// once, and does not wait for the user's WAL archive.
pub fn backup_calls(major: u32) -> (&'static str, &'static str) {
    if major >= 15 {
        ("pg_backup_start('jaco', true)", "pg_backup_stop(false)")
    } else {
        ("pg_start_backup('jaco', true, false)", "pg_stop_backup(false, false)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_name_exactly_the_versions_of_the_table() {
        let (oldest, newest) = SUPPORTED.split_once(" to ").unwrap();
        let named = oldest.parse::<u32>().unwrap()..=newest.parse().unwrap();
        assert!(named.eq(VERSIONS.iter().map(|version| version.major)));
    }

    #[test]
    fn only_a_supported_version_is_read_from_its_file() {
        assert_eq!(of_file("15\n"), Some(15));
        for text in ["12\n", "9.6\n", "99\n", ""] {
            assert_eq!(of_file(text), None, "{text}");
        }
    }
}
