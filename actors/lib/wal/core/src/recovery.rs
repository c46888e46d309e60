//! Decides whether a promoted server performs an archive recovery, and with which settings.
//!
//! That recovery must replay what a crash recovery would, and must not fail where that succeeds.

use crate::settings::Settings;
use jaco_postgres::control::ControlFile;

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

/// Returns the settings of the recovery, or `None` if the server must start as it is.
///
/// `has_marks` tells whether `archive_status` has a file. It decides if `archive_mode` is not found.
pub(crate) fn plan(control: &[u8], settings: &Settings, has_marks: bool) -> Option<String> {
    // A file outside the copies may turn it on, and a timeline that nothing needs does no harm.
    let may_archive = has_marks || !settings.uses_main_file();
    let archives = settings.get("archive_mode").map_or(may_archive, is_on);
    let control = ControlFile::parse(control)?;
    let is_recoverable = control.is_primary() && control.is_above_minimal();
    if !archives || !is_recoverable || has_fixed_recovery(settings) {
        return None;
    }
    if may_lack_shell(settings) {
        return None;
    }
    let mut lines = vec![format!("{MARKER}{OVERRIDES}")];
    if settings.options.contains_key("hot_standby") {
        for (name, value) in control.limits()? {
            lines.push(format!("{name} = {value}\n"));
        }
    }
    Some(lines.concat())
}

fn is_on(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "on" | "always" | "true" | "yes" | "1")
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
