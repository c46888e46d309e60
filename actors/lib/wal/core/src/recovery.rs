//! Decides whether a promoted server performs an archive recovery, and with which settings.
//!
//! That recovery must replay what a crash recovery would, and must not fail where that succeeds.

use crate::control::VERSIONS;
use crate::settings::Settings;

/// The first line of the settings, which tells them from a signal of the user.
pub(crate) const MARKER: &str = "# jaco:new-timeline\n";

/// Without `hot_standby`, no client gets a read-only session. The server requires a
/// `restore_command`, and that of the user could keep it from starting. The rest undoes an earlier
/// restore.
const OVERRIDES: &str = "hot_standby = off
restore_command = 'exit 1'
recovery_target = ''
recovery_target_lsn = ''
recovery_target_name = ''
recovery_target_time = ''
recovery_target_xid = ''
recovery_target_timeline = 'current'
recovery_min_apply_delay = 0
recovery_end_command = ''
archive_cleanup_command = ''
";

// Offsets in `pg_control`, on 64-bit processors.
const VERSION_OFFSET: usize = 8;
const STATE_OFFSET: usize = 16;
const LEVEL_OFFSET: usize = 172;

/// A hot standby refuses to start with a lower value than `pg_control` has at the offset.
const LIMITS: [(&str, usize); 5] = [
    ("max_connections", 180),
    ("max_worker_processes", 184),
    ("max_wal_senders", 188),
    ("max_prepared_transactions", 192),
    ("max_locks_per_transaction", 196),
];

/// Returns the settings of the recovery, or `None` if the server must start as it is.
///
/// `has_marks` tells whether `archive_status` has a file. It decides if `archive_mode` is not found.
pub(crate) fn plan(control: &[u8], settings: &Settings, has_marks: bool) -> Option<String> {
    // A file outside the copies may turn it on, and a timeline that nothing needs does no harm.
    let may_archive = has_marks || !settings.uses_main_file();
    let archives = settings.get("archive_mode").map_or(may_archive, is_on);
    if !archives || !is_recoverable(control) || has_fixed_recovery(settings) {
        return None;
    }
    if may_lack_shell(settings) {
        return None;
    }
    let mut lines = vec![format!("{MARKER}{OVERRIDES}")];
    if settings.options.contains_key("hot_standby") {
        for (name, offset) in LIMITS {
            lines.push(format!("{name} = {}\n", field(control, offset)?));
        }
    }
    Some(lines.concat())
}

fn is_on(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "on" | "always" | "true" | "yes" | "1")
}

fn is_recoverable(control: &[u8]) -> bool {
    let is_known = field(control, VERSION_OFFSET).is_some_and(|number| VERSIONS.contains(&number));
    // The states are: shut down, shutting down, in crash recovery, in production.
    let is_primary = matches!(field(control, STATE_OFFSET), Some(1 | 3 | 4 | 6));
    let is_above_minimal = matches!(field(control, LEVEL_OFFSET), Some(1 | 2));
    is_known && is_primary && is_above_minimal
}

/// No file overrides the command line, and a line cancels an earlier one only in the same spelling.
fn has_fixed_recovery(settings: &Settings) -> bool {
    let is_misspelled = |name: &str| {
        let lower = name.to_ascii_lowercase();
        lower != name && steers_recovery(&lower)
    };
    settings.options.keys().any(|name| steers_recovery(name))
        || settings.lines.iter().any(|(name, _)| is_misspelled(name))
}

fn steers_recovery(name: &str) -> bool {
    name.starts_with("recovery_target")
        || matches!(name, "restore_command" | "archive_cleanup_command")
        || matches!(name, "recovery_end_command" | "recovery_min_apply_delay")
}

/// Each `restore_command` needs a shell, as an `archive_command` does.
fn may_lack_shell(settings: &Settings) -> bool {
    settings.get("archive_library").is_some_and(|library| !library.is_empty())
}

fn field(control: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*control.get(offset..)?.first_chunk()?))
}
